package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/jobs"
)

// pollInterval is the time between two checks of a condition.
const pollInterval = 10 * time.Millisecond

// nodeWaiter implements the waits that both kinds of node share. Each wait fails as soon as the node ends.
type nodeWaiter struct {
	done   <-chan struct{} // closed when the node has ended
	exit   func() error    // returns the node's error; valid once done is closed
	status func(ctx context.Context, job string) (jobs.Status, error)
}

// Await waits until a job's status satisfies the condition, and returns that status. It keeps waiting while no trainer
// leads. It returns an error if the job fails, is cancelled or is paused first.
func (w *nodeWaiter) Await(ctx context.Context, job string, holds func(jobs.Status) bool) (jobs.Status, error) {
	var st jobs.Status
	err := w.poll(ctx, "job "+job+" reached the awaited state", func() (bool, error) {
		now, err := w.status(ctx, job)
		if errors.Is(err, tidemill.ErrNotReady) || errors.Is(err, tidemill.ErrUnavailable) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		st = now
		if holds(st) {
			return true, nil
		}
		switch st.State {
		case tidemill.JobFailed, tidemill.JobCancelled, tidemill.JobPaused:
			return false, fmt.Errorf("job %s is %s: %s: %w", job, st.State, st.Reason, tidemill.ErrUnavailable)
		}
		return false, nil
	})
	return st, err
}

// AwaitRows is like Await, and waits until a job has trained at least the given number of rows. It returns an error if
// the job finishes with fewer.
func (w *nodeWaiter) AwaitRows(ctx context.Context, job string, rows int64) (jobs.Status, error) {
	st, err := w.Await(ctx, job, func(st jobs.Status) bool { return st.Examples >= rows || st.State == tidemill.JobFinished })
	if st.Examples < rows {
		return st, fmt.Errorf("job %s has trained %d of %d rows: %w", job, st.Examples, rows, cmp.Or(err, tidemill.ErrUnavailable))
	}
	return st, err
}

// poll calls check until it returns true or an error. The argument event completes the message "... before event".
func (w *nodeWaiter) poll(ctx context.Context, event string, check func() (bool, error)) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		if ok, err := check(); ok || err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-w.done:
			return w.earlyExitError(event)
		case <-ctx.Done():
			return fmt.Errorf("the wait for the node ended before %s: %w", event, ctx.Err())
		}
	}
}

// earlyExitError returns the error for a node that ended before the given event.
func (w *nodeWaiter) earlyExitError(event string) error {
	return fmt.Errorf("the node ended before %s: %w", event, cmp.Or(w.exit(), tidemill.ErrUnavailable))
}
