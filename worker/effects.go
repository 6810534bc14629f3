package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/worker/core"
)

// This file carries out the effects of a loop's core. Requests to parameter servers run in goroutines of their own where the loop
// has other work meanwhile; all else runs in the loop's goroutine.

// calls holds the effects that are not finished.
type calls struct {
	todo    []core.Effect   // not yet looked at
	unsent  []core.Effect   // requests, oldest first
	running int             // requests whose answers have not been taken from answers
	answers chan core.Event // has room for a push and a pull of each ps
}

// wait waits for the running requests, whose context has ended.
func (c *calls) wait() {
	for ; c.running > 0; c.running-- {
		<-c.answers
	}
}

// pop removes the first of some effects and returns it.
func pop(es *[]core.Effect) core.Effect {
	e := (*es)[0]
	*es = slices.Delete(*es, 0, 1)
	return e
}

// feed steps the core. The effects are left to drive.
func (o *loop) feed(ev *core.Event) {
	effects := o.core.Step(ev)
	if f := o.w.cfg.Record; f != nil {
		f(fmt.Sprintf("%s/%d/%d/%d/%d", o.job, o.partition, o.generation, o.epoch, o.routes), o.core.Config(), ev, effects)
	}
	o.calls.todo = append(o.calls.todo, effects...)
}

// drive carries out effects until the core has nothing to do. If the core ends, drive returns only when ctx does.
func (o *loop) drive(ctx context.Context) error {
	c := &o.calls
	for ctx.Err() == nil {
		var err error
		switch {
		case len(c.todo) > 0:
			err = o.do(ctx, pop(&c.todo))
		case len(c.unsent) > 0:
			err = o.dispatch(ctx)
		case c.running > 0:
			o.await()
		default:
			return nil
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// do carries out an effect, or queues it if it is a request.
func (o *loop) do(ctx context.Context, e core.Effect) error {
	switch e.Kind {
	case core.SendFence, core.SendPull, core.SendPush:
		o.calls.unsent = append(o.calls.unsent, e)
	case core.Joined:
		if !o.joined {
			o.upTo = e.Next
		}
		o.joined = true
		o.report(true)
	case core.Compute:
		t := time.Now()
		err := o.compute(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if _, only := engine.GPUs(o.m.Spec); errors.Is(err, engine.ErrDevice) && (!only || !errors.Is(err, engine.ErrRoom)) {
			return o.last(ctx, &wire.Report{}) // the trainer gives the partition to a worker whose device works
		}
		o.computed, o.trained = time.Since(t), o.batch.kept()
		o.takeGrants() // so that the next pull can go out with this push
		o.feed(&core.Event{Kind: core.Computed, Err: err})
	case core.Acked:
		o.acked(e)
	case core.Torn:
		o.torn = true
		return o.last(ctx, nil)
	case core.Fault:
		return o.fault(ctx, e.Err)
	case core.Over:
		o.w.cfg.Logger.Debug("partition taken over", "job", o.job, "partition", o.partition, "err", e.Err)
		return o.last(ctx, &wire.Report{})
	}
	return nil
}

// worthOverlap is the number of rows from which preparing the next batch during a push pays for a goroutine, if the parameter server
// is in this process.
const worthOverlap = 64

// dispatch sends the oldest unsent request. Before the first pull of a batch it prepares the batch.
func (o *loop) dispatch(ctx context.Context) error {
	c := &o.calls
	if e := &c.unsent[0]; e.Kind == core.SendPull {
		if e.Batch.Number != o.batch.cur.Number {
			if e.Batch.Range.First == o.core.Next() {
				o.started = time.Now()
			}
			if err := o.batch.begin(ctx, e.Batch); err != nil {
				return o.fault(ctx, fmt.Errorf("partition %d, offsets %v: %w", o.partition, e.Batch.Range, err))
			}
		}
		if !o.remote && c.running > 0 { // there is no round trip to hide, and the pull then needs no goroutine
			o.await()
			return nil
		}
	}
	e := pop(&c.unsent)
	alone := c.running == 0 && len(c.unsent) == 0
	if e.Kind == core.SendPush {
		// A push to another process leaves the loop free to pull a batch that is granted meanwhile.
		alone = !o.remote && (alone || e.Batch.Range.Next-e.Batch.Range.First < worthOverlap)
	}
	if alone {
		ev := o.call(ctx, &e)
		o.feed(&ev)
		return nil
	}
	c.running++
	go func(e core.Effect) { c.answers <- o.call(ctx, &e) }(e)
	return nil
}

// await waits for an answer or a grant, and passes it to the core.
func (o *loop) await() {
	var granted <-chan struct{}
	if o.joined {
		granted = o.grants.wake
	}
	select {
	case ev := <-o.calls.answers:
		o.calls.running--
		o.feed(&ev)
	case <-granted:
		o.takeGrants()
	}
}

// call makes a request and returns the answer. Any goroutine may call it.
func (o *loop) call(ctx context.Context, e *core.Effect) core.Event {
	ev := core.Event{Kind: core.Pushed, PS: e.PS}
	switch e.Kind {
	case core.SendFence:
		ev.Kind = core.Fenced
	case core.SendPull:
		ev.Kind = core.Pulled
	}
	switch {
	case e.Again && !retry.Sleep(ctx, retryFirst):
		ev.Err = ctx.Err()
	case !o.w.cfg.Alive():
		ev.Err = fmt.Errorf("the session lease is lost: %w", tidemill.ErrFenced)
	case e.Kind == core.SendFence:
		ev.Held, ev.Err = o.ps[e.PS].Fence(ctx, &wire.FenceRequest{Job: o.job, Generation: o.generation, Partition: o.partition, Epoch: o.epoch, Routes: o.routes})
	case e.Kind == core.SendPull:
		ev.Err = o.batch.pull(ctx, e.PS)
	default:
		ev.Err = o.batch.push(ctx, e.PS)
	}
	if errors.Is(ev.Err, tidemill.ErrFull) { // the request is repeated, and no other message names this cause
		o.w.cfg.Logger.Warn("will try again", "what", "call a parameter server", "job", o.job, "err", ev.Err)
	}
	return ev
}

// compute computes the current batch in one of the worker's slots.
func (o *loop) compute(ctx context.Context) error {
	slots := o.w.slots
	if o.batch.onGPU {
		slots = o.w.gpus
	}
	select {
	case slots <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-slots }()
	o.batch.slots = slots
	return o.batch.compute(ctx)
}

// acked notes that every ps has a batch. It reports to the trainer in time for further grants.
func (o *loop) acked(e core.Effect) {
	now := time.Now()
	if f := o.w.cfg.Events.Batch; f != nil {
		f(o.job, o.partition, o.trained, now.Sub(o.started), o.computed)
	}
	o.started = now
	o.unreported++
	staleness := o.core.Config().Staleness // above 0, at most staleness+1 batches are granted
	if e.Next-o.reported >= wire.Window(int(o.step))/4 || staleness > 0 && o.unreported >= staleness/2 {
		_, _ = o.offer() // a failing reader is noticed by run
		o.report(false)
	}
}

// manyPartitions is the number of partitions from which each keeps only one set of input buffers.
const manyPartitions = 64

// crowded reports whether the worker has so many partitions of the job that their buffers matter.
func (o *loop) crowded() bool { return o.partitions >= max(manyPartitions, 4*cap(o.w.slots)) }
