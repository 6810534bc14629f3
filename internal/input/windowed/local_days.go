package windowed

import "github.com/tidemill/tidemill"

// A window of whole days over dates or local times follows the wall clock, so that it holds the same days when the clocks change. Its
// tiles, or the rows of an exact window, are therefore in local time. A history keeps instants, and moves the start of its window.

// countsLocalDays reports whether m is such a window.
func (p *Plan) countsLocalDays(m *tidemill.MemorySpec) bool {
	return m.Within > 0 && m.Within%day == 0 && m.Period == 0 && p.time.DayZone() != nil
}

// hasLocalTiles reports whether the group numbers its tiles by the wall clock of the job's zone.
func (g *aggregateGroup) hasLocalTiles() bool {
	return g.series || g.isSeasonal() || (g.local && g.history == nil)
}
