package attribution

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

const (
	// WordsScored is the largest number of rows that WordContributions scores.
	WordsScored = 2 * maxWords
	maxWords    = 1024
	wordOrders  = 8        // limit on the pairs of word orders, each an order and its reverse
	wordBytes   = 32 << 20 // limit on the total size of the scored texts
	textsAtOnce = 64
)

// Scorer appends the scores of rows, [rows × outputs], to dst.
type Scorer func(dst []float64, rows arrow.RecordBatch) ([]float64, error)

// A WordContribution is the contribution of one word of a text to a row's score.
type WordContribution struct {
	Word   string
	Values []float64 // contribution to the score, indexed by model output
}

// WordContributions returns the Shapley values of the distinct words of a text, the largest first. The argument row is a batch of
// one row, and at is the index of its text column. The argument words holds that text, split as the model splits it,
// and separator joins the words again.
//
// The other columns keep their values, so the result adds up to the row's score minus its score with an empty text. In
// a very long text only the first words get a value, and the others stay in every variant. The callback next receives
// progress, as in ShapleyValues.
func WordContributions(row arrow.RecordBatch, at int, words []string, separator string, score Scorer, next func(scored int) error) ([]WordContribution, error) {
	size, index := 1, map[string]int{}
	for _, w := range words {
		size += len(w) + len(separator)
	}
	texts := max(4, min(WordsScored, wordBytes/size))
	var out []WordContribution
	players := make([]int, len(words)) // for each word of the text, its index in the result, or -1 if it gets no value
	for i, w := range words {
		p, ok := index[w]
		if !ok {
			p = -1
			if len(out) < texts/2-1 {
				p, out = len(out), append(out, WordContribution{Word: w})
			}
			index[w] = p
		}
		players[i] = p
	}
	n := len(out)
	if n == 0 {
		return nil, nil
	}
	chance, paths := rand.New(rand.NewPCG(1, 2)), 2*min(wordOrders, texts/(2*n+2))
	var order []int
	for path := range paths {
		if path%2 == 0 {
			order = chance.Perm(n)
		} else {
			slices.Reverse(order)
		}
		rank := make([]int, n)
		for k, p := range order {
			rank[p] = k
		}
		var scores []float64 // scores of the texts that contain the first 0, 1, … n words of the order
		for from := 0; from <= n; from += textsAtOnce {
			var variants []string
			for present := from; present <= n && present < from+textsAtOnce; present++ {
				var kept []string
				for i, p := range players {
					if p < 0 || rank[p] < present {
						kept = append(kept, words[i])
					}
				}
				variants = append(variants, strings.Join(kept, separator))
			}
			var err error
			if scores, err = scoreTextVariantsOfRow(scores, row, at, variants, score); err != nil {
				return nil, err
			}
			if err := next(len(variants)); err != nil {
				return nil, err
			}
		}
		outputs := len(scores) / (n + 1)
		for k, p := range order {
			if out[p].Values == nil {
				out[p].Values = make([]float64, outputs)
			}
			for o := range outputs {
				out[p].Values[o] += (scores[(k+1)*outputs+o] - scores[k*outputs+o]) / float64(paths)
			}
		}
	}
	largest := func(w WordContribution) float64 { return math.Max(slices.Max(w.Values), -slices.Min(w.Values)) }
	slices.SortStableFunc(out, func(a, b WordContribution) int { return cmp.Compare(largest(b), largest(a)) })
	return out, nil
}

// scoreTextVariantsOfRow scores one copy of row per text, with the text in the column with index at. It appends the scores to dst.
func scoreTextVariantsOfRow(dst []float64, row arrow.RecordBatch, at int, texts []string, score Scorer) ([]float64, error) {
	repeated, err := rows.TakeByIndex(row, make([]int, len(texts)), nil)
	if err != nil {
		return nil, err
	}
	defer repeated.Release()
	b := array.NewStringBuilder(memory.DefaultAllocator)
	defer b.Release()
	b.AppendValues(texts, nil)
	column := b.NewArray()
	defer column.Release()
	batch, err := repeated.SetColumn(at, column)
	if err != nil {
		return nil, err
	}
	defer batch.Release()
	return score(dst, batch)
}
