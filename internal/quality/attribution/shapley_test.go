package attribution

import (
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// numbers returns n rows of random numbers, with the given number of columns.
func numbers(n, columns int, r *rand.Rand) arrow.RecordBatch {
	fields, cols := make([]arrow.Field, columns), make([]arrow.Array, columns)
	defer rows.ReleaseAll(cols)
	for c := range columns {
		b := array.NewFloat64Builder(memory.DefaultAllocator)
		for range n {
			b.Append(r.NormFloat64())
		}
		fields[c], cols[c] = arrow.Field{Name: "x" + strconv.Itoa(c), Type: arrow.PrimitiveTypes.Float64}, b.NewArray()
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), cols, int64(n))
}

func cell(rows arrow.RecordBatch, row, column int) float64 {
	return rows.Column(column).(*array.Float64).Value(row)
}

// each returns a MixScorer that applies f to each row.
func each(f func(x []float64) []float64) MixScorer {
	return func(dst []float64, rows arrow.RecordBatch, mixes []feature.Mix) ([]float64, error) {
		x := make([]float64, rows.NumCols())
		for _, m := range mixes {
			for c := range x {
				x[c] = cell(rows, m.Other, c)
				if m.First[c] {
					x[c] = cell(rows, 0, c)
				}
			}
			dst = append(dst, f(x)...)
		}
		return dst, nil
	}
}

// shapley computes exact Shapley values from their definition, over all subsets of columns.
func shapley(row, background arrow.RecordBatch, f func(x []float64) []float64) []float64 {
	n, others := int(row.NumCols()), int(background.NumRows())
	mean := make([][]float64, 1<<n) // mean score, indexed by the bit set of columns that take the row's values
	for set := range mean {
		for b := range others {
			x := make([]float64, n)
			for c := range x {
				x[c] = cell(background, b, c)
				if set>>c&1 == 1 {
					x[c] = cell(row, 0, c)
				}
			}
			for k, y := range f(x) {
				if b == 0 {
					mean[set] = append(mean[set], 0)
				}
				mean[set][k] += y / float64(others)
			}
		}
	}
	outputs := len(mean[0])
	out := make([]float64, (n+1)*outputs)
	for set, with := range mean {
		for c := range n {
			if set>>c&1 == 0 {
				continue
			}
			size := bits.OnesCount(uint(set))
			weight := 1 / float64(n)
			for k := 1; k < size; k++ { // the Shapley weight is (size-1)!·(n-size)!/n!
				weight *= float64(k) / float64(n-k)
			}
			for k := range outputs {
				out[c*outputs+k] += weight * (with[k] - mean[set&^(1<<c)][k])
			}
		}
	}
	copy(out[n*outputs:], mean[0])
	return out
}

func TestContributionsAreShapleyValues(t *testing.T) {
	for name, test := range map[string]struct {
		f       func(x []float64) []float64
		within  float64
		columns int
	}{
		"one column":  {func(x []float64) []float64 { return []float64{3 * x[0]} }, 1e-12, 1},
		"linear":      {func(x []float64) []float64 { return []float64{1 + 2*x[0] - x[2], x[1] * x[1]} }, 1e-12, 5},
		"of pairs":    {func(x []float64) []float64 { return []float64{x[0]*x[1] + math.Abs(x[1]-x[3]) + x[2]} }, 1e-12, 4},
		"of all four": {func(x []float64) []float64 { return []float64{math.Tanh(x[0]*x[1]*x[2] + x[3])} }, 1e-12, 4},
		// With five columns the orders are sampled. 256 pairs of orders give a standard error of up to 0.03.
		"of all five": {func(x []float64) []float64 { return []float64{math.Tanh(x[0]*x[1]*x[2] + x[3]*x[4])} }, 0.06, 5},
	} {
		t.Run(name, func(t *testing.T) {
			r := rand.New(rand.NewPCG(5, 5)) // each case has its own generator, because map order is random
			background := numbers(16, test.columns, r)
			defer background.Release()
			for range 5 {
				row := numbers(1, test.columns, r)
				scored := 0
				got, err := ShapleyValues(row, background, each(test.f), func(n int) error { scored += n; return nil })
				if err != nil {
					t.Fatal(err)
				}
				want := shapley(row, background, test.f)
				for i := range want {
					if math.Abs(got[i]-want[i]) > test.within {
						t.Errorf("value %d: %v, want %v", i, got[i], want[i])
					}
				}
				answer, _ := each(test.f)(nil, row, []feature.Mix{{First: make([]bool, test.columns)}})
				for k, y := range answer {
					sum := 0.0
					for i := k; i < len(got); i += len(answer) {
						sum += got[i]
					}
					if math.Abs(sum-y) > 1e-12 {
						t.Errorf("they add up to %v, want %v", sum, y)
					}
				}
				if scored > ShapleyPredictionCount(test.columns, 16) {
					t.Errorf("%d rows were scored, and %d announced", scored, ShapleyPredictionCount(test.columns, 16))
				}
				if again, _ := ShapleyValues(row, background, each(test.f), func(int) error { return nil }); !slices.Equal(got, again) {
					t.Error("the same row gets other contributions")
				}
				row.Release()
			}
		})
	}
}

// However many columns there are, the work for a row is bounded.
func TestEffortIsBounded(t *testing.T) {
	for columns := 1; columns <= 4096; columns++ {
		scored := ShapleyPredictionCount(columns, 16)
		if scored > mostScored+17 || columns <= 2000 && scored*columns > mostValues+17*columns {
			t.Fatalf("%d columns: %d rows", columns, scored)
		}
	}
}

// A row gets few orders if they agree, and no step for a value that it shares with a background row.
func TestOnlyNeededRowsAreScored(t *testing.T) {
	const columns = 10
	r := rand.New(rand.NewPCG(6, 6))
	row, background := numbers(1, columns, r), numbers(16, columns, r)
	defer row.Release()
	defer background.Release()
	scored := func(background arrow.RecordBatch, f func(x []float64) float64) (n int) {
		score := each(func(x []float64) []float64 { return []float64{f(x)} })
		if _, err := ShapleyValues(row, background, score, func(more int) error { n += more; return nil }); err != nil {
			t.Fatal(err)
		}
		return n
	}
	pairs, deep := func(x []float64) float64 { return x[0]*x[1] + x[2] }, func(x []float64) float64 { return math.Sin(5 * x[0] * x[1] * x[2] * x[3]) }
	if n := scored(background, pairs); n != 17+(16+probedRows)*2*(columns-1) {
		t.Errorf("terms of two columns take %d rows", n)
	}
	if n := scored(background, deep); n < ShapleyPredictionCount(columns, 16)/2 {
		t.Errorf("a term of four columns takes only %d rows", n)
	}
	if n := scored(row, deep); n != 2 {
		t.Errorf("a row against itself takes %d rows", n)
	}
}
