package feature

import (
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// A TimeRule turns columns into instants. Dates, timestamps and texts without a zone, and numbers such as 20260301 are local times.
// Other numbers are Unix times. The zero value is the rule for UTC. It is safe for concurrent use.
type TimeRule struct {
	Zone     *zone.Converter // the zone of local times
	UTCDates bool            // a column of dates is in UTC, whatever Zone is
	NoDigits bool            // 20260301 is a Unix time as a number, and no time as a text
	Instants bool            // the event times are no dates or local times
}

// TimeRuleOf returns the rule of a job or pipe, whose zone must be valid.
func TimeRuleOf(t tidemill.TimeSpec, former tidemill.Former) TimeRule {
	clock, _ := zone.New(t.Zone)
	return TimeRule{Zone: clock, UTCDates: former.UTCDates, NoDigits: t.Elapsed || former.DaysAsSeconds, Instants: t.Instants}
}

// DayZone returns a new Converter for the zone on whose wall clock whole days are counted from an event's time. It returns nil if each
// day has 24 hours.
func (r TimeRule) DayZone() *zone.Converter {
	if r.UTCDates || r.Instants {
		return nil
	}
	return r.Zone.Again()
}

// IsDate reports whether a column has a type for dates.
func IsDate(f arrow.Field) bool {
	return f.Type != nil && (f.Type.ID() == arrow.DATE32 || f.Type.ID() == arrow.DATE64)
}

// IsLocal reports whether the type of column f makes its values local times.
func (r TimeRule) IsLocal(f arrow.Field) bool {
	return zone.IsLocalTimeColumn(f) || (IsDate(f) && !r.UTCDates)
}

// UnixMillis returns the values of column f in Unix milliseconds, with NoTime for a null or unparsable value. It reuses dst if that is
// large enough. The result is empty if the column's type cannot hold times.
func (r TimeRule) UnixMillis(dst []int64, f arrow.Field, values arrow.Array) []int64 {
	r.Zone = r.Zone.Again()
	grow(&dst, values.Len())
	switch columnTypeClassOf(values.DataType()) {
	case classText:
		for i := range dst {
			dst[i] = NoTime
		}
		eachText(values, func(i int, text []byte) { dst[i] = r.ofText(string(text)) })
		return dst
	case classFloat:
		numbers := make([]float64, values.Len())
		if loadNumbers(numbers, values, &dst) != nil {
			return dst[:0]
		}
		for i, x := range numbers {
			dst[i] = r.ofFloat(x)
		}
	case classInt:
		loadInts(dst, values)
		for i, n := range dst {
			dst[i] = r.ofInteger(n)
		}
	case classTime:
		loadInts(dst, values)
		if r.Zone != nil && r.IsLocal(f) {
			for i, wall := range dst {
				dst[i] = r.ofWallClock(wall)
			}
		}
	default:
		return dst[:0]
	}
	fillNulls(dst, values, NoTime)
	return dst
}

// NamedColumn is like UnixMillis, for a column that rows has.
func (r TimeRule) NamedColumn(rows arrow.RecordBatch, name string) []int64 {
	at := rows.Schema().FieldIndices(name)[0]
	return r.UnixMillis(nil, rows.Schema().Field(at), rows.Column(at))
}

func (r TimeRule) ofWallClock(millis int64) int64 {
	if max(millis, -millis) > math.MaxInt64/2000 { // databases write such times for infinity
		return millis
	}
	return r.Zone.ToInstant(millis*1000) / 1000
}

func (r TimeRule) ofText(text string) int64 {
	t, zoned, err := zone.ParseText(text, !r.NoDigits)
	switch {
	case err != nil:
		return NoTime
	case zoned:
		return t.UnixMilli()
	}
	return r.Zone.ToInstant(t.UnixMicro()) / 1000
}

// ofInteger infers the unit of a Unix time from its magnitude, which works for the years 1973 to 5138.
func (r TimeRule) ofInteger(n int64) int64 {
	if wall, ok := zone.ParseDigits(n); ok && !r.NoDigits {
		return r.ofWallClock(wall)
	}
	switch size := max(n, -n); {
	case size < 1e11:
		return n * 1000
	case size < 1e14:
		return n
	case size < 1e17:
		return n / 1000
	}
	return n / 1_000_000
}

func (r TimeRule) ofFloat(x float64) int64 {
	switch size := math.Abs(x); {
	case !(size < 1e20):
		return NoTime
	case size < 1e14 && x == math.Trunc(x):
		return r.ofInteger(int64(x))
	case size < 1e11:
		return int64(math.Round(x * 1000))
	case size < 1e14:
		return int64(math.Floor(x))
	case size < 1e17:
		return int64(math.Floor(x / 1000))
	}
	return int64(math.Floor(x / 1_000_000))
}
