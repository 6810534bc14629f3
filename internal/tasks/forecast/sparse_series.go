package forecast

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// This file finds series in a table that has no rows of 0, where most steps of a series may have no row.

const (
	sparseRepeats    = 0.01 // share of the rows that may repeat a step of their series
	sparseKeyColumns = 12   // number of columns that are tried
	sparseKeyLength  = 3
	// A table that looks like lines of sales is refused if its series would have more gaps than this share.
	mostGapsOfLines = 0.9
)

// sparseKey describes a key under which a table has at most one row per series and step.
type sparseKey struct {
	by     []string
	series int
	ids    []uint64 // the series of each row
}

// detectSparseSeries implements DetectSeries for a job with series.missing.
func (x *seriesSample) detectSparseSeries() (found tidemill.SeriesSpec, note string, err error) {
	found = x.s.Series
	if len(x.table.Times) == 0 {
		return found, "", nil
	}
	x.inferSparseStep(&found)
	if !found.On() {
		return found, "", tidemill.Invalid("series.missing needs a step, and the times in column %q show none", sumAdvice+"; or state the step with --step or in series.step, such as 1d", x.s.Time.Column)
	}
	if len(x.table.Columns) < len(found.By) { // the check of the spec names the unknown column
		return found, "", nil
	}
	key := x.findSparseKey(x.stepsOfRows(&found), found.By != nil, sparseRepeats)
	if key == nil {
		return found, "", tidemill.Invalid("series.missing needs one row per series and step of %s, and the topic has several",
			sumAdvice+"; or name all columns that identify a series with --by or in series.by", found.Step)
	}
	if found.By == nil {
		found.By = key.by
	}
	if x.suggestSums(&found) != "" && isNamedLikeSales(x.s) {
		c := newCoverage(found.Step)
		c.add(x, &found)
		if c.shareOfGaps() > mostGapsOfLines {
			return found, "", tidemill.Invalid("%s: as %s series%s, nearly all steps would be 0", sumAdvice+"; or state these series with --by and --step, or in the key series",
				linesOfSales, seriesFrequencyName(found.Step), describeSeriesKey(found.By))
		}
	}
	what := fmt.Sprintf("%s %s series", numtext.Count(int64(key.series)), seriesFrequencyName(found.Step))
	if key.series == 1 {
		what = "one " + seriesFrequencyName(found.Step) + " series"
	}
	return found, fmt.Sprintf("the rows are %s%s, and a step without a row is 0. The model forecasts up to %s after the newest label",
		what, describeSeriesKey(found.By), tidemill.Span{Time: x.s.Label.Delay.Time}), nil
}

// inferSparseStep completes the step, the anchor and the periods of s, if the sample's times show a step.
func (x *seriesSample) inferSparseStep(s *tidemill.SeriesSpec) {
	if !s.On() {
		s.Step = x.sparseStep()
	}
	if s.On() && s.Anchor == "" {
		s.Anchor = x.table.anchorFor(s.Step)
	}
	if s.On() && s.Periods == nil {
		s.Periods = periodsOfDays(s.Step)
	}
}

// sparseStep returns the step of the sample's times, or the zero Span. If few steps have a row, the commonest gap may be a
// multiple of the step, so it then tries the usual steps, longest first.
func (x *seriesSample) sparseStep() tidemill.Span {
	if step, ok := x.table.DetectTimeStep(); ok {
		return step
	}
	var local []time.Time
	for _, ms := range slices.Compact(x.table.localTimes()) {
		local = append(local, time.UnixMilli(ms).UTC())
	}
	const leastTimes = 8
	if len(local) < leastTimes {
		return tidemill.Span{}
	}
	if !slices.ContainsFunc(local, func(t time.Time) bool { return t.Day() != local[0].Day() }) ||
		!slices.ContainsFunc(local, func(t time.Time) bool { return !series.IsMonthEnd(t) }) {
		if local[len(local)-1].Sub(local[0]) >= (leastTimes-1)*28*oneDay {
			return tidemill.Span{Months: 1}
		}
	}
	for _, step := range []time.Duration{7 * oneDay, oneDay, time.Hour, 30 * time.Minute, 15 * time.Minute} {
		if !slices.ContainsFunc(local, func(t time.Time) bool { return t.Sub(local[0])%step != 0 }) {
			return tidemill.Span{Time: step}
		}
	}
	if loose := x.table.candidateSteps(); len(loose) > 0 {
		return loose[len(loose)-1]
	}
	return tidemill.Span{}
}

func (x *seriesSample) stepsOfRows(s *tidemill.SeriesSpec) []int64 {
	grid, steps := series.GridOf(s), make([]int64, len(x.table.Times))
	for i, ms := range x.table.Times {
		steps[i] = grid.StepAt(grid.NominalLocal(x.table.Clock, ms))
	}
	return steps
}

// findSparseKey returns the key with the fewest series, or nil if there is none. Any other column, such as a price, splits
// series. Of equal keys it returns the one whose columns come first. If stated is true, the key has all of the sample's columns.
// repeats is the share of the rows that may repeat a step of their series.
func (x *seriesSample) findSparseKey(steps []int64, stated bool, repeats float64) (best *sparseKey) {
	with := func(key sparseKey, c column) sparseKey {
		ids := make([]uint64, len(steps))
		for i, id := range key.ids {
			ids[i] = tidemill.Mix(id ^ c.Values[i])
		}
		return sparseKey{by: append(slices.Clip(key.by), c.Name), ids: ids}
	}
	key := sparseKey{ids: make([]uint64, len(steps))}
	var columns []column
	for _, c := range x.table.Columns {
		n := countDistinct(c.Values)
		switch {
		case stated:
			key = with(key, c)
		case n > 1 && 2*n <= len(steps) && c.rank(n) != notAKey && len(columns) < sparseKeyColumns:
			columns = append(columns, c)
		}
	}
	var search func(key sparseKey, columns []column)
	search = func(key sparseKey, columns []column) {
		key.series = countDistinct(key.ids)
		switch {
		case best != nil && cmp.Or(cmp.Compare(key.series, best.series), cmp.Compare(len(key.by), len(best.by)+1)) >= 0:
		case hasFewRepeats(steps, key.ids, repeats):
			if best == nil || key.series < best.series || isRedundantIn(best.by, key.by) {
				best = &key
			}
		case len(key.by) < sparseKeyLength:
			for k, c := range columns {
				search(with(key, c), columns[k+1:])
			}
		}
	}
	search(key, columns)
	return best
}

// isRedundantIn reports whether the key long has all columns of the key short, and others.
func isRedundantIn(long, short []string) bool {
	return len(long) > len(short) && !slices.ContainsFunc(short, func(name string) bool { return !slices.Contains(long, name) })
}

func countDistinct(values []uint64) int {
	return len(slices.Compact(slices.Sorted(slices.Values(values))))
}

func hasFewRepeats(steps []int64, ids []uint64, share float64) bool {
	cells := make([]uint64, len(ids))
	for i, id := range ids {
		cells[i] = tidemill.Mix(id ^ uint64(steps[i]))
	}
	return float64(len(cells)-countDistinct(cells)) <= share*float64(len(cells))
}
