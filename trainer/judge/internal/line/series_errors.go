package line

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// This file measures each series of a forecast, on the rows that are scored at the label delay. The gate stores the
// result with the served loss. The sums are not stored, because their size grows with the number of series.

// restartRowsPerSeries is the number of rows for each series after which a new judge replaces a stored result.
const restartRowsPerSeries = 7

// seriesErrors is the state of that measurement.
type seriesErrors struct {
	recent     evalmetrics.RecentSeriesErrors
	unreported int64 // number of rows that were added since the gate got a result
	reported   bool  // whether the gate has got a result from this judge
}

// addSeriesErrors adds rows with the labels and losses in e, if the job has series.
func (p *Driver) addSeriesErrors(rows arrow.RecordBatch, e *gate.Delayed) error {
	spec := &p.rows.Spec
	if !task.SimpleForecasts.In(spec) || p.line.Stuck() {
		return nil
	}
	reader, err := windowed.NewSeriesKeyReader(spec, rows.Schema())
	if err != nil {
		return err
	}
	keys, _, err := reader.Read(rows)
	if err != nil {
		return err
	}
	for i, loss := range e.Loss {
		r := evalmetrics.SeriesRow{Label: float64(e.Labels[i]) + spec.Label.Offset, Weight: 1, Error: 2 * float64(loss), BaselineError: 2 * float64(e.Prior[i])}
		if e.Weights != nil {
			r.Weight = float64(e.Weights[i])
		}
		if r.Weight == 0 {
			continue
		}
		p.series.recent.Add(keys[i], func() string { return reader.Name(rows, i) }, r, max(1, e.Stride))
	}
	p.series.unreported += int64(len(e.Loss))
	// A result takes time for each series, so one is computed only after as many rows.
	if last := p.line.SeriesErrors(); last == nil || p.series.unreported >= last.Series+last.ZeroSeries {
		p.reportSeriesErrors()
	}
	return nil
}

// withoutNewSeries returns the weights of rows, which may be nil, with 0 for the rows of new series. It is for the initial
// backlog, in whose first rows all series are new. Their errors would hide those of a short job's other rows.
func withoutNewSeries(m *predict.Model, rows arrow.RecordBatch, weights []float32) []float32 {
	if !task.SimpleForecasts.In(m.Spec()) || !task.HasOwnBaseline(m.Spec()) {
		return weights
	}
	states := predict.SeriesStates(m.Spec(), rows)
	defer states.Release()
	if weights == nil {
		weights = slices.Repeat([]float32{1}, states.Len())
	}
	for i := range weights {
		if states.Value(i) == series.New {
			weights[i] = 0
		}
	}
	return weights
}

// reportSeriesErrors passes the errors of the series to the gate, unless an earlier judge's result rests on many more rows.
func (p *Driver) reportSeriesErrors() {
	s, needed := &p.series, int64(1)
	if stored := p.line.SeriesErrors(); stored != nil && !s.reported {
		needed = min(stored.Rows, restartRowsPerSeries*(stored.Series+stored.ZeroSeries))
	}
	if s.unreported >= needed {
		p.line.SetSeriesErrors(s.recent.Result())
		s.unreported, s.reported = 0, true
	}
}
