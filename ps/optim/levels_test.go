package optim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// leveled is a Rule that can run at a chosen instruction level. Every optimizer implements it.
type leveled interface {
	Rule
	apply(level kernel.Level, w, state, g []float32, scale float32)
}

// Every instruction level gives the same bits as plain Go, for any values and any row length, and writes nothing
// outside the row. The bit pattern of a NaN is unspecified.
func TestLevelsHaveTheSameBits(t *testing.T) {
	special := []float32{0, float32(math.Copysign(0, -1)), math.MaxFloat32, -math.MaxFloat32, 0x1p-126, -0x1p-127, 1e-30, 1e19, float32(math.NaN())}
	rapid.Check(t, func(t *rapid.T) {
		rule := rapid.Custom(drawRule).Draw(t, "rule").(leveled)
		dim := rapid.IntRange(0, 40).Draw(t, "dim")
		seed := rapid.Uint64().Draw(t, "seed")
		wild := rapid.Bool().Draw(t, "wild")
		var rows [][]float32
		for _, level := range kernel.SupportedLevels() {
			r := rand.New(rand.NewPCG(seed, 0))
			draw := func(v []float32) {
				for i := range v {
					v[i] = float32(r.NormFloat64())
					switch r.IntN(12) {
					case 0:
						v[i] = 0
					case 1:
						if wild {
							v[i] = special[r.IntN(len(special))]
						}
					}
				}
			}
			const guard = 77
			n := rule.StateLen(dim)
			row, g := make([]float32, dim+n+2), make([]float32, dim)
			row[dim], row[dim+1+n] = guard, guard
			w, state := row[:dim:dim], row[dim+1:dim+1+n:dim+1+n]
			draw(w)
			rule.Init(state, w)
			for range 4 {
				draw(g)
				rule.apply(level, w, state, g, r.Float32())
			}
			rows = append(rows, row)
		}
		for l, row := range rows[1:] {
			for i, v := range row {
				if want := rows[0][i]; math.Float32bits(v) != math.Float32bits(want) && (v == v || want == want) {
					t.Fatalf("%#v at %v, dim %d: value %d of weights, guard, state, guard is %v, plain Go has %v", rule, kernel.SupportedLevels()[l+1], dim, i, v, want)
				}
			}
		}
	})
}

// Updating many rows at once gives the same result as updating them one by one, and writes nothing outside the rows.
func TestRowsTogetherAsOneByOne(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rule := rapid.Custom(drawRule).Draw(t, "rule").(leveled)
		dim := rapid.IntRange(1, 70).Draw(t, "dim")
		n := rapid.IntRange(0, 9).Draw(t, "rows")
		r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		state := rule.StateLen(dim)
		width := dim + state + r.IntN(3) // includes padding that must not be overwritten
		begin := make([]float32, n*width)
		grads := make([][]float32, n)
		for i := range n {
			row := begin[i*width : (i+1)*width]
			for k := range row {
				row[k] = float32(r.NormFloat64())
			}
			rule.Init(row[dim:dim+state], row[:dim])
			grads[i] = make([]float32, dim)
			for k := range dim {
				if r.IntN(8) > 0 {
					grads[i][k] = float32(r.NormFloat64())
				}
			}
		}
		want := slices.Clone(begin)
		for range 3 {
			for i, g := range grads {
				row := want[i*width:]
				rule.apply(kernel.Generic, row[:dim], row[dim:dim+state], g, 0.5)
			}
		}
		for _, level := range kernel.SupportedLevels() {
			got := slices.Clone(begin)
			rows, gradients := make([]*float32, n), make([]*float32, n)
			for i := range rows {
				rows[i], gradients[i] = &got[i*width], &grads[i][0]
			}
			for range 3 {
				applyRows(level, rule, rows, gradients, dim, 0.5)
			}
			for i, v := range got {
				if math.Float32bits(v) != math.Float32bits(want[i]) {
					t.Fatalf("%#v at %v, dim %d: value %d of row %d is %v, one by one %v", rule, level, dim, i%width, i/width, v, want[i])
				}
			}
		}
	})
}

// The boosted Adagrad has the same bits at every level and for every length, also if its state holds special values.
func TestBoostedAdagradWithSpecialValues(t *testing.T) {
	inf := float32(math.Inf(1))
	values := []float32{
		0, float32(math.Copysign(0, -1)), 1, -0.5, 1e-3, 1e19, -1e-30, 0x1p-126, 0x1p-127, -0x1p-149,
		math.MaxFloat32, -math.MaxFloat32, inf, -inf, float32(math.NaN()),
	}
	same := func(a, b float32) bool { return math.Float32bits(a) == math.Float32bits(b) || (a != a && b != b) }
	r := rand.New(rand.NewPCG(1, 2))
	for dim := range 68 {
		for range 50 {
			plain := Adagrad{LR: 0.1, Epsilon: 1e-10, L2: float32(r.IntN(2)), Memory: float32(100 * r.IntN(2))}
			rule, scale := boostedAdagrad{plain: plain, boost: r.Float32()}, float32(r.IntN(3))
			begin := make([]float32, 4*dim) // the weights, two groups of state, and the gradient
			for i := range begin {
				begin[i] = values[r.IntN(len(values))]
			}
			want := slices.Clone(begin)
			rule.apply(kernel.Generic, want[:dim], want[dim:3*dim], want[3*dim:], scale)
			for _, level := range kernel.SupportedLevels() {
				got := slices.Clone(begin)
				rule.apply(level, got[:dim], got[dim:3*dim], got[3*dim:], scale)
				if !slices.EqualFunc(got, want, same) {
					t.Fatalf("%#v at %v: %v became %v, want %v", rule, level, begin, got, want)
				}
			}
		}
	}
}

func BenchmarkApplyByLevel(b *testing.B) {
	r := rand.New(rand.NewPCG(1, 1))
	rules := []leveled{
		SGD{LR: 0.1}, Momentum{LR: 0.1, Momentum: 0.9}, Adagrad{LR: 0.1, Initial: 0.1, Epsilon: 1e-10},
		RMSProp{LR: 0.01, Rho: 0.9, Epsilon: 1e-8}, Adam{LR: 0.001, Beta1: 0.9, Beta2: 0.999, Epsilon: 1e-8}, FTRL{Alpha: 0.1, Beta: 1, L1: 0.01},
		boostedAdagrad{plain: Adagrad{LR: 0.1, Initial: 0.1, Epsilon: 1e-10}, boost: 0.1},
	}
	for _, rule := range rules {
		for _, dim := range []int{1, 4, 17, 64, 1024} {
			for _, level := range kernel.SupportedLevels() {
				b.Run(fmt.Sprintf("%T/dim=%d/level=%v", rule, dim, level), func(b *testing.B) {
					// Cycle through several rows. Updating the same row again would stall on the previous write.
					const rows = 64
					n := rule.StateLen(dim)
					table, g := make([]float32, rows*(dim+n)), make([]float32, dim)
					for i := range g {
						g[i] = float32(r.NormFloat64())
					}
					for i := range rows {
						row := table[i*(dim+n):][:dim+n]
						rule.Init(row[dim:], row[:dim])
					}
					for i := 0; b.Loop(); i++ {
						row := table[i%rows*(dim+n):][:dim+n]
						rule.apply(level, row[:dim], row[dim:], g, 1)
					}
					b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*dim), "ns/value")
				})
			}
		}
	}
}
