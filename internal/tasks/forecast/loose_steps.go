package forecast

import (
	"cmp"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
)

// This file finds the steps of times that are only near them: last working days, weeks that move for a holiday, midnights in a
// zone that the job does not name, and clocks that jitter.

const (
	oneDay = 24 * time.Hour
	// A time is near its step if it is at most 1/nearParts of a step away.
	nearParts = 4
	// leastConsecutive is the share of the steps with rows that must follow another such step.
	leastConsecutive = 0.5
	// enoughMonths replaces enoughTimes for steps of months, whose tables are short.
	enoughMonths = 8
	// phaseRows is the number of rows from which the usual position of a time in its step is taken.
	phaseRows = 1000
)

// localTimes returns the table's times as local times, in ascending order.
func (t *table) localTimes() []int64 {
	local := make([]int64, len(t.Times))
	for i, ms := range t.Times {
		local[i] = series.ToLocalMillis(t.Clock, ms)
	}
	slices.Sort(local)
	return local
}

// candidateSteps returns the steps that the table's times fit. The step of DetectTimeStep comes first, and then the shorter ones.
func (t *table) candidateSteps() (steps []tidemill.Span) {
	exact, ok := t.DetectTimeStep()
	if ok {
		steps = append(steps, exact)
	}
	local := t.localTimes()
	for _, step := range usualSteps(local) {
		if !slices.Contains(steps, step) && fitsStep(local, step) {
			steps = append(steps, step)
		}
	}
	return steps
}

// usualSteps returns the steps that are tried for ascending times: the minutes that divide a day, a week, the commonest gap
// of several days, and the months that divide a year.
func usualSteps(local []int64) (steps []tidemill.Span) {
	for step := time.Minute; step <= oneDay; step += time.Minute {
		if oneDay%step == 0 {
			steps = append(steps, tidemill.Span{Time: step})
		}
	}
	var gaps []int64
	for i := 1; i < len(local); i++ {
		if days := (local[i] - local[i-1] + series.DayMillis/2) / series.DayMillis; days > 1 && days < 365 {
			gaps = append(gaps, days)
		}
	}
	if days, n := mostFrequent(len(gaps), func(i int) int64 { return gaps[i] }); n > 0 {
		steps = append(steps, tidemill.Span{Time: time.Duration(days) * oneDay})
	}
	steps = append(steps, tidemill.Span{Time: 7 * oneDay})
	for _, months := range []int{1, 2, 3, 4, 6, 12} {
		steps = append(steps, tidemill.Span{Months: months})
	}
	return steps
}

// fitsStep reports whether ascending times lie near enough steps, most of which are consecutive.
func fitsStep(local []int64, step tidemill.Span) bool {
	// The first and the last step may each be barely touched, and months differ in length.
	if len(local) == 0 || local[len(local)-1]-local[0] < (fewTimes-2)*series.SpanMillis(step)*9/10 {
		return false
	}
	grid := series.GridOf(&tidemill.SeriesSpec{Step: step, Anchor: usualTime(local, step)})
	if !mostAreNear(local, grid, series.SpanMillis(step)/nearParts, onGrid) {
		return false
	}
	// For a few years, months also lie near steps of 30 or 31 days.
	if step.Time > 7*oneDay && !mostAreNear(local, grid, series.DayMillis/2, leastRegular) {
		return false
	}
	steps, consecutive, before := 1, 0, grid.StepAt(local[0])
	for _, at := range local {
		n := grid.StepAt(at)
		if n == before+1 {
			consecutive++
		}
		if n != before {
			steps, before = steps+1, n
		}
	}
	enough := steps >= enoughTimes || step.Months > 0 && steps >= enoughMonths || steps >= fewTimes && len(local) >= manySeries*steps
	return enough && float64(consecutive) >= leastConsecutive*float64(steps)
}

// mostAreNear reports whether at least a share of the times are at most the given milliseconds from their nominal times.
func mostAreNear(local []int64, grid series.Grid, within int64, share float64) bool {
	allowed := int((1 - share) * float64(len(local)))
	for _, at := range local {
		if off := at - grid.Snap(at); max(off, -off) > within {
			allowed--
		}
		if allowed < 0 {
			return false
		}
	}
	return true
}

// usualTime returns an anchor with the median position of the times in their steps. Positions lie on a circle, which is cut at
// its widest gap. There must be at least one time.
func usualTime(local []int64, step tidemill.Span) string {
	type placed struct {
		at    int64
		phase float64 // the share of the step that lies before the time
	}
	n := min(len(local), phaseRows)
	all := make([]placed, n)
	for i := range all {
		at := local[i]
		if n < len(local) { // a fixed stride could meet the same hour of every day
			at = local[tidemill.Mix(uint64(i))%uint64(len(local))]
		}
		number := series.StepNumberAt(step, at)
		from, to := series.AddTimeSteps(step, 0, number), series.AddTimeSteps(step, 0, number+1)
		all[i] = placed{at, float64(at-from) / float64(to-from)}
	}
	slices.SortStableFunc(all, func(a, b placed) int { return cmp.Compare(a.phase, b.phase) })
	cut, widest := 0, 1+all[0].phase-all[n-1].phase
	for i := 1; i < n; i++ {
		if gap := all[i].phase - all[i-1].phase; gap > widest {
			cut, widest = i, gap
		}
	}

	unit := time.Second.Milliseconds() // the anchor is a round time
	for _, u := range []time.Duration{time.Minute, 5 * time.Minute, time.Hour} {
		if 12*u.Milliseconds() <= series.SpanMillis(step) {
			unit = u.Milliseconds()
		}
	}
	return series.FormatAnchor(series.FloorDiv(all[(cut+n/2)%n].at+unit/2, unit) * unit)
}

// anchorFor returns the value of series.anchor for a step. It is empty if the hours, days or months of the calendar already separate
// the table's steps. The calendar does not say where a step of several days begins.
func (t *table) anchorFor(step tidemill.Span) string {
	local := t.localTimes()
	if len(local) == 0 {
		return ""
	}
	grid, near := series.GridOf(&tidemill.SeriesSpec{Step: step, Anchor: usualTime(local, step)}), series.SpanMillis(step)/nearParts
	crosses := func(at int64) bool {
		off := at - grid.Snap(at)
		return max(off, -off) <= near && grid.StepAt(at) != series.StepNumberAt(step, at)
	}
	if !mostAreNear(local, grid, near, onGrid) || step.Time <= oneDay && !slices.ContainsFunc(local, crosses) {
		return ""
	}
	return series.FormatAnchor(grid.Snap(local[0]))
}

// periodsOfDays returns the periods for a step of several days that are not a week: the shortest that holds whole weeks, and the one
// that is nearest to a year. It returns nil for other steps, which have default periods.
func periodsOfDays(step tidemill.Span) (periods []tidemill.Span) {
	if step.Time <= oneDay || step.Time == 7*oneDay || step.Time%oneDay != 0 {
		return nil
	}
	year := (364 * oneDay).Round(step.Time)
	if step.Time%(7*oneDay) != 0 && 7*step.Time < year/2 {
		periods = append(periods, tidemill.Span{Time: 7 * step.Time})
	}
	if year > step.Time {
		periods = append(periods, tidemill.Span{Time: year})
	}
	return periods
}
