package evaluator

import (
	"context"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
)

// forecastCollector measures the quantiles of a regression, and collects the tracks of its series.
type forecastCollector struct {
	outputs []string // names of the quantiles' outputs; nil if none are measured
	sheet   *evalmetrics.QuantileAccumulator
	// low and high are the indexes of the levels that bound the interval of the tracks; -1 if there is none.
	low, high int
	share     float64
	keys      *windowed.SeriesKeyReader // nil without series
	tracks    evalmetrics.ForecastsBySeries
}

// chooseForecastQuantiles chooses the quantiles to measure.
func (e *Evaluator) chooseForecastQuantiles() (err error) {
	f, levels := &e.forecasts, e.Quantiles
	f.low, f.high = -1, -1
	if levels == nil && (!engine.CanPredictQuantiles(e.Spec) || e.Constant || e.Named == nil) {
		return nil
	}
	if levels == nil {
		levels = evalmetrics.DefaultQuantileLevels()
	}
	levels = slices.Sorted(slices.Values(levels))
	if f.outputs, err = predict.QuantileOutputNames(levels); err != nil {
		return err
	}
	if _, err := predict.OutputType(e.Spec, f.outputs[0]); err != nil {
		return err
	}
	f.sheet = evalmetrics.NewQuantileAccumulator(levels)
	if above := slices.IndexFunc(levels, func(level float64) bool { return level > 0.5 }); above > 0 && levels[0] < 0.5 {
		f.low, f.high = above-1, above
		if levels[f.low] == 0.5 {
			f.low--
		}
		f.share = levels[f.high] - levels[f.low]
	}
	return nil
}

// predict returns the predictions of labelled rows, and records their quantiles.
func (e *Evaluator) predict(ctx context.Context, batch arrow.RecordBatch, labels, weights []float64) (got []float32, err error) {
	if !e.Spec.HasLabel() {
		return e.scoreAndRecordAlerts(ctx, batch, labels)
	}
	f := &e.forecasts
	var columns []arrow.Array
	if f.outputs == nil {
		got, err = e.Predict(ctx, batch)
	} else {
		got, columns, err = e.Named(ctx, batch, f.outputs)
	}
	if err != nil || f.outputs == nil && f.keys == nil {
		return got, err
	}

	var keys []uint64
	var times []int64
	if f.keys != nil {
		if keys, times, err = f.keys.Read(batch); err != nil {
			return nil, err
		}
	}
	quantiles := make([]float64, len(columns))
	for i, y := range labels {
		for k, col := range columns {
			quantiles[k] = math.NaN()
			if numbers, ok := col.(*array.Float64); ok && col.IsValid(i) {
				quantiles[k] = numbers.Value(i)
			}
		}
		if f.sheet != nil {
			f.sheet.Add(y, weights[i], quantiles)
		}
		if i < len(times) {
			p := evalmetrics.ForecastPoint{Time: times[i], Actual: y, Forecast: float64(got[i]) + e.Spec.Label.Offset, Low: math.NaN()}
			if f.low >= 0 {
				p.Low, p.High = quantiles[f.low], quantiles[f.high]
			}
			f.tracks.Add(keys[i], func() string { return f.keys.Name(batch, i) }, p)
		}
	}
	return got, nil
}

// countStaleRowsAndDropFlag counts the stale rows of a batch, and returns the batch without the column that marks them, so that
// the model answers them. The caller releases the result.
func (e *Evaluator) countStaleRowsAndDropFlag(batch arrow.RecordBatch) arrow.RecordBatch {
	for _, stale := range windowed.StaleSeriesRowMask(e.Spec, batch) {
		if stale {
			e.out.Stale++
		}
	}
	return selectColumns(batch, func(name string) bool { return !e.isStaleRowFlagColumn(name) })
}

func (e *Evaluator) isStaleRowFlagColumn(column string) bool {
	return e.Spec.Series.On() && column == windowed.StaleStepsColumnName(e.Spec)
}
