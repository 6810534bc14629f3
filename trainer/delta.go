package trainer

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/delta"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/trainer/core"
)

// Deltas is who checks what changes between numbered versions, and passes it on to those who serve.
type Deltas interface {
	// Followed waits until somebody wants to know what changes of a model, or ctx ends.
	Followed(ctx context.Context, model string) error
	// Delta takes what has changed. It returns once that is checked; nothing may change d any more.
	Delta(ctx context.Context, model string, d *delta.Delta)
}

const (
	// deltaLimit bounds how long parameter servers are waited for.
	deltaLimit = 5 * time.Second
	// deltaShare is how many times as long as a delta takes on all processors the next one waits at least: making and checking them, and
	// loading them in a replica, which takes as long again, is a twentieth of the processors' time. deltaLeast is for deltas of next to nothing.
	deltaShare = 2 * 20
	deltaLeast = 20 * time.Millisecond
	// deltaSeen is how many of the last deltas tell what one takes: the quickest, since the others were kept waiting for a processor.
	deltaSeen = 4
	// deltaRest is how long none is asked for after one could not be had.
	deltaRest = time.Second
)

// errNoDeltas: the job's parameters change in a way that deltas cannot tell.
var errNoDeltas = errors.New("the job's deltas would be as large as its versions")

// followDeltas asks for one delta after the other while somebody follows the model, as often as their cost and the job allow.
func (r *run) followDeltas(ctx context.Context) {
	desk := r.t.cfg.Deltas
	if desk == nil {
		return
	}
	retry.Sleep(ctx, r.spec.Serve.Every)
	works := make([]time.Duration, deltaSeen) // the cost of the last deltas; the first one may load a whole version, and delays nothing
	made, failing := time.Now(), false        // when a delta last succeeded or first failed, and whether the last one failed
	for ctx.Err() == nil && desk.Followed(ctx, r.spec.Model) == nil {
		began := time.Now()
		r.post(ctx.Done(), core.Event{Kind: core.DeltaDue})
		var took deltaTook
		select {
		case took = <-r.deltas:
		case <-ctx.Done():
			return
		}
		if errors.Is(took.err, errNoDeltas) {
			r.log.Info("only whole versions are served", "why", took.err)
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
		retry.Sleep(ctx, wait)
	}
}

// gapNotices returns a notice if the job's live updates do not reach its replicas. The trainer's mu must not be held.
func (r *run) gapNotices() []wire.Notice {
	r.t.mu.Lock()
	what := r.deltaTrouble
	r.t.mu.Unlock()
	if judge, ok := r.t.cfg.Deltas.(interface{ Gap(model string) string }); ok && what == "" {
		what = judge.Gap(r.spec.Model)
	}
	if what == "" {
		return nil
	}
	return []wire.Notice{{Kind: wire.NoticeGap, What: what}}
}

// deltaTook is how one delta went.
type deltaTook struct {
	work time.Duration // that it took, without the wait for its cut
	err  error
}

// takeDelta has all servers tell what has changed, and passes it on. It returns at once.
func (r *run) takeDelta(ctx context.Context, e core.Effect) {
	a := r.core.Assignment()
	r.t.mu.Lock()
	members := r.asg.Members
	r.t.mu.Unlock()
	go func() {
		d, began, err := r.changes(ctx, &a, members, &e)
		over := core.Event{Kind: core.DeltaTaken, Number: e.Number}
		if err != nil {
			over.Kind = core.DeltaMissed
			r.log.Debug("a delta was left out", "cut", e.Cut, "err", err)
		}
		r.post(ctx.Done(), over)
		if err == nil {
			r.t.cfg.Deltas.Delta(ctx, r.spec.Model, d)
		}
		select {
		case r.deltas <- deltaTook{time.Since(began), err}:
		case <-ctx.Done():
		case <-r.done:
		}
	}()
}

// changes joins what the servers say. It returns also when the last of them had captured its state.
func (r *run) changes(ctx context.Context, a *tidemill.Assignment, members map[string]tidemill.Member, e *core.Effect) (*delta.Delta, time.Time, error) {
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
			}, func() {
				captured <- time.Now()
				if len(captured) == len(e.PS) {
					r.post(gctx.Done(), core.Event{Kind: core.DeltaFrozen, Number: e.Number})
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
