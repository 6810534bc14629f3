package tidemill

import (
	"strings"
	"time"
)

// # The watermark
//
// A version's watermark is the newest event time that it was trained on, minus time.max_out_of_order.
//
//   - A time that is more than a minute after its row's append time is ignored.
//   - A newest time is taken back if the next two rows or batches are over 10 minutes older, beyond time.max_out_of_order.
//   - An idle partition does not hold the watermark back. Where partitions are not merged, the slowest one that still has untrained rows
//     sets it.

// ParseTime parses a time in RFC 3339 format or in the variants that databases write: a space instead of the T, no
// seconds, an offset in whole hours, or no offset, which means UTC. A date alone means its midnight.
func ParseTime(text string) (time.Time, error) {
	t, _, err := ParseClock(text)
	return t, err
}

// ParseClock is like ParseTime, and also reports whether the text has a UTC offset. If it has none, t is the wall-clock
// time of an unknown zone, expressed as UTC.
func ParseClock(text string) (t time.Time, zoned bool, err error) {
	if t, err = time.Parse(time.RFC3339Nano, text); err == nil {
		return t, true, nil
	}
	if len(text) < len("2006-1-2") || text[4] != '-' { // no layout can match, and each failure would allocate an error
		return time.Time{}, false, err
	}
	text = strings.Replace(text, " ", "T", 1)
	for _, layout := range []string{"2006-01-02T15:04:05Z07:00", "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05Z07", "2006-01-02T15:04Z07:00", "2006-01-02T15:04Z07", "2006-01-02Z"} {
		if t, err := time.Parse(layout, text); err == nil {
			return t, true, nil
		}
	}
	for _, layout := range []string{"2006-1-2T15:04:05", "2006-1-2T15:04", "2006-1-2"} {
		if t, err := time.Parse(layout, text); err == nil {
			return t, false, nil
		}
	}
	return time.Time{}, false, err
}
