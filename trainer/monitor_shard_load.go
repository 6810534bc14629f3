package trainer

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/core"
)

// loadEvery is how often the leading trainer fetches the load of each parameter server's shards.
const loadEvery = 2 * time.Second

// loadSample is one measurement of the load on all parameter servers. It is not modified once it is published.
type loadSample struct {
	generation, routes uint64
	shards             []timestampedShardRate // load by shard; an empty owner means that the load is unknown
	notices            []jobs.Notice          // notices about tables that grow without a limit, and about gaps in live updates
}

type timestampedShardRate struct {
	jobs.ShardRate
	at time.Time
}

// monitorShardLoad periodically samples the load of all shards and reports it to the core, until ctx ends.
func (r *jobRunner) monitorShardLoad(ctx context.Context) {
	var tables tableGrowthMonitor
	r.updateNoticeMetrics(nil) // publish zeros, so that the metric series exist from the start
	defer r.updateNoticeMetrics(nil)
	for ctx.Err() == nil {
		seen, idle := r.activity.count(), loadEvery
		r.t.mu.Lock()
		a, last := r.asg, r.load
		r.t.mu.Unlock()
		if a.State == tidemill.JobRunning && len(a.Shards) > 0 {
			now := r.sampleLoad(ctx, &a)
			known := now.rates(last)
			r.addTableGrowthNotice(&tables, now)
			now.notices = append(now.notices, r.liveUpdateGapNotices()...)
			r.updateNoticeMetrics(now.notices)
			if now.allShardsIdle() {
				idle = idleEvery
			}
			r.t.mu.Lock()
			r.load = now
			r.t.mu.Unlock()
			if known && !r.t.cfg.KeepPlacement {
				loads := make([]int64, len(now.shards))
				for s := range now.shards {
					loads[s] = int64(*now.shards[s].RowsPerSecond)
				}
				r.postEvent(ctx.Done(), core.Event{Kind: core.Loaded, Routes: now.routes, Loads: loads})
			}
		}
		r.activity.sleepUntilNextPoll(ctx, seen, loadEvery, idle)
	}
}

// updateNoticeMetrics reports the notices of a sample to the metrics.
func (r *jobRunner) updateNoticeMetrics(notices []jobs.Notice) {
	for _, kind := range []string{jobs.NoticeMemory, jobs.NoticeGap} {
		n := 0
		if slices.ContainsFunc(notices, func(n jobs.Notice) bool { return n.Kind == kind }) {
			n = 1
		}
		if f := r.t.cfg.Events.Noticed; f != nil {
			f(r.job, kind, n)
		}
	}
}

// allShardsIdle reports whether no shard has had a request since the previous sample.
func (s *loadSample) allShardsIdle() bool {
	return !slices.ContainsFunc(s.shards, func(m timestampedShardRate) bool { return m.RowsPerSecond == nil || *m.RowsPerSecond > 0 })
}

// sampleLoad fetches the shard counters of every parameter server once. It omits servers that do not respond within
// loadEvery.
func (r *jobRunner) sampleLoad(ctx context.Context, a *tidemill.Assignment) *loadSample {
	ctx, cancel := context.WithTimeout(ctx, loadEvery)
	defer cancel()
	s := &loadSample{generation: a.Generation, routes: a.Routes(), shards: make([]timestampedShardRate, len(a.Shards))}
	for i := range s.shards {
		s.shards[i].Shard = i
	}
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, id := range a.PSes() {
		all.Add(1)
		go func() {
			defer all.Done()
			var st wire.Status
			ps, err := r.t.cfg.PS(ctx, a.Members[id])
			if err == nil {
				st, err = ps.Counts(ctx, r.job)
			}
			if err != nil || !st.Ready || st.Generation != a.Generation {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, l := range st.Load {
				if l.Shard >= 0 && l.Shard < len(a.Shards) && a.Shards[l.Shard].Member == id {
					s.shards[l.Shard] = timestampedShardRate{jobs.ShardRate{Shard: l.Shard, Owner: id, Rows: l.Rows, Pulled: l.Pulled, Pushed: l.Pushed}, time.Now()}
				}
			}
		}()
	}
	all.Wait()
	return s
}

// rates computes each shard's rate from s and the previous sample, and reports whether all rates are known. The rate of
// a shard that has changed its owner in between is unknown.
func (s *loadSample) rates(last *loadSample) (known bool) {
	if last == nil || last.generation != s.generation || len(last.shards) != len(s.shards) {
		return false
	}
	known = true
	for i := range s.shards {
		now, was := &s.shards[i], &last.shards[i]
		d := now.at.Sub(was.at).Seconds()
		n := now.Pulled + now.Pushed - was.Pulled - was.Pushed
		if now.Owner == "" || now.Owner != was.Owner || n < 0 || d <= 0 {
			known = false
			continue
		}
		rate := float64(n) / d
		now.RowsPerSecond = &rate
	}
	return known
}
