package trainer

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/trainer/core"
)

// This file has the methods that package jobs calls on the leading trainer to handle users' commands and queries.

// Leads reports whether this trainer leads.
func (t *Trainer) Leads() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.leading
}

// Changed returns a channel that is closed at the next change of any job: a new record, a new snapshot, or the start or
// end of its run.
func (t *Trainer) Changed() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changed
}

// Busy reports whether a job is running here or its last candidates are undecided. It is also true while a new leader
// has not yet determined the job's state.
func (t *Trainer) Busy(job string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.runs[job] != nil || t.leftoverUnknown[job] || t.leading && !t.jobsLoaded
}

// Idle reports whether an ended job has no work left. It waits up to the given duration for that. However short the
// duration, it waits until a new leader has determined the job's state.
func (t *Trainer) Idle(ctx context.Context, job string, patience time.Duration) bool {
	if patience > 0 {
		waits, stop := context.WithTimeout(ctx, patience)
		t.awaitWhileLeading(waits, func() bool { return t.jobsLoaded && !t.leftoverUnknown[job] && t.runs[job] == nil })
		stop()
	}
	t.awaitWhileLeading(ctx, func() bool { return t.jobsLoaded && !t.leftoverUnknown[job] })
	return !t.Busy(job)
}

// TakeUp waits until this trainer, if it leads, has processed the given revision of a job's record, so that a following
// command finds the job. The record is stored regardless of how the wait ends.
func (t *Trainer) TakeUp(ctx context.Context, job string, revision uint64) {
	t.awaitWhileLeading(ctx, func() bool { return t.known[job] >= revision })
}

// Tell passes an operator's command to a job that this trainer runs. It returns once the command is queued, before it
// takes effect.
func (t *Trainer) Tell(ctx context.Context, job string, o wire.JobOrder) error {
	r, err := t.awaitRunnerForCommand(ctx, job)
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
		return tidemill.Invalid("the order for job %q is empty", "", job)
	}
	r.postEvent(ctx.Done(), ev)
	return nil
}

// Between calls f between two commits of a job's snapshots, so that the newest snapshot does not change during the
// call. If the job does not run here, f is called at once. After tidemill.ErrUnavailable, f may or may not have been
// called.
func (t *Trainer) Between(ctx context.Context, job string, f func(context.Context) error) error {
	r, err := t.awaitRunnerForCommand(ctx, job)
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
	select { // check for a result once more, because the run may have ended right after calling f
	case err := <-done:
		return err
	default:
		return fmt.Errorf("job %q has just ended: %w", job, tidemill.ErrUnavailable)
	}
}

// Live returns the in-memory status of a job that this trainer runs, or nil if it does not run the job. If it cannot
// run the job, unknown gives the reason.
func (t *Trainer) Live(job string) (live *wire.JobLive, unknown string) {
	t.mu.Lock()
	r, unknown := t.runs[job], t.unsupported[job]
	if r == nil {
		t.mu.Unlock()
		if waits := t.cfg.WaitsForUpgrade; waits != nil {
			if err := waits(); err != nil {
				return nil, errtext.StripErrorKinds(err.Error())
			}
		}
		return nil, unknown
	}
	live = &wire.JobLive{Notices: r.allNotices(), Lag: r.behind, Waits: cmp.Or(r.waits, r.overdue), Snapshot: r.summary, Offsets: r.offsets, OffsetsOf: r.offsetsOf}
	links, load := r.links, r.load
	live.Spent = slices.Collect(maps.Values(r.spent))
	t.mu.Unlock()
	workers := t.members.eligibleFor(t.cfg.Member.ID, requiredCapabilitiesOf(&r.spec)).workers
	live.Workers, live.Cores = len(workers), t.members.coresOf(workers)
	fillNodeCountLimits(&r.spec, live)
	live.Blocked, live.Failures = t.members.blockedConnections(links), r.failures.describePersistent(time.Now())
	live.DeadWaiting, live.DeadTrouble = r.dead.pendingRows()
	if load != nil {
		live.ShardsOf, live.Notices = load.generation, slices.Concat(live.Notices, load.notices)
		live.Shards = slices.Grow(live.Shards, len(load.shards))
		for _, s := range load.shards {
			if s.Owner != "" {
				live.Shards = append(live.Shards, s.ShardRate)
			}
		}
	}
	return live, unknown
}

// Wrote returns a job's record if this trainer wrote it at that revision. The caller must not modify the record's
// slices or maps.
func (t *Trainer) Wrote(job string, revision uint64) (a tidemill.Assignment, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.runs[job]; r != nil && r.asgRevision == revision {
		return r.asg, true
	}
	return a, false
}

// awaitRunnerForCommand returns the run of the job that an operator's command addresses. Unlike Trainer.runnerOfJob, it waits until a new leader
// has taken over the existing jobs.
func (t *Trainer) awaitRunnerForCommand(ctx context.Context, job string) (*jobRunner, error) {
	t.awaitWhileLeading(ctx, func() bool { return t.jobsLoaded && !t.leftoverUnknown[job] && !t.converting[job] })
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("trainer: the new leader has not taken over job %q yet: %w: %w", job, tidemill.ErrUnavailable, err)
	}
	return t.runnerOfJob(job)
}

// awaitWhileLeading waits until the given condition is true, this trainer does not lead, or ctx ends. The condition is evaluated
// with mu held.
func (t *Trainer) awaitWhileLeading(ctx context.Context, dealt func() bool) {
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
