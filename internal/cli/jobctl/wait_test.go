package jobctl

import (
	"testing"

	"github.com/tidemill/tidemill/jobs"
)

func TestMet(t *testing.T) {
	for _, c := range []struct {
		u         Condition
		st        jobs.Status
		ok, never bool
	}{
		{Condition{State: "finished"}, jobs.Status{State: "running"}, false, false},
		{Condition{State: "finished"}, jobs.Status{State: "finished"}, true, false},
		{Condition{State: "finished"}, jobs.Status{State: "failed"}, false, true},
		{Condition{Examples: 5}, jobs.Status{State: "running", Examples: 5}, true, false},
		{Condition{Examples: 5}, jobs.Status{State: "finished", Examples: 4}, false, true},
		{Condition{Champion: 2}, jobs.Status{State: "finished", Champion: 1}, false, false},
		{Condition{Champion: 2}, jobs.Status{State: "cancelled", Champion: 1}, false, true},
	} {
		if ok, never := c.u.met(c.st); ok != c.ok || never != c.never {
			t.Errorf("%+v in %s: %v, %v, want %v, %v", c.u, c.st.State, ok, never, c.ok, c.never)
		}
	}
}
