package core

import "github.com/tidemill/tidemill"

// This file is the part of Core that pauses a job with too many bad rows.

// committedRowCounts holds the number of bad rows and of all rows read, according to the last committed snapshot. If an operator
// accepts the bad rows before that snapshot is known, the field accept records this.
type committedRowCounts struct {
	bad, read int64
	known     bool
	accept    bool
	// marks holds the counts of earlier snapshots, oldest first. An unbounded job's budget applies to the rows after
	// the first mark.
	marks []badRowCounts
}

// badRowCounts holds one snapshot's counts of bad rows and of rows read.
type badRowCounts struct{ bad, read int64 }

// recentRows is the minimum number of recent rows over which an unbounded job's share of bad rows is measured.
const recentRows = 10_000

// appendRowCountSample appends the current counts to marks, and drops the marks that are no longer needed.
func appendRowCountSample(marks []badRowCounts, now badRowCounts) []badRowCounts {
	marks = append(marks, now)
	for len(marks) > 1 && now.read-marks[1].read >= recentRows {
		marks = marks[1:]
	}
	return marks
}

// recordCommittedRowCounts stores the row counts of the last committed snapshot.
func (c *Core) recordCommittedRowCounts(ev *Event) {
	accept := c.badCounts.accept
	c.badCounts = committedRowCounts{bad: ev.Bad, read: ev.Read, known: true, marks: appendRowCountSample(c.badCounts.marks, badRowCounts{ev.Bad, ev.Read})}
	if accept {
		c.exemptBadRowsFromBudget()
	}
}

// exemptBadRowsFromBudget excludes all bad rows so far from the budget, if they exceed it.
func (c *Core) exemptBadRowsFromBudget() {
	if !c.badCounts.known {
		c.badCounts.accept = true
	} else if !c.withinBadRowBudget() {
		c.assignment.Pardon.Bad, c.assignment.Pardon.Read = c.badCounts.bad, c.badCounts.read
	}
}

// withinBadRowBudget reports whether the bad rows are within the budget: the operator's if there is one, and otherwise the
// spec's. Bad rows that an operator has accepted do not count, nor do the rows read until then. In a bounded job, a
// share refers to all rows that the job will read. In an unbounded job it refers to the recent rows, so that the
// distant past neither pauses the job nor hides a new problem.
func (c *Core) withinBadRowBudget() bool {
	budget, p := c.cfg.MaxBadRows, c.assignment.Pardon
	if !p.MaxBadRows.IsZero() {
		budget = p.MaxBadRows
	}
	bad, read := c.badCounts.bad-p.Bad, c.badCounts.read-p.Read
	if budget.Fraction > 0 {
		if c.cfg.End != nil {
			read = max(read, c.cfg.Rows-p.Read)
		} else if since := c.countsAtBadRowWindowStart(); since.read > p.Read {
			bad, read = c.badCounts.bad-since.bad, c.badCounts.read-since.read
		}
	}
	return budget.Allows(bad, read)
}

// countsAtBadRowWindowStart returns the counts at the start of an unbounded job's recent rows. They are zero until the job has read
// recentRows rows.
func (c *Core) countsAtBadRowWindowStart() badRowCounts {
	if m := c.badCounts.marks; len(m) > 0 && c.badCounts.read-m[0].read >= recentRows {
		return m[0]
	}
	return badRowCounts{}
}

// pauseIfTooManyBadRows pauses the job if the snapshot just committed exceeds the budget of bad rows, and reports whether
// it did.
func (c *Core) pauseIfTooManyBadRows(ev *Event) bool {
	c.recordCommittedRowCounts(ev)
	if c.paused || c.endState != "" || c.withinBadRowBudget() {
		return false
	}
	c.paused = true
	c.assignment.State, c.assignment.Reason = tidemill.JobPaused, ev.Reason
	c.writeAssignment()
	return true
}

// resume continues a paused job. Bad rows that exceed the budget so far are accepted. A new budget, if the event has
// one, applies from here on.
func (c *Core) resume(ev *Event) {
	if !c.paused && ev.MaxBadRows.IsZero() {
		return
	}
	c.assignment.Pardon.Resumed++
	if !ev.MaxBadRows.IsZero() {
		c.assignment.Pardon.MaxBadRows = ev.MaxBadRows
	}
	if c.paused {
		c.exemptBadRowsFromBudget()
		c.paused = false
		c.assignment.State, c.assignment.Reason = tidemill.JobRunning, ""
	}
	c.writeAssignment()
}
