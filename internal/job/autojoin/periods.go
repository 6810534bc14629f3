package autojoin

import (
	"slices"
	"time"

	"github.com/tidemill/tidemill/internal/input/feature"
)

const day = 24 * time.Hour

// A period is the length of time for which each row of a [Calendar] table is valid, such as a day or a month. At most one field is
// set. The zero value means that the times are irregular.
type period struct {
	months        int
	fixedDuration time.Duration
}

// instant is the shortest period, one millisecond. It is used to match rows and events that have exactly the same time.
var instant = period{fixedDuration: time.Millisecond}

// periodOf returns the longest period that divides all differences between the times. It returns the zero period unless that
// is a whole number of months, or a multiple of five minutes.
func periodOf(times []int64) period {
	distinct := slices.Compact(slices.Sorted(slices.Values(times)))
	distinct = slices.DeleteFunc(distinct, func(t int64) bool { return t == feature.NoTime })
	if len(distinct) < 2 {
		return period{}
	}
	var months, millis int64
	monthly := true
	for i, t := range distinct[1:] {
		from, to := time.UnixMilli(distinct[i]).UTC(), time.UnixMilli(t).UTC()
		apart := 12*(to.Year()-from.Year()) + int(to.Month()-from.Month())
		monthly = monthly && from.AddDate(0, apart, 0).Equal(to)
		months = gcd(months, int64(apart))
		millis = gcd(millis, t-distinct[i])
	}
	switch length := time.Duration(millis) * time.Millisecond; {
	case monthly:
		return period{months: int(months)}
	case length%(5*time.Minute) == 0:
		return period{fixedDuration: length}
	}
	return period{}
}

func gcd(a, b int64) int64 {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}

// after returns the end of the period that begins at t.
func (p period) after(t int64) int64 {
	return time.UnixMilli(t).UTC().AddDate(0, p.months, 0).Add(p.fixedDuration).UnixMilli()
}

// longest returns an upper bound on the duration of the period. A month counts as 31 days.
func (p period) longest() time.Duration { return time.Duration(p.months)*31*day + p.fixedDuration }

// areDates reports whether all times are midnights.
func areDates(times []int64) bool {
	return !slices.ContainsFunc(times, func(t int64) bool { return t != feature.NoTime && t%day.Milliseconds() != 0 })
}

// areMostlyDates reports whether most times are midnights. A few rows with a time of day do not reveal when the others happened.
func areMostlyDates(times []int64) bool {
	var midnights conditionTally
	for _, t := range times {
		if isRealTime(t) {
			midnights.add(t%day.Milliseconds() == 0)
		}
	}
	return midnights.share() > 0.5 || areDates(times)
}
