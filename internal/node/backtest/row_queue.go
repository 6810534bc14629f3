package backtest

import (
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

// A rowQueue holds a contender's usable rows until their labels have been learned. Rows are numbered from 0 in the order
// of the history, and the queue holds the rows from first up to end. They are garbage-collected, so the queue never
// calls Release.
type rowQueue struct {
	first, end int64
	blocks     []queuedRowBlock
	// The following slices have one element per row, starting at row first.
	ranks, times    []int64
	labels, weights []float32
	// For each row, answered holds the loss of the newest accepted model when the row was predicted, and prior holds
	// the loss of the constant baseline at that time. Both are NaN for a row that no version has predicted. The value
	// in prior is also NaN if the gate must not use the row to measure the loss under the label delay.
	answered, prior []float32
}

// A queuedRowBlock holds consecutive rows of a queue, with their windowed aggregates.
type queuedRowBlock struct {
	first int64
	rows  arrow.RecordBatch
}

// add appends rows. weights is empty if all weights are 1.
func (q *rowQueue) add(rows arrow.RecordBatch, ranks, times []int64, labels, weights []float32) {
	if len(ranks) == 0 {
		return
	}
	if len(weights) == 0 {
		weights = slices.Repeat([]float32{1}, len(ranks))
	}
	q.blocks, q.end = append(q.blocks, queuedRowBlock{q.end, rows}), q.end+int64(len(ranks))
	q.ranks, q.labels, q.weights = append(q.ranks, ranks...), append(q.labels, labels...), append(q.weights, weights...)
	unknown := slices.Repeat([]float32{float32(math.NaN())}, len(ranks))
	q.times, q.answered, q.prior = append(q.times, times...), append(q.answered, unknown...), append(q.prior, unknown...)
}

// dropBlocksBefore removes the blocks that end at or before the given row.
func (q *rowQueue) dropBlocksBefore(row int64) {
	for len(q.blocks) > 0 && q.first+q.blocks[0].rows.NumRows() <= row {
		n := q.blocks[0].rows.NumRows()
		q.blocks[0] = queuedRowBlock{}
		q.first, q.blocks = q.first+n, q.blocks[1:]
		q.ranks, q.times, q.labels, q.weights = q.ranks[n:], q.times[n:], q.labels[n:], q.weights[n:]
		q.answered, q.prior = q.answered[n:], q.prior[n:]
	}
}

// rankAmongAllPastRows converts a row's number in the queue to its position in the whole history, which includes unusable rows.
func (q *rowQueue) rankAmongAllPastRows(row int64) int64 { return q.ranks[row-q.first] }

// countRowsBeforeRank returns how many of the queue's rows precede the given position in the history, including rows that the queue
// has already dropped.
func (q *rowQueue) countRowsBeforeRank(rank int64) int64 {
	i, _ := slices.BinarySearch(q.ranks, rank)
	return q.first + int64(i)
}

// sliceRows returns the elements of one of the queue's slices for the rows from first up to next.
func (q *rowQueue) sliceRows(values []float32, first, next int64) []float32 {
	return values[first-q.first : next-q.first]
}

// blockContainingRow returns the block that contains a row.
func (q *rowQueue) blockContainingRow(row int64) queuedRowBlock {
	i, found := slices.BinarySearchFunc(q.blocks, row, func(b queuedRowBlock, row int64) int { return int(b.first - row) })
	if !found {
		i--
	}
	return q.blocks[i]
}

// rowScorer is the part of predict.Scorer and predict.Live that scores rows.
type rowScorer interface {
	Evaluate(rows arrow.RecordBatch) (predictions, losses []float32, err error)
	Quantiles(predictions []float32, levels []float64) []float64
}

// modelOutputs are a model's predictions and losses on consecutive rows.
type modelOutputs struct {
	predictions, losses []float32
	// If levels is set, quantiles holds the quantiles at them, [rows × levels].
	levels, quantiles []float64
}

// predictionsAt returns the predictions for the i-th row.
func (o *modelOutputs) predictionsAt(i int) []float32 {
	k := len(o.predictions) / len(o.losses)
	return o.predictions[i*k : (i+1)*k]
}

// scoreRowRange scores the rows from first up to next and stores the results in out, reusing its memory.
func (q *rowQueue) scoreRowRange(out *modelOutputs, by rowScorer, first, next int64) error {
	out.predictions, out.losses, out.quantiles = out.predictions[:0], out.losses[:0], out.quantiles[:0]
	return q.forEachSlice(first, next, func(rows arrow.RecordBatch) error {
		predictions, losses, err := by.Evaluate(rows)
		if err == nil && out.levels != nil {
			out.quantiles = append(out.quantiles, by.Quantiles(predictions, out.levels)...)
		}
		out.predictions, out.losses = append(out.predictions, predictions...), append(out.losses, losses...)
		return err
	})
}

// baselineLosses returns the losses of a version's baseline on the rows from first up to next, given the constant
// baseline's losses. typical is as in gate.Answered.
func (q *rowQueue) baselineLosses(v *frozenVersion, first, next int64, constant []float32) (losses, typical []float32, err error) {
	if v.Baseline() == nil {
		return constant, nil, nil
	}
	err = q.forEachSlice(first, next, func(rows arrow.RecordBatch) error {
		own, usual, err := v.BaselineLosses(rows, nil)
		losses, typical = append(losses, own...), append(typical, usual...)
		return err
	})
	return losses, typical, err
}

// forEachSlice calls f with the rows from first up to next, in one slice per block.
func (q *rowQueue) forEachSlice(first, next int64, f func(arrow.RecordBatch) error) error {
	for first < next {
		b := q.blockContainingRow(first)
		end := min(next, b.first+b.rows.NumRows())
		rows := b.rows.NewSlice(first-b.first, end-b.first)
		err := f(rows)
		rows.Release()
		if err != nil {
			return err
		}
		first = end
	}
	return nil
}
