package timetext

import (
	"strings"
	"time"

	"github.com/tidemill/tidemill"
)

// Format returns t in RFC 3339, in the local time zone. It includes the milliseconds unless they are zero.
func Format(t time.Time) string {
	if t.Nanosecond() < int(time.Millisecond) {
		return t.Local().Format(time.RFC3339)
	}
	return t.Local().Format("2006-01-02T15:04:05.000Z07:00")
}

// Parse reads a time in RFC 3339. A space may replace the T, and the seconds may be omitted. A time without an offset is
// refused, because it could be local time or UTC. Errors wrap tidemill.ErrInvalid.
func Parse(text string) (time.Time, error) {
	t, zoned, err := tidemill.ParseClock(strings.TrimSpace(text))
	if err != nil {
		return time.Time{}, tidemill.Invalid("%q is not a valid time", "write it as 2026-12-24T06:00:00Z", text)
	}
	if !zoned {
		local := time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), time.Local)
		return time.Time{}, tidemill.Invalid("%q has no time zone", "write "+Format(local)+" for local time, or "+t.Format(time.RFC3339Nano)+" for UTC", text)
	}
	return t, nil
}
