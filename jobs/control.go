package jobs

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/wire"
)

// Pause stops training; the state stays. by is who says so, as in the other methods.
func (svc *Service) Pause(ctx context.Context, job, by string) (Status, error) {
	return svc.control(ctx, job, wire.JobOrder{Pause: "paused by " + by}, tidemill.JobPaused)
}

// Resume goes on after a pause, or after a failure from the last snapshot. Rows put aside so far are accepted; budget, such as 1000 or 1%, is a new one, "" leaves it.
func (svc *Service) Resume(ctx context.Context, job, budget string) (Status, error) {
	var o wire.ResumeJob
	if budget != "" {
		var err error
		if o.MaxBadRows, err = tidemill.ParseBadBudget(budget); err != nil {
			return Status{}, err
		}
	}
	return svc.control(ctx, job, wire.JobOrder{Resume: &o}, tidemill.JobRunning)
}

// End finishes a job after a last snapshot, or cancels it without one.
func (svc *Service) End(ctx context.Context, job, by string, cancel bool) (Status, error) {
	if cancel {
		return svc.control(ctx, job, wire.JobOrder{End: &wire.EndJob{Cancel: true, Reason: "cancelled by " + by}}, tidemill.JobCancelled)
	}
	return svc.control(ctx, job, wire.JobOrder{End: &wire.EndJob{}}, tidemill.JobFinished)
}

// control tells a running job something, and waits until its record says that it is in a state.
func (svc *Service) control(ctx context.Context, job string, o wire.JobOrder, want string) (Status, error) {
	a, err := svc.record(ctx, job)
	if errors.Is(err, tidemill.ErrNotFound) {
		if st, done, err := svc.controlPipe(ctx, job, want, o.Reason()); done {
			return st, err
		}
	}
	if err != nil {
		return Status{}, err
	}
	if a.State == tidemill.JobFailed && o.Resume != nil {
		return svc.resumeFailed(ctx, job, o.Resume.MaxBadRows)
	}
	if tidemill.JobOver(a.State) {
		return Status{}, tidemill.Invalid("job %q is %s", "nothing runs that could be changed", job, a.State)
	}
	// A job that is resumed may be paused again by the time that somebody looks.
	resumes := o.Resume != nil && (a.State == tidemill.JobPaused || !o.Resume.MaxBadRows.IsZero())
	if err := svc.cfg.Leader.Tell(ctx, job, o); err != nil {
		return Status{}, err
	}
	state := a.State
	err = svc.until(ctx, func() (bool, error) {
		now, err := svc.record(ctx, job)
		if err != nil {
			return false, err
		}
		state = now.State
		return tidemill.JobOver(state) || resumes && now.Pardon.Resumed > a.Pardon.Resumed || !resumes && state == want, nil
	})
	if err != nil && ctx.Err() != nil {
		return Status{}, fmt.Errorf("job %q is still %s: %w", job, state, tidemill.ErrUnavailable)
	}
	if err != nil {
		return Status{}, err
	}
	return svc.Status(ctx, job)
}
