// Package zone converts between instants and local wall-clock times. Instants are Unix
// microseconds; a wall-clock time is represented by the instant that has the same digits in UTC.
//
// It embeds the time zone database, so results do not depend on the host's.
package zone

import (
	"fmt"
	"strings"
	"time"
	_ "time/tzdata" // for images without a system

	"github.com/tidemill/tidemill"
)

const second = 1_000_000

// Clock shows the time of one zone. It belongs to one goroutine; a nil one is that of UTC.
type Clock struct {
	place    *time.Location
	from, to int64 // seconds between which the offset holds
	offset   int64 // in seconds
}

// New returns the clock of a zone such as Europe/Berlin; "" is UTC.
func New(name string) (*Clock, error) {
	if name == "" {
		return nil, nil
	}
	place, err := time.LoadLocation(name)
	if err != nil || name == "Local" || strings.HasPrefix(name, ".") {
		return nil, tidemill.Invalid("there is no time zone %q", "write one such as Europe/Berlin, America/New_York or UTC", name)
	}
	return &Clock{place: place}, nil
}

// Again returns a clock of the same zone for another goroutine.
func (c *Clock) Again() *Clock {
	if c == nil {
		return nil
	}
	return &Clock{place: c.place}
}

// at returns the offset from UTC at a moment in seconds.
func (c *Clock) at(seconds int64) int64 {
	if seconds >= c.from && seconds < c.to {
		return c.offset
	}
	t := time.Unix(seconds, 0).In(c.place)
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

// Shows returns what the clock shows at a moment.
func (c *Clock) Shows(micros int64) int64 {
	if c == nil {
		return micros
	}
	return micros + second*c.at(floor(micros))
}

// Moment returns when the clock shows something. In autumn an hour comes twice, of which the second counts; in spring one is missing, and its
// minutes are those after it. So do DuckDB and ICU.
func (c *Clock) Moment(shown int64) int64 {
	if c == nil {
		return shown
	}
	s := floor(shown)
	if now := c.offset; c.to-c.from > 4*86_400 && s-now >= c.from+86_400 && s-now < c.to-86_400 { // far from a change
		return shown - second*now
	}
	before, after := c.at(s-86_400), c.at(s+86_400)
	if before == after || c.at(s-after) != after {
		return shown - second*before
	}
	return shown - second*after
}

func floor(micros int64) int64 {
	s := micros / second
	if micros%second < 0 {
		s--
	}
	return s
}

// known are zones of many people, those of larger ones first where clocks agree.
var known = []string{
	"Europe/London", "Europe/Berlin", "Europe/Helsinki", "Europe/Istanbul", "Asia/Dubai", "Asia/Kolkata", "Asia/Shanghai", "Asia/Tokyo", "Asia/Jakarta", "Australia/Sydney",
	"America/New_York", "America/Chicago", "America/Denver", "America/Los_Angeles", "America/Sao_Paulo", "Pacific/Auckland",
}

// Near returns the name of a zone whose clocks are ahead of UTC by so much at a time.
func Near(ahead time.Duration, now time.Time) string {
	for _, name := range known {
		if c, err := New(name); err == nil && c.at(now.Unix()) == int64(ahead/time.Second) {
			return name
		}
	}
	if ahead%time.Hour == 0 {
		return fmt.Sprintf("Etc/GMT%+d", -ahead/time.Hour) // where the sign is turned
	}
	return "Continent/City"
}
