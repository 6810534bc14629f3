package autospec

import (
	"context"
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/trial"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A delayedHoldout has at most this many rows to train on, and to score.
const holdoutTrained, holdoutScored = 10_000, 8000

// A row's stratum is the sum of these, or unusedRow.
const positiveRow, scoredRow, unusedRow = 1, 2, 4

// delayedHoldout is a sample of rows with their windows. The rows to train on are followed by rows to score, which begin one label delay
// later. Each class of a binary label gets up to half of either part.
type delayedHoldout struct {
	rows    arrow.RecordBatch      // nil if there are too few
	trained int64                  // number of rows to train on
	scored  []uint8                // stratum of each row to score
	share   [unusedRow + 1]float64 // share of each stratum's rows that were taken
}

// holdoutPeriods holds event times in Unix milliseconds. Rows in [from, end) are trained on, and rows from scoredFrom on are scored.
type holdoutPeriods struct{ from, end, scoredFrom int64 }

// newDelayedHoldout computes the windows of s over all rows of log, and samples them. times has the time of each row. The caller
// releases the result's rows.
func newDelayedHoldout(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch, times []int64, periods holdoutPeriods) (*delayedHoldout, error) {
	plan, err := windowed.Compile(s, schema, nil)
	if err != nil {
		return nil, err
	}
	h := &delayedHoldout{}
	strata, err := h.stratify(s, schema, log, times, periods)
	if err != nil {
		return nil, err
	}
	var parts []arrow.RecordBatch
	defer func() { rows.ReleaseAll(parts) }()
	var due [len(h.share)]float64
	pages, next := plan.NewPagesWithLimit(trial.MaxPages), int64(0)
	for _, rec := range log {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		b, err := plan.Follow(pages, tidemill.Batch{Range: tidemill.Range{First: next, Next: next + rec.NumRows()}, Rows: rows.Retained(rec)})
		if err != nil {
			return nil, err
		}
		next = b.Range.Next
		var taken []int
		for i := range int(b.Rows.NumRows()) {
			k := strata[b.Offset(i)]
			if due[k] += h.share[k]; due[k] < 1 {
				continue
			}
			due[k]--
			taken = append(taken, i)
			if k < scoredRow {
				h.trained++
			} else {
				h.scored = append(h.scored, k)
			}
		}
		part, err := rows.TakeByIndex(b.Rows, taken, nil)
		b.Rows.Release()
		if err != nil {
			return nil, err
		}
		parts = append(parts, part)
	}
	if h.trained >= minEarlierRows && len(h.scored) >= minEarlierRows {
		h.rows, err = rows.Concat(parts, nil)
	}
	return h, err
}

// stratify returns the stratum of each row, and sets h.share.
func (h *delayedHoldout) stratify(s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch, times []int64, periods holdoutPeriods) ([]uint8, error) {
	reader, err := feature.NewLabelReader(s, schema)
	if err != nil {
		return nil, err
	}
	strata := make([]uint8, 0, len(times))
	var size [len(h.share)]float64
	for _, rec := range log {
		labels, _, err := reader.Read(rec)
		if err != nil {
			return nil, err
		}
		for _, y := range labels {
			t, k := times[len(strata)], uint8(0)
			if s.Label.Type == tidemill.Binary && y > 0.5 {
				k = positiveRow
			}
			switch {
			case math.IsNaN(y) || t < periods.from:
				k = unusedRow
			case t < periods.end && size[scoredRow]+size[scoredRow+positiveRow] == 0:
			case t >= periods.scoredFrom && times[max(0, len(strata)-1)] >= periods.end: // a single wrong time does not begin the scoring
				k += scoredRow
			default:
				k = unusedRow
			}
			strata = append(strata, k)
			size[k]++
		}
	}
	for k, most := range []float64{holdoutTrained, holdoutTrained, holdoutScored, holdoutScored} {
		if size[k] > 0 {
			h.share[k] = min(1, max(most/2, most-size[k^positiveRow])/size[k])
		}
	}
	return strata, nil
}

// model returns the Model of s, whose windows the rows must have.
func (h *delayedHoldout) model(s *tidemill.Spec) trial.Model {
	return trial.Sample{Schema: h.rows.Schema(), Batches: []arrow.RecordBatch{h.rows}}.Holdout(s, h.trained, h.undoSampling)
}

// undoSampling turns each loss into the row's part in the loss over all rows. It takes the sampling out of the predicted odds, and weights a
// row by the rows that it stands for.
func (h *delayedHoldout) undoSampling(scores *trial.Scores) {
	losses := scores.Losses[h.trained:]
	for i, k := range h.scored {
		if own, other := h.share[k&positiveRow], h.share[k&positiveRow^positiveRow]; own > 0 && other > 0 {
			losses[i] = math.Log1p(math.Expm1(losses[i]) * own / other)
		}
		losses[i] /= h.share[k]
	}
}
