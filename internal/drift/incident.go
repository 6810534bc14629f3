package drift

import (
	"math"
	"slices"
)

// After an alarm a series learns the column anew, and so gets used to the change. That is right for a lasting change and for a season.
// An incident must raise the alarm each time, so the series from before it is kept, and restored when the column has recovered.

const (
	quietEvidence  = 30 // a block with less evidence than this shows no sign of a change
	nearDeviations = 4  // a block resembles a reference only if no share is further from it
	recoveryBlocks = 3  // so many blocks in a row must resemble it
	// A state that has more than one block for every seasonRatio normal ones is a season, unless it is a fault.
	seasonRatio    = 4
	mostReferences = 2
)

// monitor watches one column through incidents.
type monitor struct {
	series
	quiet      series       // a copy of series after its last quiet block
	references []*reference // oldest first
	postponed  bool         // an alarm has waited for one more block
}

// reference is a column's series from before an alarm. It learns nothing.
type reference struct {
	series
	share   int     // the share that raised the alarm,
	moved   float64 // and how far it had moved
	fault   bool    // the change cannot be a season
	debt    int     // the number of normal blocks that must come before the change counts as an incident
	similar int     // blocks in a row that resembled the reference
	ended   bool    // the column has been normal since the alarm, but too briefly for an incident
	recurs  bool    // after that, the last block showed the same change again
}

func newMonitor(block, learn int, usual float64) *monitor {
	return &monitor{series: series{block: block, learn: learn, usual: usual, caution: 1}}
}

// add is series.add. It also restores a reference once the column has returned to it.
func (m *monitor) add(v value) *change {
	for i, r := range m.references {
		if r.recovered(v) {
			m.series, m.references = r.series, slices.Delete(m.references, i, len(m.references))
			m.keepQuiet()
			return nil
		}
	}
	learning := m.shares == nil
	c := m.series.add(v)
	if learning && m.shares != nil || c != nil && c.evidence < quietEvidence {
		m.keepQuiet()
	}
	return c
}

// keepQuiet copies the series, which is between two blocks.
func (m *monitor) keepQuiet() {
	m.postponed = false
	shares := append(m.quiet.shares[:0], m.shares...)
	m.quiet = m.series
	m.quiet.shares, m.quiet.waiting = shares, nil
}

// alarm starts to learn the column anew after a change. It returns false if the change is a season, or may be a return to normal.
func (m *monitor) alarm(c *change) bool {
	if len(m.references) > 0 && !m.postponed { // the block in which a column recovers does not look normal yet
		m.postponed = true
		return false
	}
	defer m.again()
	r := &reference{series: m.quiet, share: c.share}
	r.moved = math.Abs(scale(c.now, m.block) - r.shares[c.share].mean)
	// A column with few values, such as a flag for the night, may leave its range or stay constant in a season.
	r.fault = c.share == missing || len(r.edges) > tenths/2 && (c.share == outside || c.share == repeated)
	if slices.ContainsFunc(m.references, func(old *reference) bool { return old.similar > 0 || old.recurs && !r.fault }) {
		return false
	}
	m.quiet = series{}
	m.references = append(m.references[max(0, len(m.references)+1-mostReferences):], r)
	return true
}

// recovered takes a row, and reports whether the reference should be restored now.
func (r *reference) recovered(v value) bool {
	if r.tally(v); r.rows < r.block {
		return false
	}
	defer r.clear()
	changed := math.Abs(r.scaled(r.share)-r.shares[r.share].mean) >= r.moved/2
	similar := !changed
	for k := range r.shares {
		h := &r.shares[k]
		similar = similar && math.Abs(r.scaled(k)-h.mean) < nearDeviations*r.unit(h)
	}
	if r.recurs = r.ended && changed; !similar {
		r.similar, r.debt = 0, r.debt+seasonRatio
		return false
	}
	r.similar, r.debt = r.similar+1, r.debt-1
	r.ended = r.ended || r.similar >= recoveryBlocks
	return r.similar >= recoveryBlocks && (r.fault || r.debt <= 0)
}
