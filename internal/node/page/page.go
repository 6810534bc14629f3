package page

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"gocloud.dev/blob"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/diskspace"
	"github.com/tidemill/tidemill/internal/tasks/forecast"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/trainer/judge"
)

// # The status page
//
// The page is plain HTML, CSS and JavaScript without a build step. All viewers together cost the trainer one request a second.
//
// Charts use records that are stored anyway, so they need no sampling and cover the time before the page was opened. The node renders each
// chart as SVG with a table of its values. Reports contain the same markup without scripts, so they pass mail filters.
//
// Rejected:
//   - Buttons to promote, pause or roll back. Browsers attach client certificates to cross-site requests, and commands must record their
//     author and reason. The page shows the command instead.
//   - A browser chart library such as uPlot. Screen readers and script-free reports cannot use a canvas.
//   - A Go chart library. Colours and fonts are fixed in the image, so dark mode would need a second one.

// Cluster answers the page's queries to the leading trainer.
type Cluster interface {
	Jobs(ctx context.Context) ([]jobs.Status, error)
	Members(ctx context.Context) ([]wire.Session, error)
	Spec(ctx context.Context, job string) (string, error)
	Versions(ctx context.Context, model string, evidence bool) ([]judge.VersionStatus, error)
}

// Config has the data sources of a Page and its access rule.
type Config struct {
	Node NodeInfo
	// Cluster provides the jobs, the members and the versions.
	Cluster Cluster
	// TrainerRefuses is set if this node's certificate does not allow it to ask the trainer. The page then has no jobs.
	TrainerRefuses bool
	// Leader returns an error unless a trainer holds the leader's lease: tidemill.ErrNotReady if none does. It may be nil.
	Leader func(context.Context) error
	// Expiry returns the time at which the node's certificate expires, and false if it has none. It may be nil.
	Expiry func() (time.Time, bool)
	// History provides the data of the charts, and the jobs and versions that compete to serve each model.
	History history.Service
	// Serving is this node's prediction server, or nil if the node does not serve.
	Serving *serving.Server
	// Store holds the versions, and Stream their topics, from which the charts of series are drawn.
	Store  *blob.Bucket
	Stream source.Stream
	// Judging returns the status that a model's judge has published, or nil if the model is not being judged.
	Judging func(ctx context.Context, model string) (*wire.JudgeStatus, error)
	// Incidents returns the newest incidents of a job.
	Incidents func(ctx context.Context, job string) ([]incident.Incident, error)
	// Topics returns the topics of the stream. It may be nil.
	Topics func(ctx context.Context) ([]diskspace.TopicUsage, error)
	// Pipes returns the status of all pipes. It may be nil.
	Pipes func(ctx context.Context) ([]wire.PipeStatus, error)
	// OutageKey returns a text that changes when a pipe loses or regains Kafka. It may be nil.
	OutageKey func() string
	// Sees returns the parts of /page/state that the sender of a request may see.
	Sees func(*http.Request) ViewerRights
}

// NodeInfo identifies the node that serves the page.
type NodeInfo struct {
	ID      string   `json:"id"`
	Version string   `json:"version,omitempty"`
	Roles   []string `json:"roles"`
}

// ViewerRights are a viewer's permissions. The routes and RPCs with the same data require the same permissions, so the page reveals nothing extra.
type ViewerRights struct {
	Jobs        bool // the viewer may see jobs, versions and cluster members
	Predictions bool // the viewer may see the served models and their inputs
	// Model reports whether the viewer may see a model or pipe. If it is nil, all are visible.
	Model func(name string) bool
	// Rows reports whether a viewer of jobs may also see values from a topic's rows. If it is nil, all are visible.
	Rows func(topic string) bool
	// MaySignIn is set if the route /page/sign-in can give the viewer that right.
	MaySignIn bool
}

// isOutOfScope reports whether a model or pipe is outside the caller's scope.
func (r ViewerRights) isOutOfScope(name string) bool { return r.Model != nil && !r.Model(name) }

// Page handles the routes / and /page/. Create one with New.
type Page struct {
	cfg Config

	jobs        cache[[]jobs.Status]
	leader      cache[struct{}]
	sessions    cache[[]wire.Session]
	contenders  cache[[]wire.Contender]
	topics      cache[[]diskspace.TopicUsage]
	pipes       cache[[]wire.PipeStatus]
	versions    modelCaches[[]judge.VersionStatus]
	histories   modelCaches[*history.Model]
	evaluations modelCaches[*history.Evaluation]
	importance  modelCaches[*history.Matters]
	series      modelCaches[*forecast.Recent]

	evaluating sync.Mutex // allows one evaluation at a time, because each loads a version in the judge

	mu     sync.Mutex               // guards meters
	meters map[string]*trafficMeter // each model's meter, by model name
}

// New returns a Page.
func New(cfg Config) *Page { return &Page{cfg: cfg, meters: map[string]*trafficMeter{}} }

// Routes returns the page's handlers by their http.ServeMux patterns. The caller decides who may use each route.
func (p *Page) Routes() map[string]http.HandlerFunc {
	routes := map[string]http.HandlerFunc{
		"/{$}":                       serveIndex,
		"/page/":                     serveAsset,
		"/page/state":                p.serveState,
		"/page/versions/{model...}":  p.needsTrainer(p.serveVersions),
		"/page/charts/{model...}":    p.needsTrainer(p.serveQualityCharts),
		"/page/drift/{model...}":     p.needsRows(p.serveDrift),
		"/page/curves/{model...}":    p.needsTrainer(p.needsRows(p.serveEvaluationCurves)),
		"/page/series/{model...}":    p.serveSeries,
		"/page/matters/{model...}":   p.needsTrainer(p.serveImportance),
		"/page/settings/{model...}":  p.needsTrainer(p.serveJobYAML),
		"/page/incidents/{model...}": p.needsTrainer(p.needsRows(p.serveIncidents)),
	}
	for pattern, h := range routes {
		routes[pattern] = readOnlyHandler(h)
	}
	return routes
}

// needsTrainer returns the handler of a route whose data come from the trainer, or a refusal if this node may not ask for them.
func (p *Page) needsTrainer(next http.HandlerFunc) http.HandlerFunc {
	if !p.cfg.TrainerRefuses {
		return next
	}
	return func(w http.ResponseWriter, _ *http.Request) {
		writeError(w, http.StatusServiceUnavailable, onlyOnTrainers)
	}
}

// readOnlyHandler sets the headers that all responses have, and refuses methods other than GET and HEAD.
func readOnlyHandler(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cache-Control", "no-cache")
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			h.Set("Allow", "GET, HEAD")
			writeError(w, http.StatusMethodNotAllowed, "GET is expected")
			return
		}
		next(w, r)
	}
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // fails only if the client has gone
}

func writeError(w http.ResponseWriter, code int, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(map[string]string{"error": message}) // fails only if the client has gone
}

func writeUnavailable(w http.ResponseWriter, err error) {
	writeError(w, http.StatusServiceUnavailable, errorText(err))
}

// errorText returns the message that an RPC client would get for err. It has no internal details such as addresses.
func errorText(err error) string { return status.Convert(rpc.ToStatus(err)).Message() }
