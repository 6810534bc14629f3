package zone

import (
	"slices"
	"sync"
	"sync/atomic"
)

// furtherZones lists the time zones that [Offsets.Zone] tries after those in the list [known]. Their daylight saving rules or UTC
// offsets differ from those of every zone in that list.
var furtherZones = []string{
	"America/Halifax", "America/St_Johns", "America/Anchorage", "America/Santiago", "America/Mexico_City", "America/Havana",
	"Atlantic/Azores", "Africa/Cairo", "Asia/Jerusalem", "Asia/Beirut", "Australia/Adelaide",
}

// Offsets collects the UTC offsets of parsed timestamps, so that their time zone can be inferred. It keeps one timestamp for
// each day and offset, and at most maxOffsetDays in all. It is safe for concurrent use. The zero value is empty.
type Offsets struct {
	// lastAdded holds the day and offset of the last call of Add. If the next call has the same day and offset, it skips the lock.
	lastAdded atomic.Pointer[dayAndOffset]

	mu sync.Mutex
	// unixTimeByDayAndOffset holds one time, in seconds, for each day and offset that has occurred.
	unixTimeByDayAndOffset map[dayAndOffset]int64
}

type dayAndOffset struct{ unixDay, utcOffsetSeconds int64 }

// maxOffsetDays is the maximum number of (day, offset) pairs that an Offsets keeps. It bounds the memory use.
const maxOffsetDays = 100_000

// Add records a Unix time and its offset, both in seconds.
func (o *Offsets) Add(seconds, offset int64) {
	key := dayAndOffset{seconds / 86_400, offset}
	if last := o.lastAdded.Load(); last != nil && *last == key {
		return
	}
	o.lastAdded.Store(new(key))
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.unixTimeByDayAndOffset == nil {
		o.unixTimeByDayAndOffset = map[dayAndOffset]int64{}
	}
	if len(o.unixTimeByDayAndOffset) < maxOffsetDays {
		o.unixTimeByDayAndOffset[key] = seconds
	}
}

// Zone returns a time zone that has the recorded offset at each recorded time. The name is "" if all offsets are equal, or
// if no known zone fits. isLocal reports whether any offset is not 0.
func (o *Offsets) Zone() (name string, isLocal bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	offsets := map[int64]bool{}
	for key := range o.unixTimeByDayAndOffset {
		offsets[key.utcOffsetSeconds] = true
		isLocal = isLocal || key.utcOffsetSeconds != 0
	}
	for _, name := range slices.Concat(known, furtherZones) {
		if c, err := New(name); err == nil && len(offsets) > 1 && o.fits(c) {
			return name, true
		}
	}
	return "", isLocal
}

func (o *Offsets) fits(c *Converter) bool {
	for key, seconds := range o.unixTimeByDayAndOffset {
		if c.offsetAt(seconds) != key.utcOffsetSeconds {
			return false
		}
	}
	return true
}
