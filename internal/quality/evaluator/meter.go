package evaluator

import (
	"context"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
)

// A Meter is the part of one evaluation that depends on the job's task.
type Meter interface {
	// Prepare is called before the first labelled rows. It may change the label by which they are measured.
	Prepare(schema *arrow.Schema, label *tidemill.LabelSpec) error
	// Predict returns the predictions of rows, and records what the task measures besides.
	Predict(ctx context.Context, rows arrow.RecordBatch, labels, weights []float64) ([]float32, error)
	// Finish adds the task's metrics to those that follow from the predictions.
	Finish(*Evaluation)
}

// A BaselineMeter is the Meter of a task that supplies its own baseline.
type BaselineMeter interface {
	// Baseline returns the baseline's prediction for each row that Predict has answered, or nil if it is the constant.
	Baseline() []float32
}

// LabelMeter is the Meter of a model that predicts its label. It measures the model's quantiles, if there are any.
type LabelMeter struct {
	// IntervalShare is the share of the labels that the intervals of PredictIntervals are meant to hold, or 0.
	IntervalShare float64

	evaluator *Evaluator
	outputs   []string // names of the quantiles' outputs; nil if none are measured
	quantiles *evalmetrics.QuantileAccumulator
	low, high int // indexes of the two levels around the median; -1 if there are none
}

// NewLabelMeter returns a LabelMeter for the quantiles that e names, or else for the default ones.
func NewLabelMeter(e *Evaluator) (_ *LabelMeter, err error) {
	m, levels := &LabelMeter{evaluator: e, low: -1, high: -1}, e.Quantiles
	if levels == nil && (!engine.CanPredictQuantiles(e.Spec) || e.Constant || e.Named == nil) {
		return m, nil
	}
	if levels == nil {
		levels = evalmetrics.DefaultQuantileLevels()
	}
	levels = slices.Sorted(slices.Values(levels))
	if m.outputs, err = predict.QuantileOutputNames(levels); err != nil {
		return nil, err
	}
	if _, err := predict.OutputType(e.Spec, m.outputs[0]); err != nil {
		return nil, err
	}
	m.quantiles = evalmetrics.NewQuantileAccumulator(levels)
	if above := slices.IndexFunc(levels, func(level float64) bool { return level > 0.5 }); above > 0 && levels[0] < 0.5 {
		m.low, m.high = above-1, above
		if levels[m.low] == 0.5 {
			m.low--
		}
		m.IntervalShare = levels[m.high] - levels[m.low]
	}
	return m, nil
}

// Prepare implements Meter.
func (*LabelMeter) Prepare(*arrow.Schema, *tidemill.LabelSpec) error { return nil }

// Predict implements Meter.
func (m *LabelMeter) Predict(ctx context.Context, rows arrow.RecordBatch, labels, weights []float64) ([]float32, error) {
	predictions, _, err := m.PredictIntervals(ctx, rows, labels, weights)
	return predictions, err
}

// PredictIntervals is like Predict, and also returns the bounds of each row's interval if IntervalShare is not 0. The
// bounds are NaN while the model has no quantiles yet.
func (m *LabelMeter) PredictIntervals(ctx context.Context, rows arrow.RecordBatch, labels, weights []float64) (predictions []float32, intervals [][2]float64, err error) {
	if m.outputs == nil {
		predictions, err = m.evaluator.Predict(ctx, rows)
		return predictions, nil, err
	}
	predictions, columns, err := m.evaluator.Named(ctx, rows, m.outputs)
	if err != nil {
		return nil, nil, err
	}
	quantiles := make([]float64, len(columns))
	for i, y := range labels {
		for k, col := range columns {
			quantiles[k] = math.NaN()
			if numbers, ok := col.(*array.Float64); ok && col.IsValid(i) {
				quantiles[k] = numbers.Value(i)
			}
		}
		m.quantiles.Add(y, weights[i], quantiles)
		if m.low >= 0 {
			intervals = append(intervals, [2]float64{quantiles[m.low], quantiles[m.high]})
		}
	}
	return predictions, intervals, nil
}

// Finish implements Meter.
func (m *LabelMeter) Finish(out *Evaluation) { out.Quantiles = m.quantiles.Result() }
