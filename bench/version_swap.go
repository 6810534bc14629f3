package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/bench/workload"
)

// SwapConfig configures Swap. Dir is required.
type SwapConfig struct {
	Dir   string
	Seed  uint64
	Lasts time.Duration // duration of the measurement; default 15 s
	Every time.Duration // time between versions; default 1 s
	Rate  int           // rows appended and trained per second; default 2,000
	Asked int           // requests per second, each of 16 rows; default 200
	// Near is the maximum distance in time at which a request counts as near a swap; default 100 ms.
	Near time.Duration
	// Size is the size in bytes of the versions in a second phase; 0 skips that phase. The phase lasts twice as long,
	// and compares the latency in periods with swaps to that in equally long periods without.
	Size   int64
	Events func(Event)
}

// timedRequest records the start, latency and answering version of one request.
type timedRequest struct {
	at      time.Time
	took    time.Duration
	version int64
}

// Swap measures how a change of the serving version affects requests. It compares the latency near swaps with that at
// other times, while the same process trains and publishes the model repeatedly. A failed request makes the run fail.
func Swap(ctx context.Context, cfg SwapConfig) (*report.Report, error) {
	setDefault(&cfg.Lasts, 15*time.Second)
	setDefault(&cfg.Every, time.Second)
	setDefault(&cfg.Rate, 2000)
	setDefault(&cfg.Asked, 200)
	setDefault(&cfg.Near, 100*time.Millisecond)
	if cfg.Lasts < 0 || cfg.Every < 0 || cfg.Rate < 1 || cfg.Asked < 1 || cfg.Asked > 100_000 {
		return nil, tidemill.Invalid("a duration or rate below 0", "leave it out for its default")
	}
	dir, err := os.MkdirTemp(cfg.Dir, "swap-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	clicks := &workload.Clicks{Seed: cfg.Seed}
	r := report.New("swap", fmt.Sprintf("Requests of 16 rows, %d per second, while a new version takes over about every %v; the same process trains %d rows per second.", cfg.Asked, cfg.Every, cfg.Rate))
	var all []timedRequest
	var live []servingStartEvent
	var start time.Time
	err = withAllRolesNode(ctx, dir, clicks, 1, ClicksJobConfig{}, func(s *tidemill.Spec) {
		s.Train.Snapshot = tidemill.Interval{Time: cfg.Every}
		s.Train.Linger = 20 * time.Millisecond
	}, func(ctx context.Context, s *allRolesNode) error {
		if err := s.fill(ctx, clicks, 0, 20_000, appendRows); err != nil {
			return err
		}
		if err := s.awaitModelReflectsOffset(ctx, 1); err != nil {
			return err
		}
		send, done, err := (&ServeConfig{Rows: 20_000}).newRequestFunc(s, "grpc", clicks, 16)
		if err != nil {
			return err
		}
		defer done()
		start = time.Now()
		for i := range prepared { // warm up the connections and buffers
			if _, err := send(ctx, i); err != nil {
				return err
			}
		}
		lasts := cfg.Lasts
		if cfg.Size > 0 {
			lasts = min(lasts, 15*time.Second)
		}
		feeding, stop := context.WithTimeout(ctx, lasts)
		defer stop()
		var g errgroup.Group
		g.Go(func() error { return appendAtRate(feeding, s, clicks, 20_000, cfg.Rate) })
		g.Go(func() (err error) {
			all, err = cfg.sendRequestsAtSteadyRate(feeding, ctx, send)
			return err
		})
		err = g.Wait()
		live, _ = s.recordedEventsAndDecisions()
		live = slices.CompactFunc(live, func(a, b servingStartEvent) bool { return a.version == b.version }) // drop the live updates between versions
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("swap: %w", err)
	}
	cfg.fill(r, all, live, start)
	if cfg.Size > 0 {
		for _, w := range cfg.versionSwapScenarios(clicks) {
			if err := cfg.measureLargeSwaps(ctx, r, dir, clicks, w); err != nil {
				return nil, fmt.Errorf("swap: %w", err)
			}
		}
	}
	return r.Done(), nil
}

// appendAtRate appends rows at a rate until ctx ends.
func appendAtRate(ctx context.Context, s *allRolesNode, clicks *workload.Clicks, first int64, rate int) error {
	const every = 50 * time.Millisecond
	begin := time.Now()
	tick := time.NewTicker(every)
	defer tick.Stop()
	for next := first; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		due := first + int64(time.Since(begin).Seconds()*float64(rate))
		if due > next {
			if err := s.fill(context.WithoutCancel(ctx), clicks, next, due, int(due-next)); err != nil {
				return err
			}
			next = due
		}
	}
}

// sendRequestsAtSteadyRate sends requests at a steady rate, without waiting for answers. It stops sending when its first context ends.
func (cfg *SwapConfig) sendRequestsAtSteadyRate(until, ctx context.Context, send requestFunc) ([]timedRequest, error) {
	var mu sync.Mutex
	var out []timedRequest
	var errs []error
	var under sync.WaitGroup
	tick := time.NewTicker(time.Second / time.Duration(cfg.Asked))
	defer tick.Stop()
	for i := 0; ; i++ {
		select {
		case <-until.Done():
			under.Wait()
			return out, errors.Join(errs...)
		case <-tick.C:
		}
		at := time.Now()
		under.Go(func() {
			version, err := send(ctx, i)
			mu.Lock()
			defer mu.Unlock()
			out = append(out, timedRequest{at, time.Since(at), version})
			if err != nil && len(errs) < 5 {
				errs = append(errs, err)
			}
		})
	}
}

// fill adds the latencies near swaps and away from swaps to the report.
func (cfg *SwapConfig) fill(r *report.Report, all []timedRequest, live []servingStartEvent, start time.Time) {
	slices.SortFunc(all, func(a, b timedRequest) int { return a.at.Compare(b.at) })
	swaps := slices.DeleteFunc(slices.Clone(live), func(e servingStartEvent) bool { return e.at.Before(start) })
	var near, away []float64
	series := report.Series{Name: "requests"}
	versions := map[int64]bool{}
	for _, a := range all {
		versions[a.version] = true
		close := slices.ContainsFunc(swaps, func(e servingStartEvent) bool {
			return a.at.Before(e.at.Add(cfg.Near)) && a.at.Add(a.took).After(e.at.Add(-cfg.Near))
		})
		if close {
			near = append(near, a.took.Seconds())
		} else {
			away = append(away, a.took.Seconds())
		}
		series.X, series.Y = append(series.X, a.at.Sub(start).Seconds()), append(series.Y, 1e3*a.took.Seconds())
	}
	r.Add("when=around", int64(len(near)), mergeMetrics(latencyMetrics(near, ""), map[string]float64{"requests": float64(len(near)), "swaps": float64(len(swaps))}))
	r.Add("when=away", int64(len(away)), mergeMetrics(latencyMetrics(away, ""), map[string]float64{"requests": float64(len(away))}))
	r.Plots = append(r.Plots, report.Plot{Title: "Latency of each request", XLabel: "seconds", YLabel: "ms", Series: []report.Series{series}})
	r.Note(fmt.Sprintf("%d swaps, %d versions answered, no request failed. Around means within %v of a swap.", len(swaps), len(versions), cfg.Near))
	if len(swaps) == 0 {
		r.Note("No new version took over during the measurement; use a longer duration.")
	}
}
