package zone

import (
	"time"

	"github.com/apache/arrow-go/v18/arrow"
)

// A Column converts times to the way in which one column of a topic holds them: as local times, or as instants. The
// zero value converts nothing. It is not safe for concurrent use.
type Column struct {
	Clock *Converter // the zone of times that are written without an offset; nil means UTC
	Local bool       // whether the column holds local times
}

// Again returns a copy for use by another goroutine.
func (c Column) Again() Column { return Column{c.Clock.Again(), c.Local} }

// ToStoredTime returns the value that the column holds for a time in the given unit. The argument instant is set if the time
// was written with an offset from UTC; otherwise t is a local time, read as if in UTC.
func (c Column) ToStoredTime(t int64, unit arrow.TimeUnit, instant bool) int64 {
	if c.Clock == nil || c.Local != instant {
		return t
	}
	perSecond := int64(time.Second / unit.Multiplier())
	seconds := t / perSecond
	if t%perSecond < 0 {
		seconds--
	}
	if instant {
		return t + perSecond*c.Clock.offsetAt(seconds)
	}
	return t + perSecond*(c.Clock.ToInstant(seconds*1e6)/1e6-seconds)
}
