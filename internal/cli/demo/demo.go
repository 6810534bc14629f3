package demo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/trainer/control"
	"github.com/tidemill/tidemill/trainer/judge"
)

// Config holds the settings of a demo run.
type Config struct {
	Workload Workload
	Stream   *Stream // rows and job to replay; if nil, Workload provides them
	DataDir  string
	Rows     int    // number of rows to replay; 0 for all
	Rate     int    // rows per second; 0 for the workload's rate
	Version  string // the program's version, which the node reports
	Logger   *slog.Logger
	// Progress is called about twice a second, and once more at the end.
	Progress func(Progress)
	// Decided is called with every decision on a version.
	Decided func(tidemill.Decision)
	// Ended, if set, is called with the result while the node is still running. The node stops when it returns.
	Ended func(ctx context.Context, n *node.Node, r *Result) error

	change func(*tidemill.Spec) // modifies the workload's job; may be nil
}

// Progress is the state of a running demo.
type Progress struct {
	Elapsed  time.Duration
	Produced int
	Status   jobs.Status
	Live     int64 // number of the serving version
	Requests int64
	Failed   int64
	Freshest float64 // freshness of the serving version: seconds from its newest event until it began to serve
}

// VersionResult is one version in a Result.
type VersionResult struct {
	Version  int64        `json:"version"`
	Decision string       `json:"decision"`
	Reason   string       `json:"reason"`
	Cut      tidemill.Cut `json:"cut"`
	// seconds from the version's newest event until it began to serve; null if it never served
	Freshness *float64         `json:"freshness_seconds"`
	Evidence  []tidemill.Check `json:"evidence"`
	// Provisional is true if the version was published before the gate had proven it. That happens only while no proven
	// version serves.
	Provisional bool `json:"provisional,omitempty"`
}

// Result is the outcome of a run. Accuracy, LogLoss and AUC are progressive: each row was predicted before it was
// trained on.
type Result struct {
	Demo              string  `json:"demo"`
	Examples          int64   `json:"examples"`
	Accuracy          float64 `json:"accuracy"`
	LogLoss           float64 `json:"logloss"`
	AUC               float64 `json:"auc"`
	AccuracyAfter5000 float64 `json:"accuracy_after_5000"`
	PriorLogLoss      float64 `json:"prior_logloss"`
	NoChangeAccuracy  float64 `json:"baseline_no_change_accuracy"`
	ServedAccuracy    float64 `json:"served_accuracy"`
	ServedLogLoss     float64 `json:"served_logloss"`
	// NewestAccuracy and NewestLogLoss measure the answers that clients would have got if every version were published
	// at once.
	NewestAccuracy float64 `json:"newest_accuracy"`
	NewestLogLoss  float64 `json:"newest_logloss"`
	// BehindP50 and BehindP90 are quantiles of the lag: the number of rows appended after a row, before a version
	// trained on it served. A quantile is null if it falls among the rows that no serving version was trained on.
	BehindP50      *int64          `json:"behind_p50_rows"`
	BehindP90      *int64          `json:"behind_p90_rows"`
	RowsPerSecond  float64         `json:"rows_per_second"`
	Seconds        float64         `json:"seconds"`
	Versions       []VersionResult `json:"versions"`
	Published      int             `json:"published"`
	Requests       int64           `json:"requests"`
	RequestsFailed int64           `json:"requests_failed"`
	FirstError     string          `json:"first_error,omitempty"`
	FreshnessP50   *float64        `json:"freshness_p50_seconds"`
	FreshnessP90   *float64        `json:"freshness_p90_seconds"`
	Digest         string          `json:"digest"`
	Champion       int64           `json:"champion"`
	GRPC           string          `json:"grpc"`
	HTTP           string          `json:"http"`
	RPC            string          `json:"rpc"`

	// Served holds each row's prediction and the version that made it. The version is 0 if the row got no prediction.
	Served []ServedPrediction `json:"-"`
}

// ServedPrediction is serving's answer to one row.
type ServedPrediction struct {
	Version    int64
	Cut        string // offsets that live updates had reached, as in oipclient.PredictionResponse
	Prediction float32
}

// demoRun is the state of one demo.
type demoRun struct {
	cfg   Config
	model string
	job   *spec.Document

	mu       sync.Mutex
	appended []timedAppend // times of the appends, in ascending order of offset
	live     []servingStartEvent
	served   []ServedPrediction
	labels   []float64
	answers  [][]float32 // served prediction of each row; nil if no version answered
	newest   [][]float32 // the newest version's prediction of each row; nil if there was no version
	behind   RowLagTracker
	requests int64
	failed   int64
	firstErr string
}

type timedAppend struct {
	next int64 // end offset of the append
	at   time.Time
}

type servingStartEvent struct {
	version int64
	cut     int64
	at      time.Time
}

// Run replays the workload and returns the result.
func Run(ctx context.Context, cfg Config) (*Result, error) {
	in := cfg.Stream
	if in == nil {
		of, free, err := cfg.Workload.openStream()
		if err != nil {
			return nil, err
		}
		defer free()
		in = of
	}
	doc, total := in.Job, in.Rows
	if cfg.Rows > 0 {
		total = min(total, cfg.Rows)
	}
	if cfg.Rate <= 0 {
		cfg.Rate = cfg.Workload.Rate
	}
	if cfg.change != nil {
		cfg.change(doc.Spec)
	}
	r := &demoRun{cfg: cfg, model: doc.Spec.Model, job: doc}
	n, err := node.New(node.Config{
		DataDir: cfg.DataDir, Version: cfg.Version, Gossip: "-", Stream: "-", Logger: cfg.Logger, ServePoll: 100 * time.Millisecond,
		Judge:   judge.Events{Decided: cfg.Decided},
		Serving: serving.Events{OnLive: r.onServingStart, OnLearned: r.onServingStart},
	})
	if err != nil {
		return nil, err
	}
	var result *Result
	g, gctx := errgroup.WithContext(ctx)
	nctx, stop := context.WithCancel(gctx)
	defer stop()
	g.Go(func() error { return n.Run(nctx) })
	g.Go(func() error {
		defer stop()
		select {
		case <-n.Ready():
		case <-nctx.Done():
			return nctx.Err()
		}
		topic, err := n.Stream().Create(gctx, doc.Spec.Stream.Topic, 1, in.Schema)
		if err != nil {
			return err
		}
		defer topic.Close()
		m, err := model.Compile(doc.Spec, in.Schema)
		if err != nil {
			return err
		}
		doc.Spec.Train.End = tidemill.Cut{int64(total)}
		if err := withJobService(gctx, n, func(t *control.Service) error {
			_, err := t.SubmitSpec(gctx, doc)
			return err
		}); err != nil {
			return err
		}
		conn, err := grpc.NewClient(n.Info().GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return err
		}
		defer conn.Close()
		start := time.Now()
		watch, stopWatch := context.WithCancel(gctx)
		watched := make(chan struct{})
		go func() {
			defer close(watched)
			r.watchProgress(watch, n, start)
		}()
		defer func() { stopWatch(); <-watched }()
		each := predictAndAppendDeps{n: n, topic: topic, client: oipclient.New(conn), columns: requestColumns(m, in.Schema), labels: in.Labels, start: start}
		each.newest = newUngatedPredictor(n.Bucket(), r.model, m.Memory)
		fctx, unfollow := context.WithCancel(gctx)
		followed := make(chan error, 1)
		go func() { followed <- each.newest.followVersions(fctx) }()
		left := total
		err = in.Each(chunkRows, func(rec arrow.RecordBatch) error {
			if left <= 0 {
				return nil
			}
			if int64(left) < rec.NumRows() {
				rec = rec.NewSlice(0, int64(left))
				defer rec.Release()
			}
			left -= int(rec.NumRows())
			return r.predictThenAppend(gctx, &each, rec)
		})
		unfollow()
		if err := errors.Join(err, <-followed); err != nil {
			return err
		}
		if err := r.awaitDecisions(gctx, n); err != nil {
			return err
		}
		stopWatch()
		<-watched
		if result, err = r.result(gctx, n, start); err != nil {
			return err
		}
		if cfg.Ended != nil {
			return cfg.Ended(gctx, n, result)
		}
		return nil
	})
	if err := g.Wait(); err != nil && !(errors.Is(err, context.Canceled) && result != nil) {
		return nil, err
	}
	return result, nil
}

// chunkRows is the number of rows per request and per append.
const chunkRows = 20

// withJobService waits until a trainer leads, and then calls f with its job service.
func withJobService(ctx context.Context, n *node.Node, f func(*control.Service) error) error {
	for {
		if t := n.Jobs(); t != nil && t.Leads() {
			return f(t)
		}
		if !retry.Sleep(ctx, 5*time.Millisecond) {
			return ctx.Err()
		}
	}
}

func (r *demoRun) onServingStart(_ string, version int64, cut tidemill.Cut, at time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.live = append(r.live, servingStartEvent{version, cut.Rows(), at})
}

// predictAndAppendDeps holds the objects that replay needs for every chunk of rows.
type predictAndAppendDeps struct {
	n       *node.Node
	topic   source.Topic
	client  *oipclient.Client
	columns []string // names of the columns in a request
	labels  func(arrow.RecordBatch) ([]float64, error)
	newest  *ungatedPredictor
	start   time.Time
}

// predictThenAppend requests predictions for a chunk of rows, and then appends the chunk.
func (r *demoRun) predictThenAppend(ctx context.Context, e *predictAndAppendDeps, rec arrow.RecordBatch) error {
	due := e.start.Add(time.Duration(float64(len(r.served)) / float64(r.cfg.Rate) * float64(time.Second)))
	if d := time.Until(due); d > 0 && !retry.Sleep(ctx, d) {
		return ctx.Err()
	}
	labels, err := e.labels(rec)
	if err != nil {
		return err
	}
	served := make([]ServedPrediction, rec.NumRows())
	answers, newest := make([][]float32, len(served)), make([][]float32, len(served))
	var failed error
	requested := e.n.Serving().Live(r.model) > 0
	if requested {
		a, err := e.client.Predict(ctx, r.model, "", e.columns, rec)
		if err == nil && len(a.Predictions) != a.Outputs*len(answers) {
			err = fmt.Errorf("%d predictions for %d rows", len(a.Predictions), len(answers))
		}
		if err != nil {
			failed = err
		} else {
			for i := range served {
				answers[i] = a.Predictions[i*a.Outputs : (i+1)*a.Outputs]
				served[i] = ServedPrediction{a.Version, a.Cut, answers[i][0]}
			}
		}
	}
	values, err := e.newest.predict(rec)
	if err != nil {
		return err
	}
	if outputs := len(values) / len(newest); outputs > 0 {
		for i := range newest {
			newest[i] = values[i*outputs : (i+1)*outputs]
		}
	}
	rng, err := e.topic.Append(ctx, 0, rec, "")
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.appended = append(r.appended, timedAppend{rng.Next, time.Now()})
	r.recordLag()
	r.served = append(r.served, served...)
	r.answers, r.newest = append(r.answers, answers...), append(r.newest, newest...)
	r.labels = append(r.labels, labels...)
	if requested {
		r.requests++
	}
	if failed != nil {
		r.failed++
		if r.firstErr == "" {
			r.firstErr = failed.Error()
		}
	}
	return nil
}

// recordLag records the lag of the rows that the serving version was trained on. The caller holds r.mu.
func (r *demoRun) recordLag() {
	if k := len(r.live); k > 0 {
		r.behind.RecordProgress(r.live[k-1].cut, int64(len(r.served)))
	}
}

// watchProgress reports progress until ctx ends.
func (r *demoRun) watchProgress(ctx context.Context, n *node.Node, start time.Time) {
	if r.cfg.Progress == nil {
		return
	}
	for retry.Sleep(ctx, 500*time.Millisecond) {
		r.reportProgress(ctx, n, start)
	}
}

func (r *demoRun) reportProgress(ctx context.Context, n *node.Node, start time.Time) {
	t := n.Jobs()
	if t == nil {
		return
	}
	st, err := t.Status(ctx, r.model)
	if err != nil {
		return
	}
	r.mu.Lock()
	p := Progress{
		Elapsed: time.Since(start), Produced: len(r.served), Status: st, Live: n.Serving().Live(r.model),
		Requests: r.requests, Failed: r.failed,
	}
	if k := len(r.live); k > 0 {
		p.Freshest = r.appendToServeSeconds(r.live[k-1])
	}
	r.mu.Unlock()
	r.cfg.Progress(p)
}

// awaitDecisions waits until everything is trained and every candidate has its decision.
func (r *demoRun) awaitDecisions(ctx context.Context, n *node.Node) error {
	for {
		t := n.Jobs()
		if t != nil {
			st, err := t.Status(ctx, r.model)
			if err == nil {
				switch st.State {
				case tidemill.JobFailed, tidemill.JobCancelled, tidemill.JobPaused:
					return fmt.Errorf("the job is %s: %s", st.State, st.Reason)
				case tidemill.JobFinished:
					if !t.Busy(r.model) {
						return r.awaitLastChampion(ctx, n)
					}
				}
			}
		}
		if !retry.Sleep(ctx, 10*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// judgeTimeout limits the wait for the judge, which stays busy as long as a model has rivals or imports.
const judgeTimeout = 30 * time.Second

// awaitLastChampion waits until the judge has scored the last rows, and the last champion serves.
func (r *demoRun) awaitLastChampion(ctx context.Context, n *node.Node) error {
	for began := time.Now(); ; {
		if t, j := n.Jobs(), n.Judge(); t != nil && j != nil && (!j.Busy(r.model) || time.Since(began) > judgeTimeout) {
			if st, err := t.Status(ctx, r.model); err == nil && n.Serving().Live(r.model) == st.Champion {
				return nil
			}
		}
		if !retry.Sleep(ctx, 5*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// appendToServeSeconds returns the seconds from the append of a version's newest event until the version served. The caller holds
// r.mu.
func (r *demoRun) appendToServeSeconds(e servingStartEvent) float64 {
	i, _ := slices.BinarySearchFunc(r.appended, e.cut, func(s timedAppend, cut int64) int {
		if s.next < cut {
			return -1
		}
		return 1
	})
	if i >= len(r.appended) {
		return 0
	}
	return e.at.Sub(r.appended[i].at).Seconds()
}

func (r *demoRun) result(ctx context.Context, n *node.Node, start time.Time) (*Result, error) {
	elapsed := time.Since(start)
	t := n.Jobs()
	if t == nil {
		return nil, errors.New("the trainer has stopped")
	}
	st, err := t.Status(ctx, r.model)
	if err != nil {
		return nil, err
	}
	validation, err := t.Validation(ctx, r.model)
	if err != nil {
		return nil, err
	}
	j := n.Judge()
	if j == nil {
		return nil, errors.New("the judge has stopped")
	}
	versions, err := j.Versions(ctx, r.model, true)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	p := st.Progress
	res := &Result{
		Demo: r.cfg.Workload.Name, Examples: st.Examples, Accuracy: p.Accuracy, LogLoss: p.Loss, AUC: p.AUC,
		PriorLogLoss: p.BaselineLoss, NoChangeAccuracy: p.NoChangeAccuracy, Seconds: elapsed.Seconds(),
		RowsPerSecond: float64(st.Examples) / elapsed.Seconds(), Requests: r.requests, RequestsFailed: r.failed,
		FirstError: r.firstErr, Digest: st.Digest, Champion: st.Champion, Served: r.served,
		GRPC: n.Info().GRPC, HTTP: n.Info().HTTP, RPC: n.Info().RPC,
	}
	if validation != nil {
		res.AccuracyAfter5000 = validation.Since(5000).Accuracy
	}
	wentLive := map[int64]float64{}
	for _, e := range r.live {
		if _, known := wentLive[e.version]; !known { // later events of the same version are live updates
			wentLive[e.version] = r.appendToServeSeconds(e)
		}
	}
	for _, v := range versions {
		vr := VersionResult{Version: v.Number, Decision: v.Decision, Reason: v.Reason, Cut: v.Cut, Evidence: v.Evidence, Provisional: v.Provisional}
		if f, ok := wentLive[v.Number]; ok {
			vr.Freshness = &f
		}
		if v.Decision == tidemill.Published {
			res.Published++
		}
		res.Versions = append(res.Versions, vr)
	}
	label := &r.job.Spec.Label
	res.ServedLogLoss, res.ServedAccuracy = lossAndAccuracy(label, r.labels, r.answers)
	res.NewestLogLoss, res.NewestAccuracy = lossAndAccuracy(label, r.labels, r.newest)
	r.recordLag()
	res.BehindP50, res.BehindP90 = r.behind.Quantile(0.5, int64(len(r.served))), r.behind.Quantile(0.9, int64(len(r.served)))
	res.FreshnessP50, res.FreshnessP90 = r.appendToServeQuantile(0.5), r.appendToServeQuantile(0.9)
	return res, nil
}

// appendToServeQuantile returns a quantile of the freshness of all examples. It returns nil if the quantile falls among the examples
// that no serving version was trained on. The caller holds r.mu.
func (r *demoRun) appendToServeQuantile(q float64) *float64 {
	if len(r.appended) == 0 {
		return nil
	}
	total := int(r.appended[len(r.appended)-1].next)
	seconds := make([]float64, 0, total)
	first := int64(0)
	for _, s := range r.appended {
		var at time.Time
		covered := int64(0)
		// Handle each row separately, because a version's training data may end inside a chunk.
		for off := first; off < s.next; off++ {
			if off >= covered {
				at = time.Time{}
				for _, e := range r.live {
					if e.cut > off {
						at, covered = e.at, e.cut
						break
					}
				}
			}
			if !at.IsZero() {
				seconds = append(seconds, max(0, at.Sub(s.at).Seconds()))
			}
		}
		first = s.next
	}
	slices.Sort(seconds)
	i := int(q * float64(total))
	if i >= len(seconds) {
		return nil
	}
	return &seconds[i]
}
