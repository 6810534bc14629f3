package attribution

import (
	"math"
	"math/rand/v2"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file computes the Shapley values of the columns of one row. Starting from a background row, the columns are
// switched to the row's values one at a time. A column's Shapley value is the change in score at its switch, averaged
// over background rows and column orders.
//
// Each order is also used in reverse. That makes the average exact if the score is a sum of terms of one or two columns
// each, as in linear models and factorisation machines. With up to four columns all orders are used, so the result is
// exact for any score. With more, a few background rows first get two pairs of orders. The difference between their results shows how
// many pairs the row needs.
//
// # Feature contributions
//
// An explanation must add up to the prediction, work for every model, and cost other requests nothing. Contributions are therefore Shapley
// values of the input columns, on the log-odds or the regression output.
//
// They are computed by predicting rows that take some columns from the explained row and the others from a background row, so engines need
// no support for them. Derived features count towards their source column. The words of a text get Shapley values in the same way, with an
// empty text as their background. Log-odds come from the engine's log loss, since a float32 probability near 1 is too coarse.
//
// Column orders are sampled in pairs, each with its reverse, which is exact for models whose terms involve at most two columns. Each
// background row gets one pair, and four of them a second. Their differences show how many more are needed for a standard error of 2.5 % of
// the contributions. A column that equals the background row's is not switched. Wide models get fewer pairs and background rows, so that a
// row costs at most 10,000 predictions.
//
// Rejected:
//   - An algorithm per kind of model. It is faster, but is one more place that must know every engine.
//   - Column means as the background. Categories have no mean.
//   - A background stored with each version. Training would pay for it, and earlier versions would lack it.
//   - Recent requests as the background. Replicas would give different answers.
//
// Limits. If the topic's first rows are untypical, so is the base value. Correlated columns are mixed into combinations that never occur.

const (
	mostOrders = 16        // limit on the pairs of column orders per background row
	mostPairs  = 256       // limit on the pairs of column orders over all background rows, unless all orders are used
	mostScored = 10_000    // limit on the synthetic rows that are scored to explain one row
	mostValues = 8_000_000 // limit on the total number of values in those synthetic rows

	// orderError is the standard error that the choice of orders may cause, as a share of the contributions' Euclidean norm. The choice of
	// 16 background rows causes about 20 %.
	orderError   = 0.025
	probedRows   = 4   // number of background rows that get two pairs of orders in any case
	scoredAtOnce = 256 // number of synthetic rows from which a batch is scored
)

// A MixScorer appends the scores of mixed rows, [mixes × outputs], to dst.
type MixScorer func(dst []float64, rows arrow.RecordBatch, mixes []feature.Mix) ([]float64, error)

// shapleySampleSizes returns how many background rows to use for a row with the given number of columns, and how many pairs of
// column orders each of them gets at most.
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

// ShapleyPredictionCount returns the largest number of rows that ShapleyValues scores to explain a row with the given number of columns.
func ShapleyPredictionCount(columns, background int) int {
	used, orders := shapleySampleSizes(columns, background)
	return 1 + used + 2*used*orders*max(0, columns-1)
}

// ShapleyValues returns each column's contribution to the score of a single row, [columns+1 × outputs]. The last entry
// is the base value, the mean score of the background rows. The entries add up to the row's score.
//
// Both batches must have the same columns with the same types. After each batch of scoring, ShapleyValues calls next
// with the number of rows scored. The same arguments give the same result.
func ShapleyValues(row, background arrow.RecordBatch, score MixScorer, next func(scored int) error) ([]float64, error) {
	columns := int(row.NumCols())
	used, most := shapleySampleSizes(columns, int(background.NumRows()))
	some := background.NewSlice(0, int64(used))
	defer some.Release()
	both, err := rows.Concat([]arrow.RecordBatch{row, some}, nil)
	if err != nil {
		return nil, err
	}
	defer both.Release()
	e := &shapleyEstimate{rows: both, score: score, next: next, chance: rand.New(rand.NewPCG(1, 2))}
	if all := permutationsUpToReversal(columns); len(all) == most {
		e.allOrders = all
	}
	if err := e.begin(); err != nil {
		return nil, err
	}
	if e.allOrders == nil && most > 1 {
		if err := e.addPairs(1, 2); err != nil {
			return nil, err
		}
		most = min(most, e.neededPairs())
	}
	if err := e.addPairs(most, most); err != nil {
		return nil, err
	}
	return e.mean(), nil
}

// A shapleyEstimate holds the pairs of orders that have been scored for one row.
type shapleyEstimate struct {
	rows      arrow.RecordBatch // the explained row, and then the background rows
	score     MixScorer
	next      func(scored int) error
	chance    *rand.Rand
	allOrders [][]int // nil if the orders are drawn

	own         []float64 // score of the explained row
	backgrounds []backgroundRow

	waiting []orderPair // the pairs whose steps are in mixes
	mixes   []feature.Mix
	scores  []float64
}

type backgroundRow struct {
	score   []float64
	differs []bool      // for each column, whether its value is not that of the explained row; only such a switch changes the score
	pairs   [][]float64 // for each pair of orders, the contributions that it gives, [columns × outputs]
}

// An orderPair is an order of the differing columns of a background row, and stands for its reverse too.
type orderPair struct {
	background *backgroundRow
	order      []int
	values     []float64 // its element of background.pairs
}

// begin scores the unmixed rows.
func (e *shapleyEstimate) begin() error {
	n, none := int(e.rows.NumRows()), make([]bool, e.rows.NumCols())
	for i := range n {
		e.mixes = append(e.mixes, feature.Mix{Other: i, First: none})
	}
	ends, err := e.score(nil, e.rows, e.mixes)
	if err != nil {
		return err
	}
	outputs := len(ends) / n
	e.own, e.mixes = ends[:outputs], e.mixes[:0]
	for i := 1; i < n; i++ {
		b := backgroundRow{score: ends[i*outputs : (i+1)*outputs]}
		for _, column := range e.rows.Columns() {
			b.differs = append(b.differs, !array.SliceEqual(column, 0, 1, column, int64(i), int64(i+1)))
		}
		e.backgrounds = append(e.backgrounds, b)
	}
	return e.next(n)
}

// addPairs scores pairs of orders until each background row has the given number, and each of the first probedRows the second.
func (e *shapleyEstimate) addPairs(each, probed int) error {
	for i := range e.backgrounds {
		b := &e.backgrounds[i]
		for len(b.pairs) < each || (i < probedRows && len(b.pairs) < probed) {
			e.queuePair(b, i+1)
			if len(e.mixes) < scoredAtOnce {
				continue
			}
			if err := e.scoreWaiting(); err != nil {
				return err
			}
		}
	}
	return e.scoreWaiting()
}

// queuePair chooses the next pair of orders for b, which is at the given index of e.rows, and appends its intermediate rows to e.mixes.
func (e *shapleyEstimate) queuePair(b *backgroundRow, index int) {
	columns := len(b.differs)
	order := e.chance.Perm(columns)
	if e.allOrders != nil {
		copy(order, e.allOrders[len(b.pairs)])
	}
	order = slices.DeleteFunc(order, func(c int) bool { return !b.differs[c] })
	values := make([]float64, columns*len(e.own))
	b.pairs, e.waiting = append(b.pairs, values), append(e.waiting, orderPair{b, order, values})
	for range 2 {
		switched := make([]bool, columns)
		for _, c := range order[:max(0, len(order)-1)] {
			switched[c] = true
			e.mixes = append(e.mixes, feature.Mix{Other: index, First: slices.Clone(switched)})
		}
		slices.Reverse(order)
	}
}

// scoreWaiting scores e.mixes, and fills in the values of the waiting pairs.
func (e *shapleyEstimate) scoreWaiting() (err error) {
	scored, outputs := len(e.mixes), len(e.own)
	if scored > 0 {
		if e.scores, err = e.score(e.scores[:0], e.rows, e.mixes); err != nil {
			return err
		}
	}
	scores := e.scores
	for _, p := range e.waiting {
		for range 2 {
			last := p.background.score
			for i, c := range p.order {
				now := e.own
				if i < len(p.order)-1 {
					now, scores = scores[:outputs], scores[outputs:]
				}
				for k := range now {
					p.values[c*outputs+k] += (now[k] - last[k]) / 2
				}
				last = now
			}
			slices.Reverse(p.order)
		}
	}
	e.waiting, e.mixes = e.waiting[:0], e.mixes[:0]
	return e.next(scored)
}

// neededPairs returns the number of pairs for each background row that brings the standard error down to orderError.
func (e *shapleyEstimate) neededPairs() int {
	probed := e.backgrounds[:min(len(e.backgrounds), probedRows)]
	var variance, squares float64
	for _, b := range probed {
		for i, x := range b.pairs[0] {
			variance += (x - b.pairs[1][i]) * (x - b.pairs[1][i]) / float64(2*len(probed))
		}
	}
	mean := e.mean()
	for _, x := range mean[:len(mean)-len(e.own)] {
		squares += x * x
	}
	if variance == 0 {
		return 1
	}
	if needed := variance / (float64(len(e.backgrounds)) * orderError * orderError * squares); needed < mostOrders {
		return int(math.Ceil(needed))
	}
	return mostOrders
}

// mean returns the result of ShapleyValues.
func (e *shapleyEstimate) mean() []float64 {
	base, n := int(e.rows.NumCols())*len(e.own), float64(len(e.backgrounds))
	out := make([]float64, base+len(e.own))
	for _, b := range e.backgrounds {
		for _, values := range b.pairs {
			for i, x := range values {
				out[i] += x / (n * float64(len(b.pairs)))
			}
		}
		for k, x := range b.score {
			out[base+k] += x / n
		}
	}
	return out
}
