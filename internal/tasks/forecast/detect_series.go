package forecast

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/text/zone"
)

const (
	// enoughTimes is the number of distinct times that show a step. If each time has at least manySeries rows, fewTimes
	// are enough, because the key then supplies the evidence.
	enoughTimes          = 16
	fewTimes, manySeries = 4, 1000

	onGrid        = 0.9  // share of the distinct times that must lie on the step's grid
	mostRepeats   = 0.01 // share of the rows that may repeat a time of their series
	leastRegular  = 0.6  // share of the rows that must come one step after their series' previous row
	leastSparse   = 0.1  // the same share, for a table that is reported as series with gaps
	mostColumns   = 12   // number of columns that are tried
	mostKeyLength = 3
)

// column is a column that may belong to the key, with a hash of each row's value.
type column struct {
	Name   string
	Values []uint64

	Numeric   bool
	Fractions bool    // whether any value is not a whole number
	Low, High float64 // range of the numbers
}

// table holds the labelled rows in which series are looked for.
type table struct {
	Times   []int64 // in Unix milliseconds
	Clock   *zone.Converter
	Columns []column
}

// detectedSeries describes the series of a table.
type detectedSeries struct {
	By     []string
	Series int // number of series in the table
	// Regular is false if the key has one row per time, but too many steps have no row.
	Regular bool

	Consecutive float64 // share of the rows that come one step after their series' previous row
	Corrections int     // number of rows that repeat a step of their series; 0 if they are few
}

// DetectTimeStep returns the step on whose grid the table's times lie, and whether there is one.
func (t *table) DetectTimeStep() (tidemill.Span, bool) {
	times := slices.Compact(slices.Sorted(slices.Values(t.Times)))
	if len(times) < fewTimes || len(times) < enoughTimes && len(t.Times) < manySeries*len(times) {
		return tidemill.Span{}, false
	}
	local := make([]int64, len(times))
	for i, ms := range times {
		local[i] = series.ToLocalMillis(t.Clock, ms)
	}
	slices.Sort(local)
	if step, ok := detectStepOfTimes(slices.Compact(local)); ok {
		return step, true
	}
	return detectStepOfTimes(times) // a source may write days of UTC, whatever the job's zone
}

// detectStepOfTimes implements DetectTimeStep for distinct, ascending times.
func detectStepOfTimes(times []int64) (tidemill.Span, bool) {
	gap, _ := mostFrequent(len(times)-1, func(i int) int64 { return times[i+1] - times[i] })
	months := int(math.Round(float64(gap) / series.MonthMillis))
	if off := gap - int64(months)*series.MonthMillis; slices.Contains([]int{1, 3, 12}, months) && max(off, -off) <= 3*series.DayMillis {
		_, sameDay := mostFrequent(len(times), func(i int) int64 { return int64(time.UnixMilli(times[i]).UTC().Day()) })
		ends := 0
		for _, ms := range times {
			if series.IsMonthEnd(time.UnixMilli(ms).UTC()) {
				ends++
			}
		}
		return tidemill.Span{Months: months}, float64(max(sameDay, ends)) >= onGrid*float64(len(times))
	}
	if gap < time.Minute.Milliseconds() || series.DayMillis%gap != 0 && gap != 7*series.DayMillis {
		return tidemill.Span{}, false
	}
	_, aligned := mostFrequent(len(times), func(i int) int64 { return times[i] - series.FloorDiv(times[i], gap)*gap })
	return tidemill.Span{Time: time.Duration(gap) * time.Millisecond}, float64(aligned) >= onGrid*float64(len(times))
}

// mostFrequent returns the most frequent of n values, and its count. Of equally frequent values it returns the smallest.
func mostFrequent(n int, value func(i int) int64) (most int64, count int) {
	counts := map[int64]int{}
	for i := range n {
		v := value(i)
		counts[v]++
		if counts[v] > count || counts[v] == count && v < most {
			most, count = v, counts[v]
		}
	}
	return most, count
}

// seriesKeySearch holds the rows of a table in the order of their steps.
type seriesKeySearch struct {
	order []int   // row indexes
	steps []int64 // step of each row
	last  map[uint64]int64
}

func (t *table) newSeriesKeySearch(step tidemill.Span) *seriesKeySearch {
	s := &seriesKeySearch{order: make([]int, len(t.Times)), steps: make([]int64, len(t.Times)), last: map[uint64]int64{}}
	for i, ms := range t.Times {
		s.order[i], s.steps[i] = i, series.StepNumberAt(step, series.ToLocalMillis(t.Clock, ms))
	}
	slices.SortStableFunc(s.order, func(a, b int) int { return cmp.Compare(s.steps[a], s.steps[b]) })
	return s
}

// scoreKey returns the share of the rows that come one step after their series' previous row, and the number of series. The
// share is negative if the key has too many repeats.
func (s *seriesKeySearch) scoreKey(key []column) (regular float64, series int) {
	clear(s.last)
	repeats, next := 0, 0
	for _, i := range s.order {
		id := uint64(0)
		for _, c := range key {
			id = tidemill.Mix(id ^ c.Values[i])
		}
		before, seen := s.last[id]
		s.last[id] = s.steps[i]
		switch {
		case !seen:
		case before == s.steps[i]:
			repeats++
			if float64(repeats) > mostRepeats*float64(len(s.order)) {
				return -1, 0
			}
		case before == s.steps[i]-1:
			next++
		}
	}
	return float64(next) / float64(len(s.order)), len(s.last)
}

// CheckSeriesKey returns the series that all of the table's columns identify, and whether each has one row per step.
func (t *table) CheckSeriesKey(step tidemill.Span) (detectedSeries, bool) {
	regular, series := t.newSeriesKeySearch(step).scoreKey(t.Columns)
	return detectedSeries{By: columnNames(t.Columns), Series: series, Regular: regular >= leastRegular}, regular >= 0
}

// keyNamesInTableOrder returns the names of a key's columns in the table's order.
func (t *table) keyNamesInTableOrder(key []column) []string {
	in := columnNames(key)
	out := slices.DeleteFunc(columnNames(t.Columns), func(name string) bool { return !slices.Contains(in, name) })
	if len(out) == 0 {
		return nil
	}
	return out
}

func columnNames(columns []column) (out []string) {
	for _, c := range columns {
		out = append(out, c.Name)
	}
	return out
}
