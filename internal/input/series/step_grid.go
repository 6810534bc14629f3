package series

import (
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// Grid assigns times to steps. Without an anchor, a time belongs to the step that contains it. With an anchor, the steps have
// nominal times, which lie whole steps from the anchor, and a time belongs to the nearest of them.
type Grid struct {
	step     tidemill.Span
	anchor   int64 // a local time
	anchored bool
}

// GridOf returns the grid of a job's series. It has no anchor if series.anchor is empty or invalid.
func GridOf(s *tidemill.SeriesSpec) Grid {
	anchor, ok := ParseAnchor(s.Anchor)
	if !ok {
		anchor = 0
	}
	return Grid{s.Step, anchor, ok && SpanMillis(s.Step) > 0}
}

// ParseAnchor returns the local time that a value of series.anchor names, and whether the value is valid.
func ParseAnchor(text string) (local int64, ok bool) {
	t, zoned, err := tidemill.ParseClock(text)
	return t.UnixMilli(), err == nil && !zoned
}

// FormatAnchor writes a local time as a value of series.anchor.
func FormatAnchor(local int64) string {
	if local%DayMillis == 0 {
		return time.UnixMilli(local).UTC().Format(time.DateOnly)
	}
	return time.UnixMilli(local).UTC().Format("2006-01-02T15:04:05")
}

// Anchored reports whether the grid has an anchor.
func (g Grid) Anchored() bool { return g.anchored }

// Snap returns the nominal time that is nearest to a local time. Without an anchor it returns the time itself.
func (g Grid) Snap(local int64) int64 {
	const most = 1 << 52 // no step lies further from 1970, and the sums below cannot overflow
	if !g.anchored || local > most || local < -most {
		return local
	}
	n := g.stepsAfterAnchor(local)
	before, after := AddTimeSteps(g.step, g.anchor, n), AddTimeSteps(g.step, g.anchor, n+1)
	if local-before <= after-local {
		return before
	}
	return after
}

// stepsAfterAnchor returns the number of whole steps from the anchor to a local time.
func (g Grid) stepsAfterAnchor(local int64) int64 {
	n := StepNumberAt(g.step, local) - StepNumberAt(g.step, g.anchor)
	if AddTimeSteps(g.step, g.anchor, n) > local {
		n--
	}
	return n
}

// Start returns the beginning of the step that contains a local time. Steps begin at the anchor, or else in 1970.
func (g Grid) Start(local int64) int64 {
	return AddTimeSteps(g.step, g.anchor, g.stepsAfterAnchor(local))
}

// StepAt returns the number of the step to which a local time belongs.
func (g Grid) StepAt(local int64) int64 { return StepNumberAt(g.step, g.Snap(local)) }

// NominalLocal returns the nominal local time of a row with the given Unix time.
func (g Grid) NominalLocal(clock *zone.Converter, ms int64) int64 {
	local := ToLocalMillis(clock, ms)
	if nominal := g.Snap(local); nominal != local { // the clocks may change between the row and its nominal time
		return g.Snap(ToLocalMillis(clock, ms+nominal-local))
	}
	return local
}

// NominalInstant is like NominalLocal, but returns a Unix time.
func (g Grid) NominalInstant(clock *zone.Converter, ms int64) int64 {
	local, nominal := ToLocalMillis(clock, ms), g.NominalLocal(clock, ms)
	moved := ms + g.Snap(local) - local
	if ToLocalMillis(clock, moved) == nominal {
		return moved
	}
	return FloorDiv(clock.ToInstant(nominal*1000), 1000)
}
