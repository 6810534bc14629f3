package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/serving"
)

// OverloadConfig configures Overload. Dir is required.
type OverloadConfig struct {
	Dir    string
	Seed   uint64
	Lasts  time.Duration // duration of each measurement; default 5 s
	Times  []int         // multiples of the number of callers that saturates the server; default 3 and 30
	Events func(Event)
}

// overloaded lists the models to overload. A request to the first takes well under a millisecond, and a request to the
// second takes many. The third receives JSON requests.
var overloaded = []struct {
	name string
	job  ClicksJobConfig
	rows int // rows per request
	json bool
}{
	{"light", ClicksJobConfig{}, 16, false},
	{"heavy", ClicksJobConfig{Model: tidemill.DeepFM, Hidden: []int{1024, 1024}}, 256, false},
	{"json", ClicksJobConfig{}, 512, true},
}

// Overload measures a server that has more callers than it can handle: how many answers still arrive in time, and how
// quickly the other requests are refused. Each caller waits for its answer. After a refusal it backs off for the time
// that the server specifies.
func Overload(ctx context.Context, cfg OverloadConfig) (*report.Report, error) {
	setDefault(&cfg.Lasts, 5*time.Second)
	if len(cfg.Times) == 0 {
		cfg.Times = []int{3, 30}
	}
	for _, n := range cfg.Times {
		if n < 1 || n > 1000 {
			return nil, tidemill.Invalid("%d times the callers", "give 1 to 1000", n)
		}
	}
	dir, err := os.MkdirTemp(cfg.Dir, "overload-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	clicks := &workload.Clicks{Seed: cfg.Seed}
	r := report.New("overload", "Answers in time from a server that has more callers than it can answer; callers and server share a process.")
	r.Figures = map[string]float64{"goodput_ratio": 1}
	live := make(chan string, 8)
	began := time.Now()
	refusals := new(refusalLatencies)
	err = launch.WithRunningNode(ctx, node.Config{
		DataDir: dir, Roles: []string{node.RoleStream, node.RoleServing}, ServePoll: 50 * time.Millisecond,
		Serving: serving.Events{OnLive: func(model string, _ int64, _ tidemill.Cut, _ time.Time) { live <- model }, OnRefused: refusals.record},
	}, func(ctx context.Context, n *launch.InProcessNode) error {
		for _, m := range overloaded {
			if err := writeSyntheticVersion(ctx, n.Bucket(), clicks, m.name, m.job, 1, 1<<20); err != nil {
				return err
			}
			chain, err := registry.ChampionChain(n.Bucket(), m.name)
			if err == nil {
				err = promoteVersion(ctx, chain, m.name, 1, 1)
			}
			if err != nil {
				return err
			}
			select {
			case <-live:
			case <-time.After(time.Minute):
				return wrapContextError(ctx, "the model "+m.name+" is not served")
			}
			var rows []arrow.RecordBatch
			for i := range prepared {
				rows = append(rows, clickRequestRows(clicks, int64(1000+i*m.rows), m.rows))
			}
			var (
				send requestFunc
				done func()
			)
			if m.json {
				send, done, err = jsonRequester(n.Info().HTTP, m.name, rows)
			} else {
				send, done, err = grpcRequester(n.Info().GRPC, m.name, rows, connections)
			}
			for _, rec := range rows {
				rec.Release()
			}
			if err != nil {
				return err
			}
			err = cfg.measureModelOverload(ctx, r, m.name, send, refusals, func(text string) {
				if cfg.Events != nil {
					cfg.Events(Event{time.Since(began), "overload " + text})
				}
			})
			done()
			if err != nil {
				return fmt.Errorf("%s: %w", m.name, err)
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("overload: %w", err)
	}
	r.Note("refused_p99_ms is measured by the callers, which share the processors with the server; server_refused_p99_ms is the time in the server from a request's headers to its refusal.")
	return r.Done(), nil
}

// connections is the number of connections that the callers share. The server treats each as a separate client.
const connections = 16

// refusalLatencies collects the server's own measurements of the time from a request's headers to its refusal.
type refusalLatencies struct {
	mu   sync.Mutex
	took []float64 // time to each refusal, in seconds
}

func (r *refusalLatencies) record(took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.took = append(r.took, took.Seconds())
}

// drain returns the times recorded since the last call.
func (r *refusalLatencies) drain() []float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	took := r.took
	r.took = nil
	return took
}

// requestOutcomes holds the outcomes of the requests of one or more callers.
type requestOutcomes struct {
	took, refusals []float64 // latencies of answers and of refusals, in seconds
	late           int64     // number of requests that were neither answered nor refused before their deadline
	seconds        float64
}

func (c *requestOutcomes) answersPerSecond() float64 { return float64(len(c.took)) / c.seconds }

// afterRefusal is a caller's back-off after a refusal that specifies no retry delay.
const afterRefusal = 50 * time.Millisecond

// runConcurrentCallers runs concurrent callers for the given time. Each request has the given deadline.
func (cfg *OverloadConfig) runConcurrentCallers(ctx context.Context, send requestFunc, callers int, lasts, deadline time.Duration) (*requestOutcomes, error) {
	var (
		all     requestOutcomes
		mu      sync.Mutex
		g       sync.WaitGroup
		failure error
	)
	start := time.Now()
	for caller := range callers {
		g.Go(func() {
			var own requestOutcomes
			for i := caller; time.Since(start) < lasts && ctx.Err() == nil; i += callers {
				rctx, cancel := context.WithTimeout(ctx, deadline)
				at := time.Now()
				_, err := send(rctx, i)
				took := time.Since(at)
				cancel()
				switch status.Code(err) {
				case codes.OK:
					own.took = append(own.took, took.Seconds())
				case codes.Unavailable, codes.ResourceExhausted:
					own.refusals = append(own.refusals, took.Seconds())
					wait := afterRefusal
					if e, ok := errors.AsType[*rpc.Error](err); ok && e.Again > 0 {
						wait = e.Again
					}
					retry.Sleep(ctx, wait)
				case codes.DeadlineExceeded:
					own.late++
				default:
					mu.Lock()
					failure = err
					mu.Unlock()
					return
				}
			}
			mu.Lock()
			defer mu.Unlock()
			all.took, all.refusals, all.late = append(all.took, own.took...), append(all.refusals, own.refusals...), all.late+own.late
		})
	}
	g.Wait()
	all.seconds = time.Since(start).Seconds()
	if failure == nil {
		failure = ctx.Err()
	}
	return &all, failure
}

// measureModelOverload finds the number of callers that saturates the server for one model, and then measures multiples of that
// number.
func (cfg *OverloadConfig) measureModelOverload(ctx context.Context, r *report.Report, name string, send requestFunc, refusals *refusalLatencies, logf func(string)) error {
	const patient = time.Minute
	most, callers, tail := 0.0, 1, 0.0
	for n := 1; n <= 16*runtime.GOMAXPROCS(0); n *= 2 {
		c, err := cfg.runConcurrentCallers(ctx, send, n, max(cfg.Lasts/5, 50*time.Millisecond), patient)
		if err != nil {
			return err
		}
		if c.answersPerSecond() > 1.05*most {
			most, callers, tail = c.answersPerSecond(), n, report.Quantile(c.took, 0.99)
		}
	}
	deadline := min(max(time.Duration(10*tail*float64(time.Second)), 100*time.Millisecond), 5*time.Second)
	base, err := cfg.runConcurrentCallers(ctx, send, callers, cfg.Lasts, deadline)
	if err != nil {
		return err
	}
	most = max(most, base.answersPerSecond())
	r.Add("model="+name+"/callers=1x", int64(len(base.took)), mergeMetrics(latencyMetrics(base.took, ""), map[string]float64{"answers/s": base.answersPerSecond(), "callers": float64(callers), "deadline-ms": float64(deadline.Milliseconds())}))
	runtime.GC()
	before := residentBytes()
	for _, times := range cfg.Times {
		refusals.drain()
		c, err := cfg.runConcurrentCallers(ctx, send, times*callers, cfg.Lasts, deadline)
		if err != nil {
			return err
		}
		here := refusals.drain()
		ratio, p99, refused := c.answersPerSecond()/most, 1e3*report.Quantile(c.took, 0.99), 1e3*report.Quantile(c.refusals, 0.99)
		rss := float64(residentBytes()) / max(1, float64(before))
		r.Add(fmt.Sprintf("model=%s/callers=%dx", name, times), int64(len(c.took)), mergeMetrics(latencyMetrics(c.took, ""), latencyMetrics(c.refusals, "refused-"), latencyMetrics(here, "server-refused-"), map[string]float64{
			"answers/s": c.answersPerSecond(), "goodput-ratio": ratio, "refused": float64(len(c.refusals)), "late": float64(c.late), "rss-ratio": rss,
		}))
		f := r.Figures
		f["goodput_ratio"] = min(f["goodput_ratio"], ratio)
		f["accepted_p99_ms"] = max(f["accepted_p99_ms"], p99)
		f["refused"] += float64(len(c.refusals))
		f["late"] += float64(c.late)
		f["rss_ratio"] = max(f["rss_ratio"], rss)
		if len(c.refusals) > 0 {
			f["refused_p99_ms"] = max(f["refused_p99_ms"], refused)
		}
		if len(here) > 0 {
			f["server_refused_p99_ms"] = max(f["server_refused_p99_ms"], 1e3*report.Quantile(here, 0.99))
		}
		logf(fmt.Sprintf("%s, %d callers: %.0f answers/s of %.0f, %d refused, %d late", name, times*callers, c.answersPerSecond(), most, len(c.refusals), c.late))
	}
	return nil
}
