package jobctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/judge"
)

// WaitCondition is the state of a job that Wait waits for. Zero fields are ignored.
type WaitCondition struct {
	State    string
	Examples int64
	Champion int64
	Timeout  time.Duration
}

// States lists the valid values of WaitCondition.State.
var States = []string{
	tidemill.JobSubmitted, tidemill.JobValidating, tidemill.JobRunning, tidemill.JobPaused,
	tidemill.JobFinished, tidemill.JobFailed, tidemill.JobCancelled,
}

// Validate checks the condition. If no field is set, it sets State to finished.
func (u *WaitCondition) Validate() error {
	if u.State != "" && !slices.Contains(States, u.State) {
		remedy := "use " + strings.Join(States, ", ")
		if near := tidemill.Nearest(u.State, States); near != "" {
			remedy = fmt.Sprintf("did you mean %q?", near)
		}
		return tidemill.Invalid("unknown state %q", remedy, u.State)
	}
	if u.Examples < 0 || u.Champion < 0 || u.Timeout < 0 {
		return tidemill.Invalid("--examples, --champion and --timeout must not be negative", "leave them out")
	}
	if u.State == "" && u.Examples == 0 && u.Champion == 0 {
		u.State = tidemill.JobFinished
	}
	return nil
}

// Met reports whether the status st meets the condition. Its second result is true if the job can no longer meet it. A
// finished job meets no condition until its last version is judged.
func (u *WaitCondition) Met(st jobs.Status) (ok, never bool) {
	trained := (u.State == "" || st.State == u.State) && st.Examples >= u.Examples
	ok = trained && st.Champion >= u.Champion
	if st.State == tidemill.JobFinished { // a finished job's champion may still change, but not its state or example count
		return ok && (!st.Judging || st.Trouble != ""), !trained
	}
	return ok, tidemill.JobOver(st.State) && !ok
}

// championMayStillArrive reports whether a model whose job has ended may still get a champion with the given version number or a
// higher one. That is possible if a version is under test, or another job competes to serve the model. It also reports
// true if the answer cannot be determined.
func championMayStillArrive(ctx context.Context, c *connect.Cluster, model string, champion int64) bool {
	versions, err := c.Versions(ctx, model, false)
	if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
		return true
	}
	if slices.ContainsFunc(versions, func(v judge.VersionStatus) bool {
		return v.Number >= champion && (v.Serves || v.Waits != "" || v.Outside() && v.Decision == tidemill.Held)
	}) {
		return true
	}
	all, err := connect.CallJobService(ctx, c, model, c.History.Rivals)
	if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
		return true
	}
	return slices.ContainsFunc(all, func(c wire.Contender) bool { return c.Kind == wire.ContenderRival })
}

// Wait follows a job until it meets the condition u, and returns its status. It calls progress with each status until then.
// It fails if the job pauses, can no longer meet u, or u.Timeout passes.
func Wait(ctx context.Context, c *connect.Cluster, name string, u WaitCondition, progress func(jobs.Status)) (jobs.Status, error) {
	wctx := ctx
	if u.Timeout > 0 {
		// Use a timer rather than a deadline. A deadline is sent to the server, which could end the call slightly early,
		// and its error would be reported instead of the timeout.
		var cancel context.CancelFunc
		wctx, cancel = context.WithCancel(ctx)
		defer cancel()
		defer time.AfterFunc(u.Timeout, cancel).Stop()
	}

	var st jobs.Status
	err := c.Follow(wctx, name, func(now jobs.Status) (bool, error) {
		st = now
		ok, never := u.Met(st)
		switch {
		case ok:
			return true, nil
		case st.State == tidemill.JobFinished && !st.Judging && !never:
			if never = !championMayStillArrive(wctx, c, st.Model, u.Champion); never {
				// The gate may have made a decision since st was read.
				now, err := connect.CallJobService(wctx, c, name, c.Jobs.Get)
				if err != nil {
					return false, err
				}
				st = now
				if ok, _ := u.Met(st); ok {
					return true, nil
				}
			}
		}
		switch {
		case st.State == tidemill.JobPaused && u.State != tidemill.JobPaused:
			return false, fmt.Errorf("job %q is paused after %d examples, and continues only when it is resumed: %s", name, st.Examples, cmp.Or(st.Reason, "no reason was recorded"))
		case never:
			why := ""
			if st.Reason != "" {
				why = ": " + st.Reason
			}
			return false, fmt.Errorf("job %q is %s after %d examples, champion %s, so the condition can no longer be met%s", name, st.State, st.Examples, display.Version(st.Champion), why)
		}
		progress(st)
		return false, nil
	})
	switch {
	case err == nil:
	case ctx.Err() != nil:
		err = ctx.Err()
	case wctx.Err() != nil && st.State == "":
		err = fmt.Errorf("the status of job %q was not available within %s: %w", name, u.Timeout, context.DeadlineExceeded)
	case wctx.Err() != nil && st.State == tidemill.JobFinished && st.Judging:
		err = fmt.Errorf("job %q is finished, and its last version is still being evaluated after %s: %w", name, u.Timeout, context.DeadlineExceeded)
	case wctx.Err() != nil:
		err = fmt.Errorf("job %q is %s after %s, with %d examples, champion %s: %w", name, st.State, u.Timeout, st.Examples, display.Version(st.Champion), context.DeadlineExceeded)
	}
	return st, err
}
