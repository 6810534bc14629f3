package spec

import (
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/edition"
)

// checkEventTime checks the keys that select rows by event time. The time column is required only if withTopic is set,
// because a submit may still infer it.
func (c *checker) checkEventTime(withTopic bool) {
	s := c.s
	needs := func(path, value string, column bool) {
		switch {
		case value == "":
		case !edition.EventTimeKeys.In(s.Rules):
			c.requireEdition(path, edition.EventTimeKeys)
		case column && withTopic && s.Time.Column == "":
			c.addProblem(path, "name the column in time.column", "%s needs a column with the rows' event time", path)
		}
	}
	needs("stream.from_event_time", s.Stream.FromEventTime, true)
	needs("dedup.column", s.Dedup.Column, true)
	needs("gate.history", s.Gate.History, false)
	switch u := s.Updates; {
	case len(u.ID) == 0 && u.Where != "":
		c.addProblem("updates.where", "add id: to updates", "updates.where needs the columns that identify a row")
	case len(u.ID) > 0 && !edition.UpdatedRows.In(s.Rules):
		c.requireEdition("updates.id", edition.UpdatedRows)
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
