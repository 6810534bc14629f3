package trainer

import (
	"fmt"
	"time"

	"github.com/tidemill/tidemill/trainer/core"
)

const (
	stallEvery = 5 * time.Second  // between two looks at what a job waits for
	stallAfter = 10 * time.Second // from when a wait is reported
)

// stall notices that a job keeps waiting for the same thing. It belongs to the goroutine that leads the job.
type stall struct {
	wait  core.Wait
	since time.Time
}

// look takes what the job waits for now. It returns that with its duration, or "" unless it has lasted for stallAfter.
func (s *stall) look(w core.Wait, now time.Time) string {
	if w != s.wait {
		s.wait, s.since = w, now
	}
	lasted := now.Sub(s.since).Round(time.Second)
	if w.What == "" || lasted < stallAfter {
		return ""
	}
	return fmt.Sprintf("%s (for %v)", w.What, lasted)
}

// stalled has the job's status say what the job keeps waiting for, and logs when that begins and ends. "" is for nothing.
func (r *run) stalled(what string) {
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
