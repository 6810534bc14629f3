package kernel

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// Products on parts of matrices give the same bits as whole products.
func TestPartsOfProducts(t *testing.T) {
	for _, level := range SupportedLevels() {
		r := rand.New(rand.NewPCG(8, 8))
		g := NewGemm(level)
		for n := range 70 {
			for _, s := range [][3]int{{16, n, 9}, {n, 16, 64}, {5, 7, n}} {
				m, n, k := s[0], s[1], s[2]

				// Test columns within a wider matrix, and check the neighbouring columns.
				const beside = 3
				ldc := n + beside
				a, aGuard := guarded(r, k*m)
				b, bGuard := guarded(r, k*n)
				wide, intact := guarded(r, m*ldc)
				part := make([]float32, 0, m*n)
				for i := range m {
					part = append(part, wide[i*ldc:][:n]...)
				}
				was := append([]float32(nil), wide...)
				if m > 0 {
					g.AddProductTransAToColumns(wide, ldc, a, b, m, n, k)
				}
				want := append([]float32(nil), part...)
				ordered(level, want, m, n, k, func(i, l int) float32 { return a[l*m+i] }, func(l, j int) float32 { return b[l*n+j] })
				for i := range m {
					sameBits(t, level, "columns", wide[i*ldc:][:n], want[i*n:(i+1)*n])
					sameBits(t, level, "what lies beside them", wide[i*ldc+n:(i+1)*ldc], was[i*ldc+n:(i+1)*ldc])
				}

				// Test a range of B's rows, packed by both Pack and PackTransposed.
				const before, after = 2, 1
				whole, wholeGuard := guarded(r, (before+k+after)*n)
				turned := make([]float32, len(whole))
				for l := range before + k + after {
					for j := range n {
						turned[j*(before+k+after)+l] = whole[l*n+j]
					}
				}
				x, _ := guarded(r, m*k)
				c, cGuard := guarded(r, m*n)
				want = make([]float32, m*n)
				ordered(level, want, m, n, k, func(i, l int) float32 { return x[i*k+l] }, func(l, j int) float32 { return whole[(before+l)*n+j] })
				for name, pack := range map[string]func(p *Panels){
					"rows": func(p *Panels) { p.Pack(whole) }, "turned rows": func(p *Panels) { p.PackTransposed(turned) },
				} {
					var p Panels
					p.Reset(level, Float32, n, before+k+after)
					pack(&p)
					g.MultiplySubmatrix(c, n, x, &p, m, Part{Row: before, Rows: k, Columns: n}, nil)
					sameBits(t, level, name, c, want)
				}
				for _, intact := range []func(*testing.T){aGuard, bGuard, intact, wholeGuard, cGuard} {
					intact(t)
				}
			}
		}
	}
}

// A product with a block of B matches that block of the whole product, and changes nothing outside it.
func TestPartNN(t *testing.T) {
	for _, level := range SupportedLevels() {
		r := rand.New(rand.NewPCG(9, 9))
		g := NewGemm(level)
		const k, n, beside = 40, 150, 3
		whole, _ := guarded(r, k*n)
		var p Panels
		p.Reset(level, Float32, n, k)
		p.Pack(whole)
		for m := range 40 {
			for _, part := range []Part{{3, 16, 64, 64}, {0, k, 32, 32}, {k - 1, 1, 0, 96}, {2, 7, 128, 22}, {1, 5, 96, 0}, {4, 0, 32, 64}} {
				for _, started := range []bool{false, true} {
					a, aGuard := guarded(r, m*part.Rows)
					ldc := part.Columns + beside
					wide, cGuard := guarded(r, m*ldc)
					was := append([]float32(nil), wide...)
					want := make([]float32, m*part.Columns)
					var start []float32
					if started {
						start, _ = guarded(r, part.Columns)
						for i := range m {
							copy(want[i*part.Columns:], start)
						}
					}
					ordered(level, want, m, part.Columns, part.Rows, func(i, l int) float32 { return a[i*part.Rows+l] },
						func(l, j int) float32 { return whole[(part.Row+l)*n+part.Column+j] })
					g.MultiplySubmatrix(wide, ldc, a, &p, m, part, start)
					for i := range m {
						sameBits(t, level, "part", wide[i*ldc:][:part.Columns], want[i*part.Columns:(i+1)*part.Columns])
						sameBits(t, level, "what lies beside it", wide[i*ldc+part.Columns:(i+1)*ldc], was[i*ldc+part.Columns:(i+1)*ldc])
					}
					aGuard(t)
					cGuard(t)
				}
			}
		}
	}
}

// ordered is the reference matrix product. It adds A·B to c [m × n], summing in ascending order of the shared index and
// rounding as the given instruction level does.
func ordered(level Level, c []float32, m, n, k int, a, b func(i, j int) float32) {
	for i := range m {
		for j := range n {
			s := c[i*n+j]
			for l := range k {
				x, y := a(i, l), b(l, j)
				if level == Generic {
					s += float32(x * y)
				} else {
					s = fma(x, y, s)
				}
			}
			c[i*n+j] = s
		}
	}
}

// BenchmarkParts uses the shapes of a network's first layer when it is computed once per distinct id: 48 ids with
// embeddings of length 16, and 64 of the layer's units at a time.
func BenchmarkParts(b *testing.B) {
	const ids, units, dim, width = 48, 64, 16, 256
	r := rand.New(rand.NewPCG(5, 5))
	for _, level := range SupportedLevels() {
		g := NewGemm(level)
		sums, _ := guarded(r, ids*units)
		embeddings, _ := guarded(r, ids*dim)
		dw, _ := guarded(r, dim*width)
		weight, _ := guarded(r, dim*width)
		grads, _ := guarded(r, ids*dim)
		var p Panels
		p.Reset(level, Float32, dim, width)
		p.PackTransposed(weight)
		run := func(name string, do func()) {
			b.Run(fmt.Sprintf("level=%v/op=%s", level, name), func(b *testing.B) {
				for b.Loop() {
					do()
				}
				b.ReportMetric(2*ids*units*dim*float64(b.N)/float64(b.Elapsed().Nanoseconds()), "GFLOP/s")
			})
		}
		first, _ := guarded(r, dim*width)
		var q Panels
		q.Reset(level, Float32, width, dim)
		q.Pack(first)
		run("first", func() {
			g.MultiplySubmatrix(sums, units, embeddings, &q, ids, Part{Rows: dim, Column: 64, Columns: units}, nil)
		})
		run("ColumnsTN", func() { g.AddProductTransAToColumns(dw, width, embeddings, sums, dim, units, ids) })
		run("PartNN", func() { g.MultiplySubmatrix(grads, dim, sums, &p, ids, Part{Row: 64, Rows: units, Columns: dim}, nil) })
	}
}
