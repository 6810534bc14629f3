package trainer

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/core"
)

// Deltas receives the parameter changes between versions, checks them, and forwards them to the serving replicas.
type Deltas interface {
	// Followed waits until a model's deltas have a receiver, or ctx ends.
	Followed(ctx context.Context, model string) error
	// Delta takes ownership of d, and returns once it has been checked. The caller must not change d afterwards.
	Delta(ctx context.Context, model string, d *delta.Delta)
}

const (
	// deltaLimit is the timeout for fetching a delta from the parameter servers.
	deltaLimit = 5 * time.Second
	// The pause between deltas is at least deltaShare times the cost of one delta, divided by the number of processors.
	// Making and checking a delta, and loading it in a replica at the same cost, then use a twentieth of the CPU time.
	// deltaLeast is the minimum pause, for tiny deltas.
	deltaShare = 2 * 20
	deltaLeast = 20 * time.Millisecond
	// deltaSeen is the number of recent deltas from which the cost of a delta is estimated. The estimate is the
	// shortest of their times, since the longer ones include waits for a processor.
	deltaSeen = 4
	// deltaRest is the pause after a failed delta.
	deltaRest = time.Second
)

// errNoDeltas means that the job's parameters change in a way that deltas cannot express.
var errNoDeltas = errors.New("the job's deltas would be as large as its versions")

// requestDeltasPeriodically requests deltas while they have a receiver, as often as their cost and the job's spec allow.
func (r *jobRunner) requestDeltasPeriodically(ctx context.Context) {
	receiver := r.t.cfg.Deltas
	if receiver == nil || r.offer.fewVersions {
		return
	}
	retry.Sleep(ctx, r.spec.Serve.Every)
	// time spent on each recent delta; it starts as zeros, so that the first delta, which may load a whole version,
	// causes no long pause
	works := make([]time.Duration, deltaSeen)
	// time of the last successful delta or of the first failure since, and whether the last delta failed
	made, failing := time.Now(), false
	events, last := r.activity.count(), time.Now() // as of the previous delta
	for ctx.Err() == nil && receiver.Followed(ctx, r.spec.Model) == nil {
		began, counted := time.Now(), r.activity.count()
		r.postEvent(ctx.Done(), core.Event{Kind: core.DeltaDue})
		var took deltaResult
		select {
		case took = <-r.deltas:
		case <-ctx.Done():
			return
		}
		if errors.Is(took.err, errNoDeltas) {
			r.log.Info("live updates are off; only whole versions are served", "why", took.err)
			return
		}
		trouble := ""
		if took.err == nil || !failing {
			made = time.Now()
		} else if time.Since(made) > deltaLimit {
			trouble = "live updates have stopped, because the parameter servers do not deliver their changes: " + took.err.Error()
		}
		failing = took.err != nil
		r.t.mu.Lock()
		r.deltaTrouble = trouble
		r.t.mu.Unlock()
		works = append(works[max(0, len(works)-deltaSeen+1):], took.work)
		wait := max(deltaLeast, deltaShare*slices.Min(works)/time.Duration(runtime.GOMAXPROCS(0)), r.spec.Serve.Every-time.Since(began))
		if took.err != nil && !errors.Is(took.err, tidemill.ErrConflict) {
			wait = max(wait, deltaRest)
		}
		r.waitBetweenDeltas(ctx, wait, float64(counted-events)/began.Sub(last).Seconds())
		events, last = counted, began
	}
}

// waitBetweenDeltas waits between two deltas. rate is the job's number of events per second before the last one. The pause
// ends early if that rate falls to a quarter: a backlog has then ended, and deltas are cheap again.
func (r *jobRunner) waitBetweenDeltas(ctx context.Context, wait time.Duration, rate float64) {
	least := min(wait, r.spec.Serve.Every)
	retry.Sleep(ctx, least)
	for wait -= least; wait > 0; wait -= deltaRest {
		before := r.activity.count()
		if !retry.Sleep(ctx, min(wait, deltaRest)) || float64(r.activity.count()-before) < rate*deltaRest.Seconds()/4 {
			return
		}
	}
}

// liveUpdateGapNotices returns a notice if the job's live updates do not reach its replicas. The trainer's mu must not be held.
func (r *jobRunner) liveUpdateGapNotices() []jobs.Notice {
	r.t.mu.Lock()
	what := r.deltaTrouble
	r.t.mu.Unlock()
	if judge, ok := r.t.cfg.Deltas.(interface{ Gap(model string) string }); ok && what == "" {
		what = judge.Gap(r.spec.Model)
	}
	if what == "" {
		return nil
	}
	return []jobs.Notice{{Kind: jobs.NoticeGap, What: what}}
}

// deltaResult is the outcome of one delta.
type deltaResult struct {
	work time.Duration // time spent on the delta, excluding the wait for its cut
	err  error
}

// fetchAndForwardDelta fetches the changes from all servers and forwards them, in a new goroutine.
func (r *jobRunner) fetchAndForwardDelta(ctx context.Context, e core.Effect) {
	a := r.core.Assignment()
	r.t.mu.Lock()
	members := r.asg.Members
	r.t.mu.Unlock()
	go func() {
		d, began, err := r.fetchDelta(ctx, &a, members, &e)
		over := core.Event{Kind: core.DeltaTaken, Number: e.Number}
		if err != nil {
			over.Kind = core.DeltaMissed
			r.log.Debug("skipped a delta", "cut", e.Cut, "err", err)
		}
		r.postEvent(ctx.Done(), over)
		if err == nil {
			r.t.cfg.Deltas.Delta(ctx, r.spec.Model, d)
		}
		select {
		case r.deltas <- deltaResult{time.Since(began), err}:
		case <-ctx.Done():
		case <-r.done:
		}
	}()
}

// maxDeltaPartBytes returns the size from which a server's part of a delta is not worth fetching, because the receiver
// would discard the whole. It allows for servers that have a quarter more than their share. 0 means no limit.
func (r *jobRunner) maxDeltaPartBytes(servers int) int64 {
	judge, ok := r.t.cfg.Deltas.(interface{ MaxDeltaBytes(model string) int64 })
	if !ok {
		return 0
	}
	limit := judge.MaxDeltaBytes(r.spec.Model)
	return min(limit, limit*5/4/int64(servers))
}

// fetchDelta fetches each server's changes and joins them into one delta. It also returns the time at which the last
// server captured its state.
func (r *jobRunner) fetchDelta(ctx context.Context, a *tidemill.Assignment, members map[string]tidemill.Member, e *core.Effect) (*delta.Delta, time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, deltaLimit)
	defer cancel()
	parts, captured := make([]*delta.Delta, len(e.PS)), make(chan time.Time, len(e.PS))
	began := time.Now()
	g, gctx := errgroup.WithContext(ctx)
	for i, id := range e.PS {
		g.Go(func() error {
			ps, err := r.t.cfg.PS(gctx, members[id])
			if err != nil {
				return err
			}
			parts[i], err = ps.Changes(gctx, &wire.ChangesRequest{
				Job: r.job, Generation: a.Generation, Routes: a.Routes(), Number: e.Number, Base: e.Base, Since: e.Since, Round: e.Round, Cut: e.Cut,
				MaxBytes: r.maxDeltaPartBytes(len(e.PS)),
			}, func() {
				captured <- time.Now()
				if len(captured) == len(e.PS) {
					r.postEvent(gctx.Done(), core.Event{Kind: core.DeltaFrozen, Number: e.Number})
				}
			})
			return err
		})
	}
	err := g.Wait()
	for range len(captured) {
		began = <-captured
	}
	if errors.Is(err, tidemill.ErrInvalid) {
		err = errors.Join(errNoDeltas, err)
	}
	if err != nil {
		return nil, began, err
	}
	d, err := delta.Join(parts)
	if err != nil {
		return nil, began, err
	}
	if !slices.Equal(d.Cut, e.Cut) {
		return nil, began, tidemill.ErrConflict
	}
	d.Job, d.Lineage, d.From, d.Cut = r.job, a.Lineage, e.FromOffsets, e.Offsets
	if a.Spec.Label.MaxClasses > 0 {
		d.Classes = len(a.Spec.Label.Classes)
	}
	d.Watermark = r.watermark(a, d.Newest, d.Cut)
	d.Newest = nil
	return d, began, nil
}
