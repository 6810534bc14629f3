package forecast

import (
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// NextOutputs returns the named outputs that accompany the forecasts of the next steps. levels may be empty.
func NextOutputs(s *tidemill.Spec, levels []float64, stale bool) ([]string, error) {
	if len(levels) == 0 {
		levels = defaultLevels(s)
	}
	names, err := predict.QuantileOutputNames(levels)
	for _, f := range predict.UsualOutputs(s) {
		names = append(names, f.Name)
	}
	if stale {
		names = append(names, predict.StaleOutput)
	}
	return names, err
}

// defaultLevels returns the quantiles between which TrackShare of the labels should lie, or nil if the model has none.
func defaultLevels(s *tidemill.Spec) []float64 {
	levels := []float64{0.1, 0.9}
	if _, err := predict.OutputType(s, predict.QuantileOutputName(levels[0])); err != nil {
		return nil
	}
	return levels
}

// maxFutureRows bounds the memory of a Future.
const maxFutureRows = 20_000_000

// A Future holds the requests for the next steps of some series. It holds only memory of the Go heap, and is not safe for
// concurrent use.
type Future struct {
	// Rows has one row for each series and step, series by series. Its columns are the key, the time, and the model's
	// other inputs.
	Rows arrow.RecordBatch
	// Notes tell the user which series were left out, and which values were assumed.
	Notes []string

	calendar *calendar
	series   []*recentSeries
	steps    []int64
	locals   []int64 // the local time of each row
}

// isLive reports whether a series has a label in the long span that ends at the newest label.
func (r *Recent) isLive(s *recentSeries) bool {
	return s.last.step > r.newest-r.layout.LongWindowSteps()
}

// Next returns the requests for the next n steps of each live series. It refuses steps beyond the horizon, unless stale is
// set. plan may be nil if the model needs no planned columns.
func (r *Recent) Next(n int, stale bool, plan *Plan) (*Future, error) {
	c := r.newCalendar()
	live := slices.DeleteFunc(slices.Clone(r.series), func(s *recentSeries) bool { return !r.isLive(s) })
	steps := c.stepsInHorizon(min(n, maxFutureRows))
	if len(steps) < n && !stale {
		return nil, tidemill.Invalid("%s forecasts up to %s, which is %s after its newest label: that is %d of the %d steps",
			"ask for fewer steps, raise label.delay to forecast further, or go beyond the horizon with predict --stale, or stale=True in Python",
			r.spec.Model, r.format(c.commonLocalTime(steps[len(steps)-1])), tidemill.Span{Time: r.spec.Label.Delay.Time}, len(steps), n)
	}
	if n > maxFutureRows/len(live) {
		return nil, tidemill.Invalid("%d steps of %s series are more than %s rows", "ask for fewer steps", n, count(len(live)), count(maxFutureRows))
	}
	steps = steps[:0]
	for step := range c.nextSteps() {
		if len(steps) == n {
			break
		}
		steps = append(steps, step)
	}

	f, err := c.newFuture(live, steps, plan)
	if err != nil {
		return nil, err
	}
	if left := len(r.series) - len(live); left > 0 {
		note := fmt.Sprintf("left out: %s of %s series, which had no label in the %d steps up to %s",
			count(left), count(len(r.series)), r.layout.LongWindowSteps(), r.format(r.steps[r.newest].local))
		if !r.whole {
			note += "; series that ended long before are not counted"
		}
		f.Notes = append(f.Notes, note)
	}
	return f, nil
}

// newFuture returns the requests for the given steps of some series.
func (c *calendar) newFuture(of []*recentSeries, steps []int64, plan *Plan) (*Future, error) {
	carried, err := c.carriedColumns(plan)
	if err != nil {
		return nil, err
	}
	f := &Future{calendar: c, series: of, steps: steps}
	var refs []rows.RowRef
	for _, s := range of {
		for _, step := range steps {
			refs = append(refs, s.row)
			f.locals = append(f.locals, c.localTime(s.last, step))
		}
	}
	last, err := rows.GatherFromBatches([]arrow.RecordBatch{c.lastRows}, refs, nil)
	if err != nil {
		return nil, err
	}

	var t columnList
	t.addFrom(last, c.keyColumns)
	for k, field := range c.plan.TimeFields() {
		col, err := c.timeColumn(k, f.locals)
		if err != nil {
			return nil, c.unwritableTimeError()
		}
		t.add(field, col)
	}
	if !f.hasItsSteps(t.batch()) {
		return nil, c.unwritableTimeError()
	}
	t.addFrom(last, carried)
	if len(carried) > 0 {
		f.Notes = append(f.Notes, "the values of "+strings.Join(carried, ", ")+" are those of each series' last row, because no series changes them")
	}
	if plan != nil {
		planned, err := f.joinPlan(plan)
		if err != nil {
			return nil, err
		}
		t.addFrom(planned, slices.DeleteFunc(slices.Clone(c.otherInputs), func(name string) bool { return slices.Contains(carried, name) }))
	}
	f.Rows = t.batch()
	return f, nil
}

// hasItsSteps reports whether the job reads the intended steps from the future's rows.
func (f *Future) hasItsSteps(batch arrow.RecordBatch) bool {
	times := f.calendar.plan.Times(nil, batch)
	for i, ms := range times {
		if f.calendar.stepAt(ms) != f.steps[i%len(f.steps)] {
			return false
		}
	}
	return len(times) == len(f.locals)
}

func (r *Recent) unwritableTimeError() error {
	var names []string
	for _, f := range r.plan.TimeFields() {
		names = append(names, f.Name)
	}
	return tidemill.Invalid("the times of the next steps cannot be written as the topic writes them in %s",
		"give the rows to forecast with --file, without --next", strings.Join(names, ", "))
}

// KeysAndTimes returns the columns of Rows that identify a row. With asText, timestamps become text.
func (f *Future) KeysAndTimes(asText bool) arrow.RecordBatch {
	var t columnList
	t.addFrom(f.Rows, f.calendar.keyColumns)
	for _, field := range f.calendar.plan.TimeFields() {
		if asText && field.Type.ID() == arrow.TIMESTAMP {
			t.add(arrow.Field{Name: field.Name, Type: arrow.BinaryTypes.String}, f.calendar.timestampTexts(field, f.locals))
		} else {
			t.add(field, columnNamed(f.Rows, field.Name))
		}
	}
	return t.batch()
}

// columnList collects the columns of a batch.
type columnList struct {
	fields  []arrow.Field
	columns []arrow.Array
}

func (t *columnList) add(f arrow.Field, col arrow.Array) {
	t.fields, t.columns = append(t.fields, f), append(t.columns, col)
}

func (t *columnList) addFrom(batch arrow.RecordBatch, names []string) {
	for _, name := range names {
		at := batch.Schema().FieldIndices(name)[0]
		t.add(batch.Schema().Field(at), batch.Column(at))
	}
}

func (t *columnList) batch() arrow.RecordBatch {
	return array.NewRecordBatch(arrow.NewSchema(t.fields, nil), t.columns, int64(t.columns[0].Len()))
}

func count(n int) string { return numtext.Count(int64(n)) }
