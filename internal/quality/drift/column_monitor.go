package drift

import (
	"math"
	"slices"
)

// After an alarm, a column's statistics (its series) are learned anew, so the changed values become the norm. That is
// right for a lasting change and for a seasonal one. But a temporary incident must raise an alarm each time it happens.
// So the statistics from before the alarm are kept as a reference, and are restored when the column has recovered.

const (
	quietEvidence  = 30 // a block of rows with less evidence of drift than this counts as unchanged
	nearDeviations = 4  // a block resembles the state before an alarm if all its fractions are within this many deviations
	recoveryBlocks = 3  // minimum number of consecutive blocks that must resemble the state before an alarm to restore it
	// A change counts as seasonal if it lasts longer than 1/seasonRatio of the normal period, measured in blocks. A
	// change that is classified as a fault never counts as seasonal.
	seasonRatio    = 4
	mostReferences = 2
)

// A columnMonitor watches one column for drift. It keeps copies of the column's statistics from before each alarm, so that it
// can return to them after an incident.
type columnMonitor struct {
	columnBlockStats
	quiet      columnBlockStats // copy of the column's statistics after the last block that showed no sign of a change
	references []*preAlarmStats // states from before earlier alarms, oldest first
	recovery   int              // number of consecutive normal blocks after which a reference can be restored
	postponed  bool             // true if an alarm has been postponed by one block
}

// A preAlarmStats is a frozen copy of a column's statistics from before an alarm.
type preAlarmStats struct {
	columnBlockStats
	share   int     // index of the tracked fraction of rows that raised the alarm
	moved   float64 // distance of the fraction that raised the alarm from its mean, at that time
	fault   bool    // true if this kind of change cannot be seasonal
	debt    int     // number of normal blocks that must pass before the change counts as an incident rather than as seasonal
	similar int     // number of consecutive blocks that have resembled the reference
	ended   bool    // true if the column has returned to normal since the alarm, but too briefly for the change to count as an incident
	recurs  bool    // true if the change had ended, and the last block showed it again
}

// newColumnMonitor returns a monitor for a topic with the given number of partitions. Partitions are read in turn, and a change
// may affect only one of them. A column then counts as recovered only after learnParts input blocks of normal rows.
func newColumnMonitor(block, learn, partitions int, priorVariance float64) *columnMonitor {
	m := &columnMonitor{columnBlockStats: columnBlockStats{block: block, learn: learn, priorVariance: priorVariance, caution: 1}, recovery: recoveryBlocks}
	if partitions > 1 {
		m.recovery = learnParts * columnRows / block
	}
	return m
}

// add adds a row's value to the column's statistics, and returns the result of columnBlockStats.add. If the column again
// resembles its state before an alarm, add restores that state instead and returns nil.
func (m *columnMonitor) add(v columnValue) *rowFractionChange {
	for i, r := range m.references {
		if r.addAndCheckRecovery(v, m.recovery) {
			m.columnBlockStats, m.references = r.columnBlockStats, slices.Delete(m.references, i, len(m.references))
			m.savePreAlarmStats()
			return nil
		}
	}
	learning := m.shares == nil
	c := m.columnBlockStats.add(v)
	if learning && m.shares != nil || c != nil && c.evidence < quietEvidence {
		m.savePreAlarmStats()
	}
	return c
}

// savePreAlarmStats saves the column's statistics in m.quiet, as the last state without a sign of drift. It must be called
// between two blocks.
func (m *columnMonitor) savePreAlarmStats() {
	m.postponed = false
	shares := append(m.quiet.shares[:0], m.shares...)
	m.quiet = m.columnBlockStats
	m.quiet.shares, m.quiet.waiting = shares, nil
}

// relearnAndDecideAlarm starts to relearn the column after a change, and reports whether to raise an alarm. It returns false if the
// change is seasonal or may be a return to normal.
func (m *columnMonitor) relearnAndDecideAlarm(c *rowFractionChange) bool {
	// Postpone the alarm by one block, because the block in which a column recovers does not look normal yet.
	if len(m.references) > 0 && !m.postponed {
		m.postponed = true
		return false
	}
	defer m.resetAfterAlarm()
	r := &preAlarmStats{columnBlockStats: m.quiet, share: c.share}
	r.moved = math.Abs(stabilizeVariance(c.now, m.block) - r.shares[c.share].mean)
	// A column with few values, such as a night-time flag, may leave its range or stay constant as part of a seasonal
	// pattern.
	r.fault = c.share == missing || len(r.edges) > binEdges/2 && (c.share == outside || c.share == repeated)
	if slices.ContainsFunc(m.references, func(old *preAlarmStats) bool { return old.similar > 0 || old.recurs && !r.fault }) {
		return false
	}
	m.quiet = columnBlockStats{}
	m.references = append(m.references[max(0, len(m.references)+1-mostReferences):], r)
	return true
}

// addAndCheckRecovery adds a row, and reports whether the column has returned to its state before the alarm, so that r should be
// restored. The return must have lasted for the given number of blocks.
func (r *preAlarmStats) addAndCheckRecovery(v columnValue, blocks int) bool {
	r.countRow(v)
	if r.rows < r.block {
		return false
	}
	defer r.clear()
	changed := math.Abs(r.varianceStabilizedFraction(r.share)-r.shares[r.share].mean) >= r.moved/2
	similar := !changed
	for k := range r.shares {
		h := &r.shares[k]
		similar = similar && math.Abs(r.varianceStabilizedFraction(k)-h.mean) < nearDeviations*r.typicalFractionDeviation(h)
	}
	r.recurs = r.ended && changed
	if !similar {
		r.similar, r.debt = 0, r.debt+seasonRatio
		return false
	}
	r.similar, r.debt = r.similar+1, r.debt-1
	r.ended = r.ended || r.similar >= recoveryBlocks
	return r.similar >= blocks && (r.fault || r.debt <= 0)
}
