package series

import (
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/zone"
)

const (
	day = 24 * time.Hour
	// Times in this package are in milliseconds.
	DayMillis   = int64(day / time.Millisecond)
	MonthMillis = 2_629_746_000 // length of the mean Gregorian month
)

// SpanMillis returns the length of a span. Months have their mean length.
func SpanMillis(s tidemill.Span) int64 { return s.Time.Milliseconds() + int64(s.Months)*MonthMillis }

// MinDurationOfMonths returns the least time that n consecutive months can take.
func MinDurationOfMonths(n int) time.Duration {
	least := time.Duration(n) * 31 * day
	for month := range 48 { // four years hold every order of long and short months
		from := time.Date(2001, time.Month(1+month), 1, 0, 0, 0, 0, time.UTC)
		least = min(least, from.AddDate(0, n, 0).Sub(from))
	}
	return least
}

// FloorDiv divides, rounding down.
func FloorDiv(x, by int64) int64 {
	q := x / by
	if x%by < 0 {
		q--
	}
	return q
}

// ToLocalMillis converts Unix milliseconds to the instant at which a clock in UTC shows the same time as the given clock.
func ToLocalMillis(clock *zone.Converter, ms int64) int64 {
	const most = 1 << 52 // the clock counts microseconds in 64 bits
	if clock == nil || ms > most || ms < -most {
		return ms
	}
	return FloorDiv(clock.ToWallClock(ms*1000), 1000)
}

// StepNumberAt returns the number of the step that contains a local time. Step 0 begins in 1970.
func StepNumberAt(step tidemill.Span, local int64) int64 {
	if step.Months == 0 {
		return FloorDiv(local, step.Time.Milliseconds())
	}
	year, month, _ := time.UnixMilli(local).UTC().Date()
	return FloorDiv(int64(year-1970)*12+int64(month)-1, int64(step.Months))
}

// IsMonthEnd reports whether t is on the last day of its month.
func IsMonthEnd(t time.Time) bool { return t.AddDate(0, 0, 1).Day() == 1 }

// AddTimeSteps returns the local time that is n steps after the given one. The last day of a month stays the last day.
func AddTimeSteps(step tidemill.Span, local, n int64) int64 {
	if step.Months == 0 {
		return local + n*step.Time.Milliseconds()
	}
	t := time.UnixMilli(local).UTC()
	end := time.Date(t.Year(), t.Month()+time.Month(n*int64(step.Months))+1, 0, 0, 0, 0, 0, time.UTC)
	if !IsMonthEnd(t) && t.Day() < end.Day() {
		end = end.AddDate(0, 0, t.Day()-end.Day())
	}
	return end.UnixMilli() + local - FloorDiv(local, DayMillis)*DayMillis
}

// StepAndOrigin is the position of a row in its series.
type StepAndOrigin struct {
	Step   int64 // the row's own step
	Origin int64 // the newest step whose label the row may read; less than Step
}

// NewTimeZoneConverter returns a new clock of the job's time zone, for the methods that take one.
func (l *SimpleForecasts) NewTimeZoneConverter() *zone.Converter { return l.zone.Again() }

// StepAndOriginAt returns the position of a row with the given Unix time. A delay of whole days is counted in local time, so that
// a day across a change of the clocks is still a day. With an anchor, the row counts as if it had its step's nominal time.
func (l *SimpleForecasts) StepAndOriginAt(clock *zone.Converter, ms int64) StepAndOrigin {
	local := l.grid.NominalLocal(clock, ms)
	known := local - l.delay
	if l.delay%DayMillis != 0 {
		known = ToLocalMillis(clock, l.grid.NominalInstant(clock, ms)-l.delay)
	}
	own := StepNumberAt(l.step, local)
	lead := max(1, own-StepNumberAt(l.step, known))
	if AddTimeSteps(l.step, local, -lead) > known {
		lead++
	}
	return StepAndOrigin{own, own - lead}
}

// LastForecastTime returns the local time of the last row that has an origin of at most newest. ms is the time of any later row; it
// supplies the day of the month and the time of day.
func (l *SimpleForecasts) LastForecastTime(clock *zone.Converter, ms, newest int64) time.Time {
	local := l.grid.NominalLocal(clock, ms)
	own := StepNumberAt(l.step, local)
	at := AddTimeSteps(l.step, local, newest-own)
	for step := newest + 1; step < min(own, newest+l.delay/l.StepMillis()+3); step++ {
		next := AddTimeSteps(l.step, local, step-own)
		if l.StepAndOriginAt(clock, FloorDiv(clock.ToInstant(next*1000), 1000)).Origin > newest {
			break
		}
		at = next
	}
	return time.UnixMilli(at).UTC()
}

// Format writes a local time as precisely as the step requires.
func (l *SimpleForecasts) Format(local time.Time) string {
	if l.StepMillis() >= DayMillis && local.UnixMilli()%DayMillis == 0 {
		return local.Format(time.DateOnly)
	}
	return local.Format("2006-01-02 15:04")
}
