package trainer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/trainer/core"
)

// This file is what package jobs, which answers people, may ask of the trainer that leads.

// Leads reports whether this trainer leads.
func (t *Trainer) Leads() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.leading
}

// Changed returns a channel that is closed with the next change of a job: its record, its snapshots, whether it runs here.
func (t *Trainer) Changed() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changed
}

// Busy reports whether a job is running here, its last candidates wait for a decision, or this trainer has
// begun to lead and does not know yet.
func (t *Trainer) Busy(job string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.runs[job] != nil || t.unclear[job] || t.leading && !t.looked
}

// Idle reports whether nothing is left to do of a job that is over. It waits up to patience until that is so; a trainer that has just begun
// to lead finds out first in any case.
func (t *Trainer) Idle(ctx context.Context, job string, patience time.Duration) bool {
	if patience > 0 {
		waits, stop := context.WithTimeout(ctx, patience)
		t.await(waits, func() bool { return t.looked && !t.unclear[job] && t.runs[job] == nil })
		stop()
	}
	t.await(ctx, func() bool { return t.looked && !t.unclear[job] })
	return !t.Busy(job)
}

// TakeUp waits until this trainer, if it leads, has seen a job's record of a revision, so that a command which follows finds the job. The
// record is stored, whatever becomes of the wait.
func (t *Trainer) TakeUp(ctx context.Context, job string, revision uint64) {
	t.await(ctx, func() bool { return t.known[job] >= revision })
}

// Tell passes an order on to a job that runs here. It returns once the job will hear it, before anything has changed.
func (t *Trainer) Tell(ctx context.Context, job string, o wire.JobOrder) error {
	r, err := t.find(ctx, job)
	if err != nil {
		return err
	}
	var ev core.Event
	switch {
	case o.Resume != nil:
		ev = core.Event{Kind: core.Resume, MaxBadRows: o.Resume.MaxBadRows}
	case o.End != nil && o.End.Cancel:
		ev = core.Event{Kind: core.Stop, Final: tidemill.JobCancelled, Reason: o.End.Reason}
	case o.End != nil:
		ev = core.Event{Kind: core.Stop, Final: tidemill.JobFinished, Reason: o.End.Reason}
	case o.Cut:
		ev = core.Event{Kind: core.Due}
	case len(o.Read) > 0:
		ev = core.Event{Kind: core.Grow, Origins: o.Read}
	case o.Pause != "":
		ev = core.Event{Kind: core.Pause, Reason: o.Pause}
	default:
		return tidemill.Invalid("an order for job %q that says nothing", "", job)
	}
	r.post(ctx.Done(), ev)
	return nil
}

// Between calls f between two commits of a job's snapshots, so that the newest one stays the newest meanwhile; of a job that does not run
// here, at once. After tidemill.ErrUnavailable f may have been called or not.
func (t *Trainer) Between(ctx context.Context, job string, f func(context.Context) error) error {
	r, err := t.find(ctx, job)
	if err != nil {
		return f(ctx)
	}
	done := make(chan error, 1)
	select {
	case r.stores <- func(context.Context) { done <- f(ctx) }:
	case <-r.done:
		return f(ctx)
	case <-ctx.Done():
		return fmt.Errorf("job %q: %w: %w", job, tidemill.ErrUnavailable, ctx.Err())
	}
	select {
	case err := <-done:
		return err
	case <-r.done:
	case <-ctx.Done():
	}
	select { // it may have been the last that was done
	case err := <-done:
		return err
	default:
		return fmt.Errorf("job %q has just ended: %w", job, tidemill.ErrUnavailable)
	}
}

// Live returns what only this trainer knows of a job that it runs; nil: it does not run it. unknown says why it leaves the job alone, if it does.
func (t *Trainer) Live(job string) (live *wire.JobLive, unknown string) {
	t.mu.Lock()
	r, unknown := t.runs[job], t.aliens[job]
	if r == nil {
		t.mu.Unlock()
		return nil, unknown
	}
	live = &wire.JobLive{Notices: r.notices, Lag: r.behind, Waits: cmp.Or(r.waits, r.overdue), Snapshot: r.summary, Offsets: r.offsets, OffsetsOf: r.offsetsOf}
	links, load := r.links, r.load
	t.mu.Unlock()
	live.Blocked = t.members.blocked(links)
	live.DeadWaiting, live.DeadTrouble = r.dead.waiting()
	if load != nil {
		live.ShardsOf, live.Notices = load.generation, slices.Concat(live.Notices, load.notices)
		for _, s := range load.shards {
			if s.Owner != "" {
				live.Shards = append(live.Shards, s.ShardRate)
			}
		}
	}
	return live, unknown
}

// Wrote returns a job's record if this trainer wrote it at that revision. The caller must not change what it points to.
func (t *Trainer) Wrote(job string, revision uint64) (a tidemill.Assignment, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.runs[job]; r != nil && r.asgRevision == revision {
		return r.asg, true
	}
	return a, false
}

// find is run for orders: one may come before a trainer that has just begun to lead has taken the jobs up.
func (t *Trainer) find(ctx context.Context, job string) (*run, error) {
	t.await(ctx, func() bool { return t.looked && !t.unclear[job] })
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("trainer: job %q has not been taken up yet: %w: %w", job, tidemill.ErrUnavailable, err)
	}
	return t.run(job)
}

// await waits until this trainer, if it leads, has dealt with something, or ctx ends. dealt is called
// with mu held.
func (t *Trainer) await(ctx context.Context, dealt func() bool) {
	for {
		t.mu.Lock()
		over := !t.leading || dealt()
		changed := t.changed
		t.mu.Unlock()
		if over {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
