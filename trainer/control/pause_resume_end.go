package control

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// Pause stops training and keeps the job's state. Here and in the other methods, the argument by is the name of the
// user who gave the command.
func (svc *Service) Pause(ctx context.Context, job, by string) (jobs.Status, error) {
	return svc.commandJobAndAwaitState(ctx, job, wire.JobOrder{Pause: "paused by " + by}, tidemill.JobPaused)
}

// Resume continues a paused job, or restarts a failed job from its last snapshot. The bad rows so far no longer count
// against the budget. budget is a new bad-row budget, such as 1000 or 1%; "" keeps the current one.
func (svc *Service) Resume(ctx context.Context, job, budget string) (jobs.Status, error) {
	var o wire.ResumeJob
	if budget != "" {
		var err error
		if o.MaxBadRows, err = tidemill.ParseBadBudget(budget); err != nil {
			return jobs.Status{}, err
		}
	}
	return svc.commandJobAndAwaitState(ctx, job, wire.JobOrder{Resume: &o}, tidemill.JobRunning)
}

// End finishes a job after a last snapshot, or cancels it without one.
func (svc *Service) End(ctx context.Context, job, by string, cancel bool) (jobs.Status, error) {
	if cancel {
		return svc.commandJobAndAwaitState(ctx, job, wire.JobOrder{End: &wire.EndJob{Cancel: true, Reason: "cancelled by " + by}}, tidemill.JobCancelled)
	}
	return svc.commandJobAndAwaitState(ctx, job, wire.JobOrder{End: &wire.EndJob{}}, tidemill.JobFinished)
}

// commandJobAndAwaitState sends an order to a running job and waits until the job's record shows the state want.
func (svc *Service) commandJobAndAwaitState(ctx context.Context, job string, o wire.JobOrder, want string) (jobs.Status, error) {
	if err := svc.awaitUpgrade(ctx); err != nil {
		return jobs.Status{}, err
	}
	a, err := svc.readJobRecord(ctx, job)
	if errors.Is(err, tidemill.ErrNotFound) {
		if st, done, err := svc.setPipeState(ctx, job, want, o.Reason()); done {
			return st, err
		}
	}
	if err != nil {
		return jobs.Status{}, err
	}
	if a.State == tidemill.JobFailed && o.Resume != nil {
		return svc.resumeFailedJob(ctx, job, o.Resume.MaxBadRows)
	}
	if tidemill.JobOver(a.State) {
		return jobs.Status{}, tidemill.Invalid("job %q is %s", "the job has ended, so nothing runs that this command could change", job, a.State)
	}
	// A resumed job may pause again before its record is polled, so wait for the resume counter instead of the state.
	resumes := o.Resume != nil && (a.State == tidemill.JobPaused || !o.Resume.MaxBadRows.IsZero())
	if err := svc.cfg.Leader.Tell(ctx, job, o); err != nil {
		return jobs.Status{}, err
	}
	state := a.State
	err = svc.waitUntil(ctx, func() (bool, error) {
		now, err := svc.readJobRecord(ctx, job)
		if err != nil {
			return false, err
		}
		state = now.State
		return tidemill.JobOver(state) || resumes && now.Pardon.Resumed > a.Pardon.Resumed || !resumes && state == want, nil
	})
	if err != nil && ctx.Err() != nil {
		return jobs.Status{}, fmt.Errorf("job %q is still %s: %w", job, state, tidemill.ErrUnavailable)
	}
	if err != nil {
		return jobs.Status{}, err
	}
	return svc.Status(ctx, job)
}
