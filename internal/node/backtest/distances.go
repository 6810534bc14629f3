package backtest

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/chart"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// This file measures how a forecast's quality depends on its distance: the number of steps from the series' newest label to the row. A
// sample of the scored rows is forecast again for each distance, with the labels that would be known then. All these forecasts come
// from the model that forecast the row at the full horizon.

// A DistanceLoss holds the quality of the forecasts that one model of a backtest makes a given number of steps ahead.
type DistanceLoss struct {
	StepsAhead   int64                        `json:"steps"` // number of steps from the newest label that a forecast may use to its row
	RowCount     int64                        `json:"rows"`
	Loss         float64                      `json:"loss"`     // mean squared error
	BaselineLoss float64                      `json:"baseline"` // mean squared error of the baseline on the same rows
	Quantiles    *evalmetrics.QuantileMetrics `json:"quantiles,omitempty"`
}

// shortRangeSample holds a sample of rows that the backtest forecasts several times, to measure the error at each number of steps ahead. It
// has one batch for each number of steps. All batches have the same rows, in the order of scoringQueuePositions.
type shortRangeSample struct {
	stepsAheadToMeasure   []int64 // the numbers of steps ahead to measure; nil if the model does not forecast below its horizon
	scoringQueuePositions []int64 // the position of each row in the queue of rows that the model has to score, ascending
	// batchesByStepsAhead[k] holds the rows with the inputs that a prediction request would have stepsAheadToMeasure[k] steps ahead.
	batchesByStepsAhead   []arrow.RecordBatch
	windowAggregateReader windowed.Looker // computes the rows' inputs from the windowed aggregates, for a given number of steps ahead
}

// A shortRangeForecast holds the forecasts for one row at one distance from its series' newest label.
type shortRangeForecast struct {
	forecast, baselineForecast float64
	quantiles                  []float64
}

// prepareNearRows picks the rows on which short-range forecasts are measured, and computes the inputs that they would have at each number
// of steps ahead. Call it after the rows are added to the windowed aggregates (p.windows.Pages), and before they are queued for scoring.
func (p *contenderRun) prepareNearRows(usable arrow.RecordBatch, ranks []int64) error {
	n := &p.near
	n.scoringQueuePositions, n.batchesByStepsAhead = nil, nil
	var chosen []int
	for i, rank := range ranks {
		if n.stepsAheadToMeasure != nil && rank >= p.r.from && p.r.isMeasured(rank) {
			chosen, n.scoringQueuePositions = append(chosen, i), append(n.scoringQueuePositions, p.q.end+int64(i))
		}
	}
	if chosen == nil {
		return nil
	}
	sample, err := rows.TakeByIndex(usable, chosen, nil)
	if err != nil {
		return err
	}
	var (
		fields  []arrow.Field
		columns []arrow.Array
	)
	replaced := series.SimpleForecastsOf(p.spec).NearColumnNames()
	for i, f := range sample.Schema().Fields() {
		if !slices.Contains(replaced, f.Name) {
			fields, columns = append(fields, f), append(columns, sample.Column(i))
		}
	}
	requests := array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, sample.NumRows())
	for _, n.windowAggregateReader.Distance = range n.stepsAheadToMeasure {
		batch, err := p.windows.Plan.Look(&n.windowAggregateReader, []*windowed.Pages{p.windows.Pages}, requests, 0)
		if err != nil {
			return err
		}
		n.batchesByStepsAhead = append(n.batchesByStepsAhead, batch)
	}
	return nil
}

// answerNearRows forecasts the sampled rows at each measured number of steps ahead, with a model and with its baseline. It stores the
// forecasts in scored. scored[i] belongs to the row whose position in the scoring queue is first+i.
func (p *contenderRun) answerNearRows(model, baseline *predict.Scorer, first int64, scored []rowLosses) error {
	n, levels := &p.near, evalmetrics.DefaultQuantileLevels()
	count, _ := slices.BinarySearch(n.scoringQueuePositions, first+int64(len(scored)))
	if count == 0 {
		return nil
	}
	for k, batch := range n.batchesByStepsAhead {
		due := batch.NewSlice(0, int64(count))
		n.batchesByStepsAhead[k] = batch.NewSlice(int64(count), batch.NumRows())
		simple, _, err := baseline.Evaluate(due)
		if err != nil {
			return err
		}
		simple = slices.Clone(simple) // the next Evaluate overwrites the slice if model and baseline are the same scorer
		forecasts, _, err := model.Evaluate(due)
		if err != nil {
			return err
		}
		quantiles := model.Quantiles(forecasts, levels)
		for i, number := range n.scoringQueuePositions[:count] {
			a := shortRangeForecast{p.spec.Label.Offset + float64(forecasts[i]), p.spec.Label.Offset + float64(simple[i]), quantiles[i*len(levels):][:len(levels)]}
			scored[number-first].near = append(scored[number-first].near, a)
		}
	}
	n.scoringQueuePositions = n.scoringQueuePositions[count:]
	return nil
}

// distanceSums accumulates the errors of the forecasts that are made a given number of steps ahead.
type distanceSums struct {
	stepsAhead, rowCount                                int64
	weightSum, squaredErrorSum, baselineSquaredErrorSum float64
	quantileMetrics                                     *evalmetrics.QuantileAccumulator
}

// addNearAnswers adds the errors of each model's forecasts for the current row to the sums that are kept for each number of steps ahead.
func (s *scoreboard) addNearAnswers(label, weight float64) {
	for k, row := range s.answers {
		if row.near == nil {
			continue
		}
		if s.distances[k] == nil {
			p := s.players[k]
			for _, steps := range append(slices.Clip(p.near.stepsAheadToMeasure), series.SimpleForecastsOf(p.spec).HorizonSteps()) {
				s.distances[k] = append(s.distances[k], distanceSums{stepsAhead: steps, quantileMetrics: evalmetrics.NewQuantileAccumulator(evalmetrics.DefaultQuantileLevels())})
			}
		}
		for i, a := range append(row.near, shortRangeForecast{row.forecast, row.baseline, row.quantiles}) {
			sums := &s.distances[k][i]
			sums.rowCount++
			sums.weightSum += weight
			sums.squaredErrorSum += weight * (a.forecast - label) * (a.forecast - label)
			sums.baselineSquaredErrorSum += weight * (a.baselineForecast - label) * (a.baselineForecast - label)
			sums.quantileMetrics.Add(label, weight, a.quantiles)
		}
	}
}

// distanceLosses returns the mean squared errors for each number of steps ahead at which rows were forecast.
func distanceLosses(all []distanceSums) (losses []DistanceLoss) {
	for _, s := range all {
		if s.weightSum > 0 {
			losses = append(losses, DistanceLoss{
				StepsAhead: s.stepsAhead, RowCount: s.rowCount, Quantiles: s.quantileMetrics.Result(),
				Loss: s.squaredErrorSum / s.weightSum, BaselineLoss: s.baselineSquaredErrorSum / s.weightSum,
			})
		}
	}
	return losses
}

// distanceTables returns a table of the error by the number of steps ahead, for each model for which that was measured.
func (r *Result) distanceTables() (tables []chart.Table) {
	for _, c := range r.All.Contenders {
		if c.Distances == nil {
			continue
		}
		t := chart.Table{
			Title: fmt.Sprintf("RMSE by the distance from the newest label, on %s rows", numtext.Count(c.Distances[0].RowCount)),
			Head:  []string{"steps ahead", c.Name, baselineName, "80 % interval held"},
		}
		for _, d := range c.Distances {
			held := "–"
			if d.Quantiles != nil {
				held = fmt.Sprintf("%.1f %%", 100*d.Quantiles.Intervals[0].Coverage)
			}
			t.Rows = append(t.Rows, []string{numtext.Count(d.StepsAhead), numtext.Short(r.lossInDisplayUnit(d.Loss)), numtext.Short(r.lossInDisplayUnit(d.BaselineLoss)), held})
		}
		tables = append(tables, t)
	}
	return tables
}
