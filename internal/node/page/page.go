package page

import (
	"context"
	"embed"
	"encoding/json"
	"io"
	"io/fs"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill/internal/chart"
	"github.com/tidemill/tidemill/internal/history"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/judge"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/trainer/link"
)

// Config says what a page shows and to whom.
type Config struct {
	Node Node
	// Command asks the leading trainer.
	Command link.Commander
	// Serving is the node's own; nil: it does not serve.
	Serving *serving.Server
	// Sees says which parts of /page/state the sender of a request may see.
	Sees func(*http.Request) Rights
}

// Node is who shows the page.
type Node struct {
	ID      string   `json:"id"`
	Version string   `json:"version,omitempty"`
	Roles   []string `json:"roles"`
}

// Rights are those of the routes and methods that give the same: what the page shows nobody learns who may not ask there.
type Rights struct {
	Jobs        bool // jobs, versions, members, rows
	Predictions bool // models, and what they answer
	// Model reports whether a model or pipe is shown. Nil: all are.
	Model func(name string) bool
}

// hides reports whether a model or pipe is outside the caller's scope.
func (r Rights) hides(name string) bool { return r.Model != nil && !r.Model(name) }

//go:embed static
var static embed.FS

// policy keeps the page to itself: nothing from elsewhere runs in it, and nobody shows it in a frame.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// Page answers the routes / and /page/. Make one with New.
type Page struct {
	cfg        Config
	jobs       memo[[]jobs.Status]
	who        memo[[]wire.Session]
	contenders memo[[]wire.Contender]

	mu       sync.Mutex // guards the rest
	versions map[string]*memo[[]judge.VersionStatus]
	past     map[string]*past // by model
	stories  map[string]*memo[*history.Model]
	worth    map[string]*memo[history.Matters]
}

// New returns a Page.
func New(cfg Config) *Page {
	return &Page{cfg: cfg, versions: map[string]*memo[[]judge.VersionStatus]{}, past: map[string]*past{}, stories: map[string]*memo[*history.Model]{}, worth: map[string]*memo[history.Matters]{}}
}

// Routes returns the page's handlers by their http.ServeMux patterns. The caller decides who may use each route.
func (p *Page) Routes() map[string]http.HandlerFunc {
	routes := map[string]http.HandlerFunc{
		"/{$}":                      index,
		"/page/":                    asset,
		"/page/state":               func(w http.ResponseWriter, r *http.Request) { answer(w, p.state(r.Context(), p.cfg.Sees(r))) },
		"/page/versions/{model...}": p.listVersions,
		"/page/charts/{model...}":   p.charts,
		"/page/matters/{model...}":  p.matters,
	}
	for pattern, h := range routes {
		routes[pattern] = readOnly(h)
	}
	return routes
}

// readOnly sets the headers that all answers have, and refuses methods other than GET and HEAD.
func readOnly(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cache-Control", "no-cache")
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			h.Set("Allow", "GET, HEAD")
			fail(w, http.StatusMethodNotAllowed, "GET is expected")
			return
		}
		next(w, r)
	}
}

func index(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Security-Policy", policy)
	file(w, "index.html")
}

// asset answers with a style sheet or a script.
func asset(w http.ResponseWriter, r *http.Request) {
	switch name := strings.TrimPrefix(r.URL.Path, "/page/"); name {
	case "charts.css":
		w.Header().Set("Content-Type", "text/css; charset=utf-8")
		_, _ = io.WriteString(w, chart.CSS) // fails only if the client has gone
	case "style.css", "script.js", "charts.js":
		file(w, name)
	default:
		fail(w, http.StatusNotFound, "no such page")
	}
}

func (p *Page) listVersions(w http.ResponseWriter, r *http.Request) {
	all, err := p.story(r.Context(), r.PathValue("model"))
	if err != nil {
		fail(w, http.StatusServiceUnavailable, said(err))
		return
	}
	answer(w, all)
}

func file(w http.ResponseWriter, name string) {
	data, err := fs.ReadFile(static, path.Join("static", name))
	if err != nil { // it is compiled in
		fail(w, http.StatusInternalServerError, "internal error")
		return
	}
	w.Header().Set("Content-Type", map[string]string{".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8"}[path.Ext(name)])
	w.Header().Set("Content-Length", strconv.Itoa(len(data)))
	_, _ = w.Write(data) // whoever has gone needs no answer
}

func answer(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // as above
}

func fail(w http.ResponseWriter, code int, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(map[string]string{"error": message}) // as above
}

// said is the text of an error as others may read it.
func said(err error) string { return status.Convert(rpc.ToStatus(err)).Message() }

// memo keeps an answer for a while, so that many who look cost no more than one.
type memo[T any] struct {
	mu   sync.Mutex
	at   time.Time
	took time.Duration
	key  string
	v    T
	err  error
}

// sparing is how many times as long as an answer takes it is kept at least: a page that is open costs a small share of a processor, however
// many jobs, versions and lookers there are. What answers uses more than one.
const sparing = 1000

// get returns what ask says, or said less than fresh ago under the same key.
func (m *memo[T]) get(key string, fresh time.Duration, ask func() (T, error)) (T, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.err != nil {
		fresh = min(fresh, freshError)
	}
	if m.at.IsZero() || m.key != key || time.Since(m.at) > max(fresh, min(sparing*m.took, mostKept)) {
		began := time.Now()
		m.v, m.err = ask()
		m.at, m.key = time.Now(), key
		m.took = m.at.Sub(began)
	}
	return m.v, m.err
}

// freshError is for how long it is kept that there was no answer.
const freshError = 5 * time.Second

// mostKept bounds how old an answer gets where a busy machine answers late.
const mostKept = 10 * time.Second

// patience bounds how long a page waits for the trainer.
const patience = 4 * time.Second

func ask[T any](ctx context.Context, c link.Commander, verb string, args map[string]string) (T, error) {
	var v T
	// Others wait for the same answer: it does not end with the one who asked.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	data, err := c.Command(ctx, "", verb, args)
	if err == nil {
		err = json.Unmarshal(data, &v)
	}
	return v, err
}
