package forecast

import (
	"context"
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
)

// meter measures a forecast like a regression, and collects the track of each series.
type meter struct {
	*evaluator.LabelMeter
	spec   *tidemill.Spec
	keys   *windowed.SeriesKeyReader // nil if the rows lack the key
	tracks evalmetrics.ForecastsBySeries
}

// NewMeter implements tasks.Code.
func (Task) NewMeter(e *evaluator.Evaluator) (evaluator.Meter, error) {
	labels, err := evaluator.NewLabelMeter(e)
	return &meter{LabelMeter: labels, spec: e.Spec}, err
}

// Prepare implements evaluator.Meter.
func (m *meter) Prepare(schema *arrow.Schema, _ *tidemill.LabelSpec) error {
	m.keys, _ = windowed.NewSeriesKeyReader(m.spec, schema) // rows that bring their aggregates may lack the key
	return nil
}

// Predict implements evaluator.Meter.
func (m *meter) Predict(ctx context.Context, batch arrow.RecordBatch, labels, weights []float64) ([]float32, error) {
	forecasts, intervals, err := m.PredictIntervals(ctx, batch, labels, weights)
	if err != nil || m.keys == nil {
		return forecasts, err
	}
	keys, times, err := m.keys.Read(batch)
	if err != nil {
		return nil, err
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

// Finish implements evaluator.Meter.
func (m *meter) Finish(out *evaluator.Evaluation) {
	m.LabelMeter.Finish(out)
	out.Diagnostics.Tracks, out.Diagnostics.TrackShare = m.tracks.Result(), m.IntervalShare
}
