package windowed

import (
	"fmt"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// The labels of a job's series are a group over the label whose tiles are steps. A later row for a step corrects its label;
// with Former.OneSeriesScale the step has their mean. The group's columns are the simple forecasts of package series, which read
// scattered pages. A page ends with its own number, from which a restored state learns its newest label (stale_series_rows.go).

const (
	seriesTable     = labelTable + "series"
	pageNumberWords = 3
)

// Columns returns the job's computed columns, followed by those of its series: one for each simple forecast, and
// StaleStepsColumnName. They are described as means of the label by the series' key. A job with task.Catalogue has
// the times of its history instead.
func Columns(s *tidemill.Spec) []tidemill.MemorySpec {
	layout := series.SimpleForecastsOf(s)
	all := slices.Clip(s.Columns)
	for _, name := range seriesColumns(s, layout) {
		all = append(all, tidemill.MemorySpec{Name: name, Mean: s.Label.Column, By: s.Series.By, Within: layout.MaxLookback()})
	}
	if h := task.History(s); h != nil {
		all = append(all, tidemill.MemorySpec{Name: task.HistoryTimesColumn, Recent: s.Time.Column, By: h.By, N: h.N, Within: h.Within})
	}
	return all
}

// seriesColumns returns the names of the columns that the job's series add.
func seriesColumns(s *tidemill.Spec, layout *series.SimpleForecasts) []string {
	if layout == nil {
		return nil
	}
	return append(slices.Clip(layout.ColumnNames()), StaleStepsColumnName(s))
}

// FilterAggregates returns a copy of s with only the windowed aggregates for which keep is true. The forecasts of its series stay
// if any of them does.
func FilterAggregates(s *tidemill.Spec, keep func(m *tidemill.MemorySpec) bool) *tidemill.Spec {
	c := *s
	c.Columns = slices.DeleteFunc(slices.Clone(s.Columns), func(m tidemill.MemorySpec) bool { return m.Expr == "" && !keep(&m) })
	if !slices.ContainsFunc(Columns(s)[len(s.Columns):], func(m tidemill.MemorySpec) bool { return keep(&m) }) {
		c.Series = tidemill.SeriesSpec{}
	}
	return &c
}

// addForecast adds the column with the given index in seriesColumns.
func (p *Plan) addForecast(m *tidemill.MemorySpec, forecast int, found planPartIndex) {
	k := found.indexOf(len(p.groups), "series")
	if k == len(p.groups) {
		label := pageSection{column: m.Mean, summed: true, label: true}
		p.groups = append(p.groups, aggregateGroup{by: m.By, tile: p.series.StepMillis(), label: true, series: true, corrects: p.series.HasSummary(), measures: []pageSection{label}})
	}
	p.columns = append(p.columns, aggregateColumn{name: m.Name, kind: kindMean, group: k, forecast: forecast})
}

// forecaster computes the simple forecasts of a batch's rows.
type forecaster struct {
	time  int64         // time of the previous row
	span  labelPageSpan // span of that row; the rows of one step share it
	pages [][]float32

	scratch   series.Scratch
	forecasts []float64 // the last element is 0; markRowIfStale replaces its column
}

// seriesPageSpan implements labelPageSpan for the group of the series. The result is valid until the next call.
func (p *Plan) seriesPageSpan(r *groupInput, ms int64) labelPageSpan {
	if r.forecaster == nil {
		r.forecaster = &forecaster{forecasts: make([]float64, len(p.series.ColumnNames())+1)}
	}
	f := r.forecaster
	if ms == f.time && f.span.listed != nil {
		return f.span
	}

	at, listed := p.series.StepAndOriginAt(r.zone, ms), f.span.listed[:0]
	p.series.ForEachInputStepRange(at, func(first, last int64) {
		for n := floorDiv(first, pageTiles); n <= floorDiv(last, pageTiles); n++ {
			listed = append(listed, n)
		}
	})
	slices.Sort(listed)
	own := floorDiv(at.Step, pageTiles)
	f.time, f.span = ms, labelPageSpan{own: own, slot: at.Step - own*pageTiles, tile: at.Origin, listed: slices.Compact(listed)}
	return f.span
}

// computeForecasts computes the columns of group k, that of the series, for row i. x must come from the last call of
// seriesPageSpan.
func (p *Plan) computeForecasts(m *batchState, k, i int, x labelPageSpan, pages [][]float32) {
	f := m.groups[k].forecaster
	f.pages = pages
	at := series.StepAndOrigin{Step: x.currentRowTile(), Origin: x.tile}
	p.series.Forecast(f.forecasts, &f.scratch, at, f)
	if n := len(p.series.NearColumnNames()); n > 0 {
		if near := f.forecasts[n : 2*n]; !p.computeNearColumns(near, m, &m.groups[k], i, at) {
			for j := range near {
				near[j] = math.NaN()
			}
		}
	}
	for _, c := range p.groups[k].columns {
		value := f.forecasts[p.columns[c].forecast]
		m.outputs[c].valid[i], m.outputs[c].real[i] = isNumber(value), 0
		if isNumber(value) {
			m.outputs[c].real[i] = value
		}
	}
}

// computeNearColumns writes the near columns of row i to dst, and reports whether it has any. A row whose label is known is a past row.
// It is forecast as at the horizon, so that all figures of a model describe the same distance.
func (p *Plan) computeNearColumns(dst []float64, m *batchState, r *groupInput, i int, at series.StepAndOrigin) bool {
	f, labelled := r.forecaster, !m.readOnly && isNumber(r.labels[i])
	switch {
	case m.Distance > 0:
		return p.series.ForecastNear(dst, &f.scratch, at, f, m.Distance)
	case labelled && m.Trains:
		found := p.series.ForecastNear(dst, &f.scratch, at, f, p.series.TrainingDistance(r.keys[i], at.Step))
		dst[p.series.ForecastCount()+series.Distance] *= -1
		return found
	case labelled || f.scratch.IsLabelled(f, at.Step):
		return false
	}
	return p.series.ForecastNear(dst, &f.scratch, at, f, 1)
}

// Read implements series.Labels.
func (f *forecaster) Read(dst []float64, first int64) {
	number := floorDiv(first, pageTiles)
	at, _ := slices.BinarySearch(f.span.listed, number)
	for tile := int(first - number*pageTiles); len(dst) > 0; tile, at = 0, at+1 {
		part, page := dst[:min(len(dst), pageTiles-tile)], f.pages[at]
		for j := range part {
			part[j] = math.NaN()
			if page != nil && page[tile+j] > 0 {
				part[j] = readSum(page[pageTiles+2*(tile+j):]) / (units * float64(page[tile+j]))
			}
		}
		dst = dst[len(part):]
	}
}

// clearStep removes the label of a step from a page of the series.
func clearStep(page []float32, tile int) {
	page[tile] = 0
	clear(page[pageTiles+2*tile:][:2])
}

// pageNumberField returns the words of a page of the series that hold its number.
func pageNumberField(page []float32) []float32 {
	return page[len(page)-tail-pageNumberWords:][:pageNumberWords]
}

// checkSeriesColumns checks the columns that identify the job's series.
func (c *checker) checkSeriesColumns() {
	if task.SimpleForecasts.In(c.s) {
		c.checkKeyColumns("series.by", c.s.Series.By)
	}
	added := seriesColumns(c.s, series.SimpleForecastsOf(c.s))
	for i := range c.s.Columns {
		if name := c.s.Columns[i].Name; slices.Contains(added, name) {
			c.addProblem(fmt.Sprintf("columns[%d].name", i), "give it another name", "column %q is one of the forecasts that series adds", name)
		}
	}
}

// HasForecasts reports whether the plan computes the forecasts of series. p may be nil.
func (p *Plan) HasForecasts() bool { return p != nil && p.horizon >= 0 && p.groups[p.horizon].series }
