package drift

import (
	"math"

	"github.com/tidemill/tidemill/internal/text/numtext"
)

// DistributionChange compares a column's values before a drift alarm with its values in the block of rows that raised the
// alarm.
type DistributionChange struct {
	Column string   // name of the column; "" if the distribution is that of the loss
	Bins   []string // names of the bins: ranges of numbers, frequent values, or "(missing)"
	// Reference and Recent are the shares of rows in each bin. Each list sums to 1.
	Reference, Recent []float64
	RecentRows        int
}

// distribution returns a column's distribution before the change c and in the block that showed it. It must be called
// before the alarm resets the monitor.
func (m *columnMonitor) distribution(column string, c *rowFractionChange) *DistributionChange {
	reference := m.quiet.shares // Use the copy from before the change, because the current moving averages have already moved towards it.
	if len(reference) != len(c.counts) {
		reference = m.shares
	}
	shares := func(k int) (was, now float64) {
		// undo the transformation that the function scale applied
		root := math.Sin(min(math.Pi/2, max(0, reference[k].mean/(2*math.Sqrt(float64(m.block))))))
		return root * root, c.counts[k] / float64(m.block)
	}
	const negligible = 0.0005
	d, total := &DistributionChange{Column: column, RecentRows: m.block}, 0.0
	add := func(name string, was, now float64) {
		if was+now > negligible {
			d.Bins, d.Reference, d.Recent, total = append(d.Bins, name), append(d.Reference, was), append(d.Recent, now), total+was
		}
	}
	addShare := func(name string, k int) { was, now := shares(k); add(name, was, now) }
	switch firstWord := bins + 2*len(m.edges) + 1; {
	case m.trends || len(m.edges) == 0:
		was, now := shares(missing)
		add("(present)", 1-was, 1-now)
	case m.texts && !m.ids:
		for k, name := range m.names {
			addShare(name, firstWord+k)
		}
		addShare("(other)", firstWord+len(m.names))
		addShare("(new)", firstWord+len(m.names)+1)
	default:
		unit := ""
		if m.texts {
			unit = " characters"
		}
		for k, edge := range m.edges { // each bin edge has two fractions: the values below it, and the values equal to it
			wasBelow, nowBelow := shares(bins + 2*k)
			wasEqual, nowEqual := shares(bins + 2*k + 1)
			name := numtext.Rounded(edge, 3)
			switch {
			case wasBelow+nowBelow <= negligible:
			case k == 0:
				name = "≤ " + name
			default:
				name = numtext.Rounded(m.edges[k-1], 3) + " to " + name
			}
			add(name+unit, wasBelow+wasEqual, nowBelow+nowEqual)
		}
		addShare("> "+numtext.Rounded(m.edges[len(m.edges)-1], 3)+unit, firstWord-1)
	}
	addShare("(missing)", missing)
	for k := range d.Reference {
		d.Reference[k] /= max(total, negligible)
	}
	return d
}
