package kernel

import (
	"math"
	"math/rand/v2"
	"testing"
)

// At each level, the functions over several rows give the same bits as the single-row functions that their comments
// name.
func TestRowsAreTheirParts(t *testing.T) {
	for _, level := range SupportedLevels() {
		r := rand.New(rand.NewPCG(5, 5))
		for dim := range 70 {
			for _, n := range []int{0, 1, 5} {
				const table = 4
				stride := dim + r.IntN(3)
				v, vGuard := guarded(r, table*stride+dim)
				grads, gGuard := guarded(r, len(v))
				rows := Rows{V: v, Stride: stride, Dim: dim}
				for range n {
					rows.Index = append(rows.Index, int32(r.IntN(table))) // some rows occur twice
					rows.X = append(rows.X, float32(r.NormFloat64()))
				}
				dst, dGuard := guarded(r, n*dim)
				sum, sGuard := guarded(r, dim)
				squares, qGuard := guarded(r, dim)
				dstride := dim + 2
				d, _ := guarded(r, n*dstride)
				const scale = 0.37

				wantDst := make([]float32, n*dim)
				wantSum, wantSquares := append([]float32(nil), sum...), append([]float32(nil), squares...)
				for j := range n {
					level.Axpy(wantDst[j*dim:(j+1)*dim], rows.X[j], rows.row(j))
					level.AxpySquares(wantSum, wantSquares, rows.X[j], rows.row(j))
				}
				was := append([]float32(nil), sum...)
				wasSquares := append([]float32(nil), squares...)
				level.SumFactors(sum, squares, nil, rows)
				sameBits(t, level, "sum", sum, wantSum)
				sameBits(t, level, "squares", squares, wantSquares)
				copy(sum, was)
				copy(squares, wasSquares)
				level.SumFactors(sum, squares, dst, rows)
				sameBits(t, level, "sum beside gathering", sum, wantSum)
				sameBits(t, level, "squares beside gathering", squares, wantSquares)
				sameBits(t, level, "gathered beside sums", dst, wantDst)
				clear(dst)
				level.GatherRows(dst, rows)
				sameBits(t, level, "gathered", dst, wantDst)

				norms, nGuard := guarded(r, n)
				wantNorms := make([]float32, n)
				for j := range n {
					wantNorms[j] = level.Dot(dst[j*dim:(j+1)*dim], dst[j*dim:(j+1)*dim])
				}
				level.Squares(norms, dst)
				sameBits(t, level, "squares of rows", norms, wantNorms)

				level.DotRows(norms, sum, rows)
				for j, got := range norms {
					want := wantNorms[j] + Generic.Dot(sum, rows.row(j))
					if math.Abs(float64(got-want)) > 1e-4*(1+math.Abs(float64(want))) {
						t.Fatalf("%v: dot product of row %d of %d values is %v, want %v", level, j, dim, got, want)
					}
				}

				for _, form := range []string{"rows", "factors", "both"} {
					want := append([]float32(nil), grads...)
					for j := range n {
						g := want[int(rows.Index[j])*stride:][:dim]
						if form != "rows" {
							level.FactorGrad(g, rows.row(j), sum, float32(scale*rows.X[j]), rows.X[j])
						}
						if form != "factors" {
							level.Axpy(g, rows.X[j], d[j*dstride:][:dim])
						}
					}
					switch form {
					case "rows":
						level.ScatterRows(grads, rows, d, dstride)
					case "factors":
						level.ScatterFactors(grads, rows, sum, scale, nil, 0)
					default:
						level.ScatterFactors(grads, rows, sum, scale, d, dstride)
					}
					sameBits(t, level, "scattered "+form, grads, want)
				}
				for _, intact := range []func(*testing.T){vGuard, gGuard, dGuard, sGuard, qGuard, nGuard} {
					intact(t)
				}
			}
		}
	}
}

func sameBits(t *testing.T, level Level, what string, got, want []float32) {
	t.Helper()
	for i, v := range want {
		if math.Float32bits(got[i]) != math.Float32bits(v) {
			t.Fatalf("%v, %s: value %d of %d is %v, want %v", level, what, i, len(want), got[i], v)
		}
	}
}

func TestRowsAreChecked(t *testing.T) {
	v, x := make([]float32, 6), []float32{1, 1}
	for name, f := range map[string]func(l Level){
		"beyond":   func(l Level) { l.GatherRows(make([]float32, 4), Rows{v, []int32{0, 3}, x, 2, 2}) },
		"negative": func(l Level) { l.GatherRows(make([]float32, 4), Rows{v, []int32{0, -1}, x, 2, 2}) },
		"factors":  func(l Level) { l.GatherRows(make([]float32, 4), Rows{v, []int32{0, 1}, x[:1], 2, 2}) },
		"sum":      func(l Level) { l.SumFactors(v[:1], v[:2], nil, Rows{v, []int32{0, 1}, x, 2, 2}) },
		"grads":    func(l Level) { l.ScatterFactors(v[:4], Rows{v, []int32{0, 1}, x, 2, 2}, v[:2], 1, nil, 0) },
		"d":        func(l Level) { l.ScatterRows(v, Rows{nil, []int32{0, 1}, x, 2, 2}, v[:3], 2) },
	} {
		for _, level := range SupportedLevels() {
			refused(t, level, name, func() { f(level) })
		}
	}
}

// SumGroups gives the same bits as adding the rows in order.
func TestGroups(t *testing.T) {
	for _, level := range SupportedLevels() {
		r := rand.New(rand.NewPCG(6, 6))
		for width := range 150 {
			const rows = 9
			src, sGuard := guarded(r, rows*width)
			var g Groups
			of := g.Reset(rows)
			var sums []float32
			groups := 0
			for i := range rows {
				group := r.IntN(min(4, groups+1))
				of[i] = int32(group)
				row := src[i*width : (i+1)*width]
				if group == groups {
					sums = append(sums, row...)
					groups++
				} else {
					for j, v := range row {
						sums[group*width+j] += v
					}
				}
			}
			g.Finish(groups)
			from := r.IntN(groups + 1)
			to := from + r.IntN(groups+1-from)
			dst, dGuard := guarded(r, (to-from)*width)
			level.SumGroups(dst, src, &g, from, to, width)
			sameBits(t, level, "sums of groups", dst, sums[from*width:to*width])
			sGuard(t)
			dGuard(t)
		}
		var g, open Groups
		clear(g.Reset(2))
		g.Finish(1)
		clear(open.Reset(1))
		for name, f := range map[string]func(){
			"a group that there is not": func() { open.Finish(0) },
			"a group without rows":      func() { open.Finish(2) },
			"fewer rows":                func() { level.SumGroups(make([]float32, 2), make([]float32, 2), &g, 0, 1, 2) },
			"more groups":               func() { level.SumGroups(make([]float32, 4), make([]float32, 4), &g, 0, 2, 2) },
		} {
			refused(t, level, name, f)
		}
	}
}

// AddShared adds each group's shared row to its members, one matrix after another.
func TestShared(t *testing.T) {
	for _, level := range SupportedLevels() {
		r := rand.New(rand.NewPCG(4, 4))
		for width := range 150 {
			const rows, beside = 7, 2
			ldc := width + beside
			dst, intact := guarded(r, rows*ldc)
			want := append([]float32(nil), dst...)
			groups := make([]Groups, r.IntN(12))
			var from []Shared
			for k := range groups {
				of, most := groups[k].Reset(rows), 0
				for i := range of {
					of[i] = int32(r.IntN(most + 1))
					most = max(most, int(of[i])+1)
				}
				groups[k].Finish(most)
				v, _ := guarded(r, most*width)
				from = append(from, Shared{v, &groups[k]})
				for i, group := range of {
					for j := range width {
						want[i*ldc+j] += v[int(group)*width+j]
					}
				}
			}
			level.AddShared(dst, ldc, width, from)
			sameBits(t, level, "sums", dst, want)
			intact(t)
		}
		var g, fewer Groups
		clear(g.Reset(2))
		g.Finish(1)
		clear(fewer.Reset(1))
		fewer.Finish(1)
		v := make([]float32, 4)
		for name, f := range map[string]func(){
			"a matrix without a row for each group": func() { level.AddShared(v, 2, 2, []Shared{{v[:1], &g}}) },
			"groups of other rows":                  func() { level.AddShared(v, 2, 2, []Shared{{v[:2], &g}, {v[:2], &fewer}}) },
			"too short a destination":               func() { level.AddShared(v[:3], 2, 2, []Shared{{v[:2], &g}}) },
			"rows that overlap":                     func() { level.AddShared(v, 1, 2, []Shared{{v[:2], &g}}) },
		} {
			refused(t, level, name, f)
		}
	}
}

// refused fails the test unless f panics.
func refused(t *testing.T, level Level, what string, f func()) {
	t.Helper()
	defer func() {
		if recover() == nil {
			t.Errorf("%s at %v: not refused", what, level)
		}
	}()
	f()
}
