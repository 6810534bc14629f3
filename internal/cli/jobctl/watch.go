package jobctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/jobs"
)

// Watch follows a job until it has ended and the gate has evaluated its last version, or until ctx ends. It returns the
// last status, and calls update with every status. If the job has a new reason for not making progress, it then calls
// the function trouble. Watch returns an error if the job pauses or fails, but not when ctx ends.
func Watch(ctx context.Context, c *connect.Cluster, name string, update func(jobs.Status) error, trouble func(st jobs.Status, reason string)) (jobs.Status, error) {
	var (
		last     jobs.Status
		reported string
	)
	err := c.Follow(ctx, name, func(st jobs.Status) (bool, error) {
		if err := update(st); err != nil {
			return false, err
		}
		last = st
		switch reason := cmp.Or(st.Reason, st.Trouble); {
		case st.State == tidemill.JobPaused:
			return false, fmt.Errorf("job %s is paused: %s. Continue it with `tidemill job %s resume`", st.Job, cmp.Or(st.Reason, "no reason was recorded"), st.Job)
		case st.State == tidemill.JobFailed:
			return false, errors.New("the job failed: " + st.Reason)
		case tidemill.JobOver(st.State):
			return st.State != tidemill.JobFinished || !st.Judging || st.Trouble != "", nil
		case reason != reported:
			reported = reason
			if reason != "" {
				trouble(st, reason)
			}
		}
		return false, nil
	})
	if ctx.Err() != nil {
		return last, nil
	}
	return last, err
}
