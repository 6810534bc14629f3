package zone

import (
	"strconv"
	"time"

	"github.com/tidemill/tidemill"
)

// ParseText is like tidemill.ParseClock. If readsDigits is true, it also accepts the local times of ParseDigits.
func ParseText(text string, readsDigits bool) (t time.Time, zoned bool, err error) {
	if t, zoned, err = tidemill.ParseClock(text); err == nil || !readsDigits {
		return t, zoned, err
	}
	n, _ := strconv.ParseInt(text, 10, 64)
	if millis, ok := ParseDigits(n); ok {
		return time.UnixMilli(millis).UTC(), false, nil
	}
	return t, false, err
}

// ParseDigits reads a number such as 20260301, 202603011230 or 20260301123000 as a wall-clock time, in milliseconds. The year must lie
// between 1900 and 2199, or be 9999, which tables write for "no end". Ten digits are refused, because Unix times have as many.
func ParseDigits(n int64) (millis int64, ok bool) {
	switch {
	case n >= 1900e4 && n < 1e8:
		n *= 1e6
	case n >= 1900e8 && n < 2200e8:
		n *= 100
	case n < 1900e10 || n >= 1e14:
		return 0, false
	}
	year, month, day := int(n/1e10), time.Month(n/1e8%100), int(n/1e6%100)
	hour, minute, second := int(n/1e4%100), int(n/100%100), int(n%100)
	if (year >= 2200 && n/1e6 != 9999_12_31) || month < 1 || month > 12 || hour > 23 || minute > 59 || second > 59 {
		return 0, false
	}
	t := time.Date(year, month, day, hour, minute, second, 0, time.UTC)
	return t.UnixMilli(), t.Day() == day
}
