package trainer

import (
	"fmt"
	"time"

	"github.com/tidemill/tidemill/trainer/core"
)

const (
	stallEvery = 5 * time.Second  // interval between checks for a stalled job
	stallAfter = 10 * time.Second // duration after which a wait is reported as a stall
)

// stallDetector detects that a job keeps waiting for the same thing. It belongs to the goroutine that leads the job.
type stallDetector struct {
	wait  core.Wait
	since time.Time
}

// update records the job's current wait. If that has lasted for stallAfter, it returns a description with the duration,
// and otherwise "".
func (s *stallDetector) update(w core.Wait, now time.Time) string {
	if w != s.wait {
		s.wait, s.since = w, now
	}
	lasted := now.Sub(s.since).Round(time.Second)
	if w.What == "" || lasted < stallAfter {
		return ""
	}
	return fmt.Sprintf("%s (for %v)", w.What, lasted)
}

// reportStall stores the description of a stall in the job's status, and logs when a stall begins and ends. "" means that
// the job is not stalled.
func (r *jobRunner) reportStall(what string) {
	r.t.mu.Lock()
	was := r.overdue
	r.overdue = what
	r.t.mu.Unlock()
	switch {
	case was == "" && what != "":
		r.log.Warn("the job waits", "for", what)
	case was != "" && what == "":
		r.log.Info("the job no longer waits")
	}
}
