package chart

import (
	"math"
	"time"

	"github.com/tidemill/tidemill/internal/text/numtext"
)

// tickStep returns the smallest round step that divides span into at most n parts. A round step is 1, 2 or 5 times a power of ten.
func tickStep(span float64, n int) float64 {
	if !(span > 0) || math.IsInf(span, 0) {
		return 1
	}
	least := span / float64(max(1, n))
	power := math.Pow(10, math.Floor(math.Log10(least)))
	for _, m := range []float64{1, 2, 5} {
		if m*power >= least*(1-1e-9) {
			return m * power
		}
	}
	return 10 * power
}

// Number formats a number with three significant digits, or as a whole number from 1,000 on.
func Number(v float64) string {
	if size := math.Abs(v); size >= 1000 && size < 1e18 { // numtext.Count cannot format larger numbers
		return numtext.Count(int64(math.Round(v)))
	}
	return numtext.Rounded(v, 3)
}

// formatTick formats a round number of an axis. Unlike Number it keeps the digits that distinguish close ticks, such as 100.2 and 100.4.
func formatTick(v float64) string {
	if math.Abs(v) >= 1000 && math.Abs(v) < 1e15 && math.Abs(v-math.Round(v)) < 1e-6 {
		return numtext.Count(int64(math.Round(v)))
	}
	return numtext.Rounded(v, 10)
}

// durationUnit returns a suitable unit for a duration of s seconds: the unit's length in seconds, and its symbol.
func durationUnit(s float64) (size float64, name string) {
	switch {
	case s >= 2*86400:
		return 86400, "d"
	case s >= 2*3600:
		return 3600, "h"
	case s >= 2*60:
		return 60, "min"
	case s < 1 && s > 0:
		return 0.001, "ms"
	}
	return 1, "s"
}

// Span formats a duration of s seconds in a suitable unit.
func Span(s float64) string {
	size, name := durationUnit(s)
	return Number(s/size) + " " + name
}

// timeFormatter formats the times on an axis with just enough detail to distinguish them. Times are Unix milliseconds.
type timeFormatter struct {
	zone   *time.Location
	layout string
}

func newTimeFormatter(zone *time.Location, first, last int64) timeFormatter {
	c := timeFormatter{zone, "Jan 2006"}
	switch span := time.Duration(last-first) * time.Millisecond; {
	case span < 10*time.Minute:
		c.layout = "15:04:05"
	case span < 20*time.Hour:
		c.layout = "15:04"
	case span < 5*24*time.Hour:
		c.layout = "2 Jan 15:04"
	case span < 300*24*time.Hour:
		c.layout = "2 Jan"
	}
	return c
}

func (c timeFormatter) formatShort(ms int64) string {
	return time.UnixMilli(ms).In(c.zone).Format(c.layout)
}

// FormatTime formats a time with its date, seconds and zone.
func FormatTime(zone *time.Location, ms int64) string {
	return time.UnixMilli(ms).In(zone).Format("2 Jan 2006 15:04:05 MST")
}
