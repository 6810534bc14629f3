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

// This file measures a forecast at each distance from its series' newest label. A sample of the scored rows is asked for again, with
// the labels of each distance. The model that answers is the one that served at the horizon.

// A DistanceLoss holds the quality of a contender's forecasts at one distance.
type DistanceLoss struct {
	Steps     int64                        `json:"steps"` // number of steps from the newest label that a forecast may use to its row
	Rows      int64                        `json:"rows"`
	Loss      float64                      `json:"loss"`
	Baseline  float64                      `json:"baseline"` // the loss of the baseline at that distance
	Quantiles *evalmetrics.QuantileMetrics `json:"quantiles,omitempty"`
}

// nearRows holds the sampled rows of the current chunk that have not been answered yet.
type nearRows struct {
	distances []int64             // nil if the contender has no near columns
	numbers   []int64             // the number of each row in the queue
	batches   []arrow.RecordBatch // the rows, with the near columns of each distance
	looker    windowed.Looker
}

// A nearAnswer is the answer to a row at one distance.
type nearAnswer struct {
	forecast, baseline float64
	quantiles          []float64
}

// prepareNearRows samples the usable rows of a chunk, which the pages include and the queue does not.
func (p *contenderRun) prepareNearRows(usable arrow.RecordBatch, ranks []int64) error {
	n := &p.near
	n.numbers, n.batches = nil, nil
	var chosen []int
	for i, rank := range ranks {
		if n.distances != nil && rank >= p.r.from && p.r.isMeasured(rank) {
			chosen, n.numbers = append(chosen, i), append(n.numbers, p.q.end+int64(i))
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
	for _, n.looker.Distance = range n.distances {
		batch, err := p.windows.Look(&n.looker, []*windowed.Pages{p.pages}, requests, 0)
		if err != nil {
			return err
		}
		n.batches = append(n.batches, batch)
	}
	return nil
}

// answerNearRows records the answers of a model and its baseline to the sampled rows. scored holds the losses of the rows from first on.
func (p *contenderRun) answerNearRows(model, baseline *predict.Scorer, first int64, scored []rowLosses) error {
	n, levels := &p.near, evalmetrics.DefaultQuantileLevels()
	count, _ := slices.BinarySearch(n.numbers, first+int64(len(scored)))
	if count == 0 {
		return nil
	}
	for k, batch := range n.batches {
		due := batch.NewSlice(0, int64(count))
		n.batches[k] = batch.NewSlice(int64(count), batch.NumRows())
		simple, _, err := baseline.Evaluate(due)
		if err != nil {
			return err
		}
		simple = slices.Clone(simple) // the model may be the baseline
		forecasts, _, err := model.Evaluate(due)
		if err != nil {
			return err
		}
		quantiles := model.Quantiles(forecasts, levels)
		for i, number := range n.numbers[:count] {
			a := nearAnswer{p.spec.Label.Offset + float64(forecasts[i]), p.spec.Label.Offset + float64(simple[i]), quantiles[i*len(levels):][:len(levels)]}
			scored[number-first].near = append(scored[number-first].near, a)
		}
	}
	n.numbers = n.numbers[count:]
	return nil
}

// distanceSums holds the weighted sums of one distance.
type distanceSums struct {
	steps, rows            int64
	weight, loss, baseline float64
	quantiles              *evalmetrics.QuantileAccumulator
}

// addNearAnswers adds the answers in s.answers to the sums of their distances.
func (s *scoreboard) addNearAnswers(label, weight float64) {
	for k, row := range s.answers {
		if row.near == nil {
			continue
		}
		if s.distances[k] == nil {
			p := s.players[k]
			for _, steps := range append(slices.Clip(p.near.distances), series.SimpleForecastsOf(p.spec).HorizonSteps()) {
				s.distances[k] = append(s.distances[k], distanceSums{steps: steps, quantiles: evalmetrics.NewQuantileAccumulator(evalmetrics.DefaultQuantileLevels())})
			}
		}
		for i, a := range append(row.near, nearAnswer{row.forecast, row.baseline, row.quantiles}) {
			sums := &s.distances[k][i]
			sums.rows++
			sums.weight += weight
			sums.loss += weight * (a.forecast - label) * (a.forecast - label)
			sums.baseline += weight * (a.baseline - label) * (a.baseline - label)
			sums.quantiles.Add(label, weight, a.quantiles)
		}
	}
}

// distanceLosses returns the means of the sums.
func distanceLosses(all []distanceSums) (losses []DistanceLoss) {
	for _, s := range all {
		if s.weight > 0 {
			losses = append(losses, DistanceLoss{Steps: s.steps, Rows: s.rows, Loss: s.loss / s.weight, Baseline: s.baseline / s.weight, Quantiles: s.quantiles.Result()})
		}
	}
	return losses
}

// distanceTables returns a table of the distances for each contender that has them.
func (r *Result) distanceTables() (tables []chart.Table) {
	for _, c := range r.All.Contenders {
		if c.Distances == nil {
			continue
		}
		t := chart.Table{
			Title: fmt.Sprintf("RMSE by the distance from the newest label, on %s rows", numtext.Count(c.Distances[0].Rows)),
			Head:  []string{"steps ahead", c.Name, baselineName, "80 % interval held"},
		}
		for _, d := range c.Distances {
			held := "–"
			if d.Quantiles != nil {
				held = fmt.Sprintf("%.1f %%", 100*d.Quantiles.Intervals[0].Coverage)
			}
			t.Rows = append(t.Rows, []string{numtext.Count(d.Steps), numtext.Short(r.lossInDisplayUnit(d.Loss)), numtext.Short(r.lossInDisplayUnit(d.Baseline)), held})
		}
		tables = append(tables, t)
	}
	return tables
}
