// Package zone converts between instants and local wall-clock times. Instants are Unix
// microseconds; a wall-clock time is represented by the instant that has the same digits in UTC.
//
// It embeds the time zone database, so results do not depend on the host's.
package zone

import (
	"fmt"
	"strings"
	"time"
	_ "time/tzdata" // embeds the time zone database, for container images without an operating system

	"github.com/tidemill/tidemill"
)

const second = 1_000_000

// A Converter converts times for one zone. It is not safe for concurrent use. A nil Converter stands for UTC.
type Converter struct {
	location *time.Location
	from, to int64 // range of Unix seconds in which offset is valid
	offset   int64 // cached offset from UTC, in seconds
}

// New returns the clock of a zone such as Europe/Berlin; "" is UTC.
func New(name string) (*Converter, error) {
	if name == "" {
		return nil, nil
	}
	place, err := time.LoadLocation(name)
	if err != nil || name == "Local" || strings.HasPrefix(name, ".") {
		return nil, tidemill.Invalid("there is no time zone %q", "write one such as Europe/Berlin, America/New_York or UTC", name)
	}
	return &Converter{location: place}, nil
}

// Again returns a new Converter for the same zone, for use by another goroutine.
func (c *Converter) Again() *Converter {
	if c == nil {
		return nil
	}
	return &Converter{location: c.location}
}

// offsetAt returns the offset from UTC, in seconds, at the given Unix time.
func (c *Converter) offsetAt(seconds int64) int64 {
	if seconds >= c.from && seconds < c.to {
		return c.offset
	}
	t := time.Unix(seconds, 0).In(c.location)
	_, offset := t.Zone()
	from, to := t.ZoneBounds()
	c.from, c.to, c.offset = -1<<60, 1<<60, int64(offset)
	if !from.IsZero() {
		c.from = from.Unix()
	}
	if !to.IsZero() {
		c.to = to.Unix()
	}
	return c.offset
}

// ToWallClock converts an instant to the zone's wall-clock time.
func (c *Converter) ToWallClock(micros int64) int64 {
	if c == nil {
		return micros
	}
	return micros + second*c.offsetAt(floorToSeconds(micros))
}

// ToInstant converts a wall-clock time to an instant. A time that occurs twice in autumn resolves to its second
// occurrence. A time in the hour skipped in spring resolves to the same minute of the following hour. DuckDB and ICU do
// the same.
func (c *Converter) ToInstant(shown int64) int64 {
	if c == nil {
		return shown
	}
	s := floorToSeconds(shown)
	// fast path: the time is more than a day away from any change of offset
	if now := c.offset; c.to-c.from > 4*86_400 && s-now >= c.from+86_400 && s-now < c.to-86_400 {
		return shown - second*now
	}
	before, after := c.offsetAt(s-86_400), c.offsetAt(s+86_400)
	if before == after || c.offsetAt(s-after) != after {
		return shown - second*before
	}
	return shown - second*after
}

// HasOneOffset reports whether the offset from UTC is the same at the first and the last instant of [from, to), in milliseconds.
func (c *Converter) HasOneOffset(from, to int64) bool {
	return c == nil || c.offsetAt(floorToSeconds(1000*from)) == c.offsetAt(floorToSeconds(1000*(to-1)))
}

// MaxDayShift is the most by which the result of AddMillis differs from a plain sum, in milliseconds.
const MaxDayShift = 3_600_000

// AddMillis adds an interval to an instant, both in milliseconds. Whole days lead to the same time of day, also when the clocks
// change. So do whole days with a millisecond more or less, which stand for a strict comparison.
func (c *Converter) AddMillis(t, interval int64) int64 {
	const day, far = 86_400_000, 1 << 50
	length := max(interval, -interval)
	if c == nil || length < day-1 || (length+1)%day > 2 || max(t, -t, length) > far {
		return t + interval
	}
	days := (length + 1) / day * day * (interval / length)
	shift := c.ToInstant(c.ToWallClock(t*1000)+days*1000)/1000 - (t + days)
	return t + interval + min(max(shift, -MaxDayShift), MaxDayShift)
}

func floorToSeconds(micros int64) int64 {
	s := micros / second
	if micros%second < 0 {
		s--
	}
	return s
}

// known lists populous time zones. Among zones with the same offset, the larger one comes first.
var known = []string{
	"Europe/London", "Europe/Berlin", "Europe/Helsinki", "Europe/Istanbul", "Asia/Dubai", "Asia/Kolkata", "Asia/Shanghai", "Asia/Tokyo", "Asia/Jakarta", "Australia/Sydney",
	"America/New_York", "America/Chicago", "America/Denver", "America/Los_Angeles", "America/Sao_Paulo", "Pacific/Auckland",
}

// NameForOffset returns the name of a zone that is ahead of UTC by the given offset at the time now.
func NameForOffset(ahead time.Duration, now time.Time) string {
	for _, name := range known {
		if c, err := New(name); err == nil && c.offsetAt(now.Unix()) == int64(ahead/time.Second) {
			return name
		}
	}
	if ahead%time.Hour == 0 {
		return fmt.Sprintf("Etc/GMT%+d", -ahead/time.Hour) // the Etc/GMT zones have the opposite sign
	}
	return "Continent/City"
}
