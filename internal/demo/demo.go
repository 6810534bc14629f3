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
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/oipclient"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/judge"
	"github.com/tidemill/tidemill/serving"
)

// Config of a run.
type Config struct {
	Workload Workload
	Stream   *Stream // what is replayed instead of the workload; nil: that
	DataDir  string
	Rows     int // replay only the first so many; 0: all
	Rate     int // rows per second; 0: the workload's
	Logger   *slog.Logger
	// Progress is called about twice a second, and once more at the end.
	Progress func(Progress)
	// Decided is called with every decision on a version.
	Decided func(tidemill.Decision)
	// Ended, when given, is called with the node still up and the result; the node stops once
	// it returns.
	Ended func(ctx context.Context, n *node.Node, r *Result) error

	change func(*tidemill.Spec) // of the workload's job; nil: none
}

// Progress is how a run stands.
type Progress struct {
	Elapsed  time.Duration
	Produced int
	Status   jobs.Status
	Live     int64 // version that serves
	Requests int64
	Failed   int64
	Freshest float64 // seconds from the newest included event to its version being live
}

// VersionResult is one version in a Result.
type VersionResult struct {
	Version   int64            `json:"version"`
	Decision  string           `json:"decision"`
	Reason    string           `json:"reason"`
	Cut       tidemill.Cut     `json:"cut"`
	Freshness *float64         `json:"freshness_seconds"` // newest event in it → live; null if it never was
	Evidence  []tidemill.Check `json:"evidence"`
	// Provisional: it was published before it was proven, since nothing proven served.
	Provisional bool `json:"provisional,omitempty"`
}

// Result is what a run found. Accuracy, log loss and AUC are progressive: of predictions made
// before the label was used.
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
	// Newest: what clients would have got if every version were published at once.
	NewestAccuracy float64 `json:"newest_accuracy"`
	NewestLogLoss  float64 `json:"newest_logloss"`
	// Behind: how many rows came between a row and the version that knew it; null: some were never known.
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

	// Served holds, for each row, the answer it got and the version that gave it (0: none).
	Served []ServedRow `json:"-"`
}

// ServedRow is serving's answer to one row.
type ServedRow struct {
	Version    int64
	Cut        string // see oipclient.Answer
	Prediction float32
}

// run is the state of one demo.
type run struct {
	cfg   Config
	model string
	job   *spec.Document

	mu       sync.Mutex
	appended []stamp // by ascending offset
	live     []liveEvent
	served   []ServedRow
	labels   []float64
	answers  [][]float32 // that were served; nil: a constant
	newest   [][]float32 // of the newest version; nil: there was none
	behind   Behind
	requests int64
	failed   int64
	firstErr string
}

type stamp struct {
	next int64 // offsets below it were acknowledged at at
	at   time.Time
}

type liveEvent struct {
	version int64
	cut     int64
	at      time.Time
}

// Run replays the workload and returns what came of it.
func Run(ctx context.Context, cfg Config) (*Result, error) {
	in := cfg.Stream
	if in == nil {
		of, free, err := cfg.Workload.stream()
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
	r := &run{cfg: cfg, model: doc.Spec.Model, job: doc}
	n, err := node.New(node.Config{
		DataDir: cfg.DataDir, Gossip: "-", Stream: "-", Slots: 2, Logger: cfg.Logger, ServePoll: 100 * time.Millisecond,
		Judge:   judge.Events{Decided: cfg.Decided},
		Serving: serving.Events{OnLive: r.onLive, OnLearned: r.onLive},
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
		if err := submit(gctx, n, func(t *jobs.Service) error {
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
			r.watch(watch, n, start)
		}()
		defer func() { stopWatch(); <-watched }()
		each := replayed{n: n, topic: topic, client: oipclient.New(conn), columns: asked(m, in.Schema), labels: in.Labels, start: start}
		each.newest = newNewest(n.Bucket(), r.model, m.Memory)
		fctx, unfollow := context.WithCancel(gctx)
		followed := make(chan error, 1)
		go func() { followed <- each.newest.follow(fctx) }()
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
			return r.replay(gctx, &each, rec)
		})
		unfollow()
		if err := errors.Join(err, <-followed); err != nil {
			return err
		}
		if err := r.finish(gctx, n); err != nil {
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

// chunkRows is how many rows are asked about and appended at a time.
const chunkRows = 20

// submit retries while no trainer leads yet.
func submit(ctx context.Context, n *node.Node, f func(*jobs.Service) error) error {
	for {
		if t := n.Jobs(); t != nil && t.Leads() {
			return f(t)
		}
		if !retry.Sleep(ctx, 5*time.Millisecond) {
			return ctx.Err()
		}
	}
}

func (r *run) onLive(_ string, version int64, cut tidemill.Cut, at time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.live = append(r.live, liveEvent{version, cut.Rows(), at})
}

// replayed is what each chunk of rows needs.
type replayed struct {
	n       *node.Node
	topic   source.Topic
	client  *oipclient.Client
	columns []string // of a request
	labels  func(arrow.RecordBatch) ([]float64, error)
	newest  *newest
	start   time.Time
}

// replay asks for predictions of a chunk, then appends it.
func (r *run) replay(ctx context.Context, e *replayed, rec arrow.RecordBatch) error {
	due := e.start.Add(time.Duration(float64(len(r.served)) / float64(r.cfg.Rate) * float64(time.Second)))
	if d := time.Until(due); d > 0 && !retry.Sleep(ctx, d) {
		return ctx.Err()
	}
	labels, err := e.labels(rec)
	if err != nil {
		return err
	}
	served := make([]ServedRow, rec.NumRows())
	answers, newest := make([][]float32, len(served)), make([][]float32, len(served))
	var failed error
	asked := e.n.Serving().Live(r.model) > 0
	if asked {
		a, err := e.client.Predict(ctx, r.model, "", e.columns, rec)
		if err == nil && len(a.Predictions) != a.Outputs*len(answers) {
			err = fmt.Errorf("%d predictions for %d rows", len(a.Predictions), len(answers))
		}
		if err != nil {
			failed = err
		} else {
			for i := range served {
				answers[i] = a.Predictions[i*a.Outputs : (i+1)*a.Outputs]
				served[i] = ServedRow{a.Version, a.Cut, answers[i][0]}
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
	r.appended = append(r.appended, stamp{rng.Next, time.Now()})
	r.note()
	r.served = append(r.served, served...)
	r.answers, r.newest = append(r.answers, answers...), append(r.newest, newest...)
	r.labels = append(r.labels, labels...)
	if asked {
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

// note takes down which rows the version that serves knows. mu is held.
func (r *run) note() {
	if k := len(r.live); k > 0 {
		r.behind.Note(r.live[k-1].cut, int64(len(r.served)))
	}
}

// watch reports progress until ctx ends.
func (r *run) watch(ctx context.Context, n *node.Node, start time.Time) {
	if r.cfg.Progress == nil {
		return
	}
	for retry.Sleep(ctx, 500*time.Millisecond) {
		r.progress(ctx, n, start)
	}
}

func (r *run) progress(ctx context.Context, n *node.Node, start time.Time) {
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
		p.Freshest = r.freshness(r.live[k-1])
	}
	r.mu.Unlock()
	r.cfg.Progress(p)
}

// finish waits until everything is trained and every candidate has its decision.
func (r *run) finish(ctx context.Context, n *node.Node) error {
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
						return r.settle(ctx, n)
					}
				}
			}
		}
		if !retry.Sleep(ctx, 10*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// judgePatience bounds the wait for the judge, which never leaves a model that has rivals or imports.
const judgePatience = 30 * time.Second

// settle waits until the judge has scored the last rows, and the last champion serves.
func (r *run) settle(ctx context.Context, n *node.Node) error {
	for began := time.Now(); ; {
		if t, j := n.Jobs(), n.Judge(); t != nil && j != nil && (!j.Busy(r.model) || time.Since(began) > judgePatience) {
			if st, err := t.Status(ctx, r.model); err == nil && n.Serving().Live(r.model) == st.Champion {
				return nil
			}
		}
		if !retry.Sleep(ctx, 5*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// freshness is the time from the newest event in a version to its being live. mu is held.
func (r *run) freshness(e liveEvent) float64 {
	i, _ := slices.BinarySearchFunc(r.appended, e.cut, func(s stamp, cut int64) int {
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

func (r *run) result(ctx context.Context, n *node.Node, start time.Time) (*Result, error) {
	elapsed := time.Since(start)
	t := n.Jobs()
	if t == nil {
		return nil, errors.New("the trainer has gone")
	}
	st, err := t.Status(ctx, r.model)
	if err != nil {
		return nil, err
	}
	j := n.Judge()
	if j == nil {
		return nil, errors.New("the judge has gone")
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
		PriorLogLoss: p.PriorLoss, NoChangeAccuracy: p.NoChangeAccuracy, Seconds: elapsed.Seconds(),
		RowsPerSecond: float64(st.Examples) / elapsed.Seconds(), Requests: r.requests, RequestsFailed: r.failed,
		FirstError: r.firstErr, Digest: st.Digest, Champion: st.Champion, Served: r.served,
		GRPC: n.Info().GRPC, HTTP: n.Info().HTTP, RPC: n.Info().RPC,
	}
	if st.Validation != nil {
		res.AccuracyAfter5000 = st.Validation.Since(5000).Accuracy
	}
	wentLive := map[int64]float64{}
	for _, e := range r.live {
		if _, known := wentLive[e.version]; !known { // what was learned since comes after it
			wentLive[e.version] = r.freshness(e)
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
	res.ServedLogLoss, res.ServedAccuracy = score(label, r.labels, r.answers)
	res.NewestLogLoss, res.NewestAccuracy = score(label, r.labels, r.newest)
	r.note()
	res.BehindP50, res.BehindP90 = r.behind.Quantile(0.5, int64(len(r.served))), r.behind.Quantile(0.9, int64(len(r.served)))
	res.FreshnessP50, res.FreshnessP90 = r.quantile(0.5), r.quantile(0.9)
	return res, nil
}

// quantile of freshness over all examples, those never served included; nil when it falls
// among them. mu is held.
func (r *run) quantile(q float64) *float64 {
	if len(r.appended) == 0 {
		return nil
	}
	total := int(r.appended[len(r.appended)-1].next)
	seconds := make([]float64, 0, total)
	first := int64(0)
	for _, s := range r.appended {
		var at time.Time
		covered := int64(0)
		// A chunk is included row by row: a version's cut may lie inside it.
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
