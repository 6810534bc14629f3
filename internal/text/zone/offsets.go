package zone

import (
	"slices"
	"sync"
	"sync/atomic"
)

// furtherZones lists zones whose clocks change unlike those of any zone in known.
var furtherZones = []string{
	"America/Halifax", "America/St_Johns", "America/Anchorage", "America/Santiago", "America/Mexico_City", "America/Havana",
	"Atlantic/Azores", "Africa/Cairo", "Asia/Jerusalem", "Asia/Beirut", "Australia/Adelaide",
}

// Offsets collects the offsets from UTC with which times were written. It is safe for concurrent use. The zero value is empty.
type Offsets struct {
	last atomic.Pointer[dayAndOffset] // the key that was added last

	mu sync.Mutex
	// seen holds the Unix seconds of one time for each day and offset.
	seen map[dayAndOffset]int64
}

type dayAndOffset struct{ day, offset int64 }

// maxOffsetDays bounds the memory of an Offsets.
const maxOffsetDays = 100_000

// Add records a Unix time and its offset, both in seconds.
func (o *Offsets) Add(seconds, offset int64) {
	key := dayAndOffset{seconds / 86_400, offset}
	if last := o.last.Load(); last != nil && *last == key {
		return
	}
	o.last.Store(new(key))
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.seen == nil {
		o.seen = map[dayAndOffset]int64{}
	}
	if len(o.seen) < maxOffsetDays {
		o.seen[key] = seconds
	}
}

// Zone returns a zone whose clocks change as the offsets do. It is "" if they never change, or no known zone fits. isLocal reports
// whether any offset differs from that of UTC.
func (o *Offsets) Zone() (name string, isLocal bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	offsets := map[int64]bool{}
	for key := range o.seen {
		offsets[key.offset] = true
		isLocal = isLocal || key.offset != 0
	}
	for _, name := range slices.Concat(known, furtherZones) {
		if c, err := New(name); err == nil && len(offsets) > 1 && o.fits(c) {
			return name, true
		}
	}
	return "", isLocal
}

func (o *Offsets) fits(c *Converter) bool {
	for key, seconds := range o.seen {
		if c.offsetAt(seconds) != key.offset {
			return false
		}
	}
	return true
}
