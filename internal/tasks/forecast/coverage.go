package forecast

import (
	"maps"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
)

// A coverage says which steps of a table's series have a labelled row. It holds no rows, so it can describe far more of them than a sample.
type coverage struct {
	step        tidemill.Span
	rows, zeros int                 // numbers of all rows, and of those whose label is 0
	steps       map[int64]stepRows  // by the number of the step
	spans       map[uint64][2]int64 // the first and the last step of each series
}

// stepRows describes the rows of one step.
type stepRows struct {
	start int64 // local time at which the step begins, in milliseconds
	rows  int
}

func newCoverage(step tidemill.Span) *coverage {
	return &coverage{step: step, steps: map[int64]stepRows{}, spans: map[uint64][2]int64{}}
}

// readCoverage returns the coverage of the series s in the sample, or in the topic's newest rows if the sample is not the whole topic.
func (x *seriesSample) readCoverage(s *tidemill.SeriesSpec) (*coverage, error) {
	c := newCoverage(s.Step)
	if x.scanNewestRows == nil {
		c.add(x, s)
		return c, nil
	}
	keyed := *x.s
	keyed.Series.By = append([]string{}, s.By...) // not nil, so that no other column is read
	return c, x.scanNewestRows(func(batch arrow.RecordBatch) error {
		part, err := newSeriesSample(&keyed, x.schema, []arrow.RecordBatch{batch})
		if err == nil {
			c.add(part, s)
		}
		return err
	})
}

// add counts the rows of a sample, in any order.
func (c *coverage) add(x *seriesSample, s *tidemill.SeriesSpec) {
	grid := series.GridOf(s)
	ids := x.seriesIDs(slices.DeleteFunc(slices.Clone(x.table.Columns), func(c column) bool { return !slices.Contains(s.By, c.Name) }))
	for i, step := range x.stepsOfRows(s) {
		at, seen := c.steps[step]
		if !seen {
			at.start = grid.Start(series.ToLocalMillis(x.table.Clock, x.table.Times[i]))
		}
		at.rows++
		span, seen := c.spans[ids[i]]
		if !seen {
			span = [2]int64{step, step}
		}
		c.steps[step], c.spans[ids[i]] = at, [2]int64{min(span[0], step), max(span[1], step)}
	}
	c.rows += len(ids)
	for _, label := range x.labels {
		if label == 0 {
			c.zeros++
		}
	}
}

// shareOfGaps returns the share of steps without a row, between the first and the last row of each series. Times of the week
// that have no row at all, such as weekends, do not count.
func (c *coverage) shareOfGaps() float64 {
	var all int64
	for _, span := range c.spans {
		all += span[1] - span[0] + 1
	}
	return 1 - float64(c.rows)/(float64(all)*c.openShareOfWeek())
}

// openShareOfWeek returns the share of the times of the week that have a row.
func (c *coverage) openShareOfWeek() float64 {
	week, whole := series.StepsPerPeriod(tidemill.Span{Time: 7 * oneDay}, c.step)
	if !whole {
		return 1
	}
	open := map[int64]bool{}
	for step := range c.steps {
		open[step-series.FloorDiv(step, week)*week] = true
	}
	return float64(len(open)) / float64(week)
}

// shareOfOwnGaps is like shareOfGaps, but omits the steps that all series lack, such as holidays. Of a single series, it omits only the first
// and the last row, whose dates may be wrong.
func (c *coverage) shareOfOwnGaps() float64 {
	open := slices.Sorted(maps.Keys(c.steps))
	if len(c.spans) == 1 {
		if len(open) >= enoughTimes {
			open = open[1 : len(open)-1]
		}
		return 1 - float64(len(open))/(float64(open[len(open)-1]-open[0]+1)*c.openShareOfWeek())
	}
	all := 0
	for _, span := range c.spans {
		first, _ := slices.BinarySearch(open, span[0])
		last, _ := slices.BinarySearch(open, span[1])
		all += last - first + 1
	}
	return 1 - float64(c.rows)/float64(all)
}

// findStrayDate looks for a date that lies far before or after the other rows: one of the first or last few steps, beyond a gap that is
// longer than a month and ten times the usual one. It returns a note, or an error if the date is the newest and does not look like the
// end of a pause. Forecasts would begin after it.
func (c *coverage) findStrayDate() (note string, err error) {
	const fewSteps, month, wrongYear = 3, 28 * series.DayMillis, 300 * series.DayMillis
	n := len(c.steps)
	if n < enoughTimes {
		return "", nil
	}
	var steps []stepRows
	for _, step := range slices.Sorted(maps.Keys(c.steps)) {
		steps = append(steps, c.steps[step])
	}
	far := max(month, 10*(steps[n-1-fewSteps].start-steps[fewSteps].start)/int64(n-1-2*fewSteps))
	describe := func(s stepRows) string {
		return "a date lies far from all others: " + time.UnixMilli(s.start).UTC().Format(time.DateOnly)
	}
	laterRows := 0
	for i := range fewSteps {
		stray := steps[n-1-i]
		laterRows += stray.rows
		gap, hasFewRows := stray.start-steps[n-2-i].start, 2*laterRows <= (c.rows+n/2)/n
		switch {
		case gap > far && (gap >= wrongYear || hasFewRows):
			return "", tidemill.Invalid("%s, and forecasts would begin after it", "correct the date, or leave its rows out with a condition in where", describe(stray))
		case gap > far:
			note = describe(stray)
		case steps[i+1].start-steps[i].start > far:
			note = describe(steps[i])
		}
	}
	return note, nil
}
