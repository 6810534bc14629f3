package forecast

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// meter measures a forecast like a regression, and collects the errors and the track of each series.
type meter struct {
	*evaluator.LabelMeter
	of     *evaluator.Evaluator
	spec   *tidemill.Spec
	keys   *windowed.SeriesKeyReader // nil if the rows lack the key
	tracks evalmetrics.ForecastsBySeries
	errors evalmetrics.SeriesErrorSums
	// baseline holds the baseline's forecast of each row so far. It is nil if the job has the constant baseline.
	baseline []float32
}

// NewMeter implements tasks.Code.
func (Task) NewMeter(e *evaluator.Evaluator) (evaluator.Meter, error) {
	labels, err := evaluator.NewLabelMeter(e)
	return &meter{LabelMeter: labels, of: e, spec: e.Spec}, err
}

// Prepare implements evaluator.Meter.
func (m *meter) Prepare(schema *arrow.Schema, _ *tidemill.LabelSpec) error {
	m.keys, _ = windowed.NewSeriesKeyReader(m.spec, schema) // rows that bring their aggregates may lack the key
	return nil
}

// Predict implements evaluator.Meter.
func (m *meter) Predict(ctx context.Context, batch arrow.RecordBatch, labels, weights []float64) ([]float32, error) {
	forecasts, intervals, err := m.PredictIntervals(ctx, batch, labels, weights)
	if err != nil {
		return nil, err
	}
	baselines, err := m.predictBaseline(ctx, batch)
	if err != nil || m.keys == nil {
		return forecasts, err
	}
	keys, times, err := m.keys.Read(batch)
	if err != nil {
		return nil, err
	}
	for i, baseline := range baselines {
		y := labels[i] - m.spec.Label.Offset
		own, other := float64(forecasts[i])-y, float64(baseline)-y
		row := evalmetrics.SeriesRow{Label: labels[i], Weight: weights[i], Error: own * own, BaselineError: other * other}
		m.errors.Add(keys[i], func() string { return m.keys.Name(batch, i) }, row)
	}
	for i := range min(len(times), len(labels)) {
		p := evalmetrics.ForecastPoint{Time: times[i], Actual: labels[i], Forecast: float64(forecasts[i]) + m.spec.Label.Offset, Low: math.NaN()}
		if intervals != nil {
			p.Low, p.High = intervals[i][0], intervals[i][1]
		}
		m.tracks.Add(keys[i], func() string { return m.keys.Name(batch, i) }, p)
	}
	return forecasts, nil
}

// predictBaseline returns the baseline's forecasts of a batch, without the label's offset, and adds them to m.baseline.
func (m *meter) predictBaseline(ctx context.Context, batch arrow.RecordBatch) ([]float32, error) {
	if !task.HasOwnBaseline(m.spec) || m.of.Named == nil {
		mean := float32(0)
		if len(m.of.Version.Baseline) > 0 {
			mean = m.of.Version.Baseline[0]
		}
		return slices.Repeat([]float32{mean}, int(batch.NumRows())), nil
	}
	_, columns, err := m.of.Named(ctx, batch, []string{predict.BaselineOutput})
	if err != nil {
		return nil, err
	}
	column, ok := columns[0].(*array.Float64)
	if !ok {
		return nil, fmt.Errorf("the output %s has the type %s", predict.BaselineOutput, columns[0].DataType())
	}
	first := len(m.baseline)
	for _, x := range column.Float64Values() {
		m.baseline = append(m.baseline, float32(x-m.spec.Label.Offset))
	}
	return m.baseline[first:], nil
}

// Baseline implements evaluator.BaselineMeter.
func (m *meter) Baseline() []float32 { return m.baseline }

// Finish implements evaluator.Meter.
func (m *meter) Finish(out *evaluator.Evaluation) {
	m.LabelMeter.Finish(out)
	out.Series = m.errors.Result()
	out.Diagnostics.Tracks, out.Diagnostics.TrackShare = m.tracks.Result(), m.IntervalShare
}
