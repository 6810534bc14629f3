package spec

import (
	"time"

	"github.com/tidemill/tidemill"
)

// checkEventTime checks the keys that select rows by event time. The time column is required only if withTopic is set,
// because a submit may still infer it.
func (c *checker) checkEventTime(withTopic bool) {
	s := c.s
	needsTime := func(path, value string) {
		if value != "" && withTopic && s.Time.Column == "" {
			c.addProblem(path, "name the column in time.column", "%s needs a column with the rows' event time", path)
		}
	}
	needsTime("stream.from_event_time", s.Stream.FromEventTime)
	needsTime("dedup.column", s.Dedup.Column)
	if len(s.Updates.ID) == 0 && s.Updates.Where != "" {
		c.addProblem("updates.where", "add id: to updates", "updates.where needs the columns that identify a row")
	}
	if from := s.Stream.FromEventTime; from != "" {
		if _, err := time.Parse(time.RFC3339, from); err != nil {
			c.addProblem("stream.from_event_time", "write a time with its zone, such as 2026-01-31T00:00:00Z", "%q is not an RFC 3339 time", from)
		}
	}
	if s.Dedup.Column == "" && s.Dedup.Within != 0 {
		c.addProblem("dedup.within", "add column: to dedup", "dedup.within needs the column that identifies a row")
	}
	if h := s.Gate.History; h != "" && h != tidemill.HistoryHold && h != tidemill.HistoryServe {
		c.addProblem("gate.history", suggestValidName(h, []string{tidemill.HistoryHold, tidemill.HistoryServe}), "unknown value %q", h)
	}
}
