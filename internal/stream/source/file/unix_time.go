package file

import (
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/text/numtext"
)

// UnixTimeToMicros converts a Unix time of whole+fraction units to microseconds. If unit is 0, the magnitude selects seconds,
// milliseconds, microseconds or nanoseconds. The time must then be 0 or lie between 1973 and 2286, because other
// numbers could be a count of days or a date such as 20260131.
func UnixTimeToMicros(whole int64, fraction float64, unit time.Duration) (int64, error) {
	if unit == 0 {
		switch {
		case whole >= 1e8 && whole < 1e10, whole == 0 && fraction == 0:
			unit = time.Second
		case whole >= 1e11 && whole < 1e13:
			unit = time.Millisecond
		case whole >= 1e14 && whole < 1e16:
			unit = time.Microsecond
		case whole >= 1e17:
			unit = time.Nanosecond
		default:
			return 0, fmt.Errorf("%d is not a Unix time between 1973 and 2286 in s, ms, us or ns; for a Kafka record, give the column a unit", whole)
		}
	}
	if unit < time.Microsecond {
		return time.Unix(0, whole).UnixMicro(), nil
	}
	per := unit.Microseconds()
	if whole > math.MaxInt64/per || whole < math.MinInt64/per {
		return 0, fmt.Errorf("%d units of %v is out of the range of times", whole, unit)
	}
	return whole*per + int64(math.Round(fraction*float64(per))), nil
}

// FloatUnixTimeToMicros is UnixTimeToMicros for a floating-point number.
func FloatUnixTimeToMicros(x float64, unit time.Duration) (int64, error) {
	if !(math.Abs(x) < 9e18) {
		return 0, fmt.Errorf("%s is out of the range of times", numtext.Exact(x))
	}
	whole, fraction := math.Modf(x)
	return UnixTimeToMicros(int64(whole), fraction, unit)
}

// isPlainNumber reports whether b is a decimal number without any formatting.
func isPlainNumber(b []byte) bool {
	_, err := strconv.ParseFloat(unsafeString(b), 64)
	return err == nil && hasOnlyNumberChars(b)
}

// parseUnixTime parses a number as a Unix time, converts it to the given Arrow time unit, and stores it in c. It returns a
// description of the problem, or "" on success.
func parseUnixTime(b []byte, unit time.Duration, to arrow.TimeUnit, c *cell) string {
	var micros int64
	whole, err := strconv.ParseInt(unsafeString(b), 10, 64)
	if err == nil {
		micros, err = UnixTimeToMicros(whole, 0, unit)
	} else {
		x, _ := strconv.ParseFloat(unsafeString(b), 64) // an overflow gives an infinity, which FloatUnixTimeToMicros refuses
		micros, err = FloatUnixTimeToMicros(x, unit)
	}
	if err != nil {
		return err.Error()
	}
	t, err := arrow.TimestampFromTime(time.UnixMicro(micros), to)
	if err != nil {
		return fmt.Sprintf("time %s does not fit", quoteTruncated(b))
	}
	c.i = int64(t)
	return ""
}
