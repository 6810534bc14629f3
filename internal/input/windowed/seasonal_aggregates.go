package windowed

import (
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
)

// A seasonal window holds the rows that lie a whole number of periods before the current row, in local time. Its tiles
// are periods, and a row's position within its period is part of its key. A row never reads its own tile.

// isSeasonal reports whether the group's windows have a period.
func (g *aggregateGroup) isSeasonal() bool { return g.skipped > 0 }

// seasonalLagPeriods returns the number of periods between a row and the newest row in its seasonal window m.
func seasonalLagPeriods(s *tidemill.Spec, m *tidemill.MemorySpec) int64 {
	if !DependsOnLabel(s, m) || s.Label.Delay.Time == 0 {
		return 1
	}
	return int64((s.Label.Delay.Time + s.Time.MaxOutOfOrder + m.Period - 1) / m.Period)
}

// mixSeasonPhaseIntoKeys mixes each row's position within its period into its key.
func (r *groupInput) mixSeasonPhaseIntoKeys(g *aggregateGroup, times []int64) {
	for i, ms := range times {
		local := series.ToLocalMillis(r.zone, ms)
		r.keys[i] = tidemill.Mix(r.keys[i] + uint64(local-floorDiv(local, g.tile)*g.tile)) //nolint:gosec // a remainder is not negative
	}
}

// seasonalWindow checks a window with a period.
func (c *checker) seasonalWindow(path string, m *tidemill.MemorySpec) {
	at := path + ".period"
	switch measures := m.Measures(); {
	case m.Period < time.Second || m.Period%time.Millisecond != 0:
		c.addProblem(at, "write a duration such as 1d or 7d", "a period of %v is invalid", m.Period)
	case m.Rows != 0 || m.Tile != 0:
		c.addProblem(at, "leave out rows and tile", "a window with a period holds the rows of exact times")
	case len(measures) == 1 && (m.Since != "" || historyType(c.s, m, measures[0], c.schema) != nil):
		c.addProblem(at, "use count, distinct, or sum, mean, min, max, first, last or lag of numbers", "column %q cannot have a period", m.Name)
	case m.Within < m.Period || m.Within%m.Period != 0 || m.Within/m.Period > maxTiles:
		c.addProblem(path+".within", "write 1 to 100 periods, such as "+Span(4*m.Period), "a window of %s does not fit a period of %s", Span(m.Within), Span(m.Period))
	case int64(m.Within/m.Period) < seasonalLagPeriods(c.s, m):
		c.addProblem(at, "write within: "+Span(time.Duration(seasonalLagPeriods(c.s, m))*m.Period),
			"the label of %s earlier has not arrived, because label.delay is %s", Span(m.Within), c.s.Label.Delay)
	}
}
