package incident

import (
	"time"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file groups anomalous rows into incidents. A row joins an open incident that has the same key (Row.KeyID) or the same cause
// (Row.CauseID). Only detectors of format 2 need this grouping. From format 3 on, the detector assigns each row to its
// incident.

const (
	// An incident ends after quietTime without a row. Without event times, it ends after quietRows other rows.
	quietTime = time.Hour
	quietRows = 16
	// vagueTime applies to a row that is part of a burst, but lacks the value that would best identify the burst, such as the address
	// (Row.Vague). If no open incident has its key or cause, the row joins any burst incident whose last row is within vagueTime.
	vagueTime = time.Minute
)

// findByCause returns the index of the incident that a row continues, or -1.
func (l *Log) findByCause(r *Row) int {
	found := -1
	for at := len(l.Entries) - 1; at >= 0; at-- {
		e := &l.Entries[at]
		sameKey, sameCause := r.KeyID != 0 && r.KeyID == e.KeyID, r.CauseID == e.CauseID
		switch {
		case (sameKey || sameCause) && e.isOpen(r, quietTime):
			return at
		case found < 0 && r.Vague && e.Burst && e.isOpen(r, vagueTime):
			found = at
		}
	}
	return found
}

// isOpen reports whether a row is close enough to the incident's last row to continue it.
func (e *Entry) isOpen(r *Row, within time.Duration) bool {
	if r.Time.IsZero() || e.End.IsZero() {
		return r.Number-e.LastRow <= quietRows
	}
	return r.Time.Sub(e.End).Abs() <= within
}

func (e *Entry) addByCause(r *Row) {
	e.Rows++
	if r.BurstRows > 0 && !e.Burst { // include the burst's first rows, which came before it was detected
		e.Burst, e.Rows = true, max(e.Rows, r.BurstRows)
		if began := r.Time.Add(-r.BurstAge); began.Before(e.Start) {
			e.Start = began
		}
	}
	if r.BurstRows > 0 && r.Alert && !r.Vague {
		e.CauseID, e.Cause = r.CauseID, r.Cause
	}
	if r.KeyID != e.KeyID && r.KeyID != 0 {
		e.KeyID = 0
	}
	if e.KeyID == 0 {
		e.Key = e.Cause
	}
	if !r.Alert {
		return
	}
	e.Alerts++
	e.Surprise -= kernel.Log(max(r.Tail, 1e-300))
	if r.Tail < e.Tail && (!r.Vague || e.Why == "") {
		e.Tail, e.Why = r.Tail, r.Why
	}
}
