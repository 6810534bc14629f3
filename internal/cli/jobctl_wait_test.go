package cli_test

import (
	"testing"

	"github.com/tidemill/tidemill/internal/cli/jobctl"
	"github.com/tidemill/tidemill/jobs"
)

func TestMet(t *testing.T) {
	for _, c := range []struct {
		u         jobctl.WaitCondition
		st        jobs.Status
		ok, never bool
	}{
		{jobctl.WaitCondition{State: "finished"}, jobs.Status{State: "running"}, false, false},
		{jobctl.WaitCondition{State: "finished"}, jobs.Status{State: "finished"}, true, false},
		{jobctl.WaitCondition{State: "finished"}, jobs.Status{State: "failed"}, false, true},
		{jobctl.WaitCondition{Examples: 5}, jobs.Status{State: "running", Examples: 5}, true, false},
		{jobctl.WaitCondition{Examples: 5}, jobs.Status{State: "finished", Examples: 4}, false, true},
		{jobctl.WaitCondition{Champion: 2}, jobs.Status{State: "finished", Champion: 1}, false, false},
		{jobctl.WaitCondition{Champion: 2}, jobs.Status{State: "cancelled", Champion: 1}, false, true},
	} {
		if ok, never := c.u.Met(c.st); ok != c.ok || never != c.never {
			t.Errorf("%+v in %s: %v, %v, want %v, %v", c.u, c.st.State, ok, never, c.ok, c.never)
		}
	}
}
