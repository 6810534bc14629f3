package attribution

import (
	"math/rand/v2"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file computes the Shapley values of the columns of one row. Starting from a background row, the columns are
// switched to the row's values one at a time. A column's Shapley value is the change in score at its switch, averaged
// over background rows and column orders.
//
// Each order is also used in reverse. That makes the average exact if the score is a sum of terms of one or two columns
// each, as in linear models and factorisation machines. With up to four columns all orders are used, so the result is
// exact for any score.

const (
	mostOrders = 16        // limit on the pairs of column orders per background row
	mostPairs  = 256       // limit on the pairs of column orders over all background rows, unless all orders are used
	mostScored = 10_000    // limit on the synthetic rows that are scored to explain one row
	mostValues = 8_000_000 // limit on the total number of values in those synthetic rows
)

// Scorer appends the scores of rows, [rows × outputs], to dst.
type Scorer func(dst []float64, rows arrow.RecordBatch) ([]float64, error)

// shapleySampleSizes returns how many background rows to use for a row with the given number of columns, and how many pairs of
// column orders for each of them.
func shapleySampleSizes(columns, background int) (used, orders int) {
	scored := min(mostScored, mostValues/max(1, columns))
	each := 2 * max(1, columns-1) // number of rows scored per pair of orders
	used = min(background, max(1, scored/each))
	orders = min(mostOrders, max(1, scored/(each*max(1, used))))
	if all := permutationsUpToReversal(columns); len(all) > 0 {
		return used, min(orders, len(all))
	}
	return used, min(orders, max(1, mostPairs/max(1, used)))
}

// permutationsUpToReversal returns all permutations of the columns, keeping only one of each permutation and its reverse. It returns
// nil for fewer than two or more than four columns.
func permutationsUpToReversal(columns int) [][]int {
	const few = 4 // four columns have 12 pairs of orders; five would have more than mostOrders
	if columns < 2 || columns > few {
		return nil
	}
	all := [][]int{{0, 1}}
	for c := 2; c < columns; c++ {
		var longer [][]int
		for _, order := range all {
			for at := range c + 1 {
				longer = append(longer, slices.Insert(slices.Clone(order), at, c))
			}
		}
		all = longer
	}
	return all
}

// ShapleyPredictionCount returns the number of rows that ShapleyValues scores to explain a row with the given number of columns.
func ShapleyPredictionCount(columns, background int) int {
	used, orders := shapleySampleSizes(columns, background)
	return 1 + used + 2*used*orders*max(0, columns-1)
}

// ShapleyValues returns each column's contribution to the score of a single row, [columns+1 × outputs]. The last entry
// is the base value, the mean score of the background rows. The entries add up to the row's score.
//
// Both batches must have the same columns with the same types. After each batch of scoring, ShapleyValues calls next
// with the number of rows scored. The same arguments give the same result.
func ShapleyValues(row, background arrow.RecordBatch, score Scorer, next func(scored int) error) ([]float64, error) {
	columns := int(row.NumCols())
	used, orders := shapleySampleSizes(columns, int(background.NumRows()))
	both, err := concatBatches(row, background.NewSlice(0, int64(used)))
	if err != nil {
		return nil, err
	}
	defer both.Release()
	ends, err := score(nil, both)
	if err != nil {
		return nil, err
	}
	if err := next(1 + used); err != nil {
		return nil, err
	}
	outputs := len(ends) / (1 + used)
	out := make([]float64, (columns+1)*outputs)
	for i, x := range ends[outputs:] {
		out[columns*outputs+i%outputs] += x / float64(used)
	}
	chance, paths := rand.New(rand.NewPCG(1, 2)), make([][]int, 0, 2*orders)
	var scores []float64
	all := permutationsUpToReversal(columns)
	for b := range used {
		paths = paths[:0]
		for k := range orders {
			order := chance.Perm(columns)
			if len(all) == orders {
				order = all[k]
			}
			back := make([]int, columns)
			for i, c := range order {
				back[columns-1-i] = c
			}
			paths = append(paths, order, back)
		}
		if columns > 1 {
			mixed, err := shapleyPathRows(both, b+1, paths)
			if err != nil {
				return nil, err
			}
			scores, err = score(scores[:0], mixed)
			mixed.Release()
			if err != nil {
				return nil, err
			}
			if err := next(len(scores) / outputs); err != nil {
				return nil, err
			}
		}
		for p, order := range paths {
			last := ends[(b+1)*outputs : (b+2)*outputs]
			for i, c := range order {
				now := ends[:outputs]
				if i < columns-1 {
					at := (p*(columns-1) + i) * outputs
					now = scores[at : at+outputs]
				}
				for k := range now {
					out[c*outputs+k] += (now[k] - last[k]) / float64(used*len(paths))
				}
				last = now
			}
		}
	}
	return out, nil
}

// concatBatches concatenates two batches and releases the second.
func concatBatches(a, b arrow.RecordBatch) (arrow.RecordBatch, error) {
	defer b.Release()
	columns := make([]arrow.Array, a.NumCols())
	defer releaseArrays(columns)
	for c := range columns {
		var err error
		if columns[c], err = array.Concatenate([]arrow.Array{a.Column(c), b.Column(c)}, memory.DefaultAllocator); err != nil {
			return nil, err
		}
	}
	return array.NewRecordBatch(a.Schema(), columns, a.NumRows()+b.NumRows()), nil
}

// shapleyPathRows returns the intermediate rows from a background row to the explained row, for each column order in paths. The
// explained row is row 0 of the batch, and the argument other is the index of the background row. Each step takes one
// more column from the explained row.
func shapleyPathRows(both arrow.RecordBatch, other int, paths [][]int) (arrow.RecordBatch, error) {
	n := int(both.NumCols())
	columns, from := make([]arrow.Array, n), make([][]int, n)
	defer releaseArrays(columns)
	for _, order := range paths {
		for i, c := range order {
			for step := range n - 1 {
				at := other
				if i <= step {
					at = 0
				}
				from[c] = append(from[c], at)
			}
		}
	}
	for c := range columns {
		var err error
		if columns[c], err = columnValuesAtRows(both, c, from[c]); err != nil {
			return nil, err
		}
	}
	return array.NewRecordBatch(both.Schema(), columns, int64(len(paths)*(n-1))), nil
}

// columnValuesAtRows returns one column's values at the given rows. The caller releases the array.
func columnValuesAtRows(batch arrow.RecordBatch, column int, of []int) (arrow.Array, error) {
	alone := array.NewRecordBatch(arrow.NewSchema([]arrow.Field{batch.Schema().Field(column)}, nil), []arrow.Array{batch.Column(column)}, batch.NumRows())
	defer alone.Release()
	picked, err := rows.TakeByIndex(alone, of, nil)
	if err != nil {
		return nil, err
	}
	defer picked.Release()
	out := picked.Column(0)
	out.Retain()
	return out, nil
}

func releaseArrays(columns []arrow.Array) {
	for _, c := range columns {
		if c != nil {
			c.Release()
		}
	}
}
