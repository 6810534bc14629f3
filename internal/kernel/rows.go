package kernel

import "math"

// Rows are rows of a table with a factor each: row j is X[j]·V[Index[j]·Stride:][:Dim]. V begins at
// the first row's first value that matters. Nothing but the loops over them keeps its slices.
type Rows struct {
	V           []float32
	Index       []int32
	X           []float32 // len(Index)
	Stride, Dim int
}

// check panics where rows lie beyond V, or for destinations of another length.
func (r *Rows) check(op string) {
	if len(r.X) != len(r.Index) || r.Dim < 0 || r.Stride < 0 {
		panic("kernel: " + op + ": a factor is missing")
	}
	last := int32(-1)
	for _, i := range r.Index {
		if i < 0 {
			panic("kernel: " + op + ": negative row")
		}
		last = max(last, i)
	}
	if last >= 0 && int(last)*r.Stride+r.Dim > len(r.V) {
		panic("kernel: " + op + ": rows beyond their table")
	}
}

func (r *Rows) row(j int) []float32 { return r.V[int(r.Index[j])*r.Stride:][:r.Dim] }

// GatherRows copies rows to dst, one after the other: dst[j·Dim+i] = 0 + X[j]·v[i].
func (l Level) GatherRows(dst []float32, r Rows) {
	r.check("GatherRows")
	checkLen("GatherRows", len(dst), len(r.Index)*r.Dim)
	if len(dst) == 0 {
		return
	}
	if l != Generic {
		gatherRowsAt(l, dst, &r)
		return
	}
	for j := range r.Index {
		d := dst[j*r.Dim : (j+1)*r.Dim]
		clear(d)
		l.Axpy(d, r.X[j], r.row(j))
	}
}

// SumFactors is AxpySquares of each row in turn, and with dst GatherRows too.
func (l Level) SumFactors(sum, squares, dst []float32, r Rows) {
	r.check("SumFactors")
	checkLen("SumFactors", len(sum), r.Dim)
	checkLen("SumFactors", len(squares), r.Dim)
	if dst != nil {
		checkLen("SumFactors", len(dst), len(r.Index)*r.Dim)
	}
	if len(r.Index) == 0 || r.Dim == 0 {
		return
	}
	if l != Generic {
		sumFactorsAt(l, sum, squares, dst, &r)
		return
	}
	for j := range r.Index {
		if dst != nil {
			d := dst[j*r.Dim : (j+1)*r.Dim]
			clear(d)
			l.Axpy(d, r.X[j], r.row(j))
		}
		l.AxpySquares(sum, squares, r.X[j], r.row(j))
	}
}

// DotRows adds the dot product of row j with q to dst[j]. r.X is not used.
func (l Level) DotRows(dst, q []float32, r Rows) {
	r.X = dst
	r.check("DotRows")
	checkLen("DotRows", len(q), r.Dim)
	if len(r.Index) == 0 || r.Dim == 0 {
		return
	}
	if l != Generic {
		dotRowsAt(l, dst, q, &r)
		return
	}
	for j := range r.Index {
		dst[j] += l.Dot(q, r.row(j))
	}
}

// ScatterRows adds to rows of grads, which lie as those of r: grad[i] += X[j]·d[j·stride+i].
// r.V is not used.
func (l Level) ScatterRows(grads []float32, r Rows, d []float32, stride int) {
	r.V = grads
	r.check("ScatterRows")
	r.checkStrided("ScatterRows", d, stride)
	if len(r.Index) == 0 || r.Dim == 0 {
		return
	}
	if l != Generic {
		scatterRowsAt(l, &r, d, stride)
		return
	}
	for j := range r.Index {
		l.Axpy(r.row(j), r.X[j], d[j*stride:][:r.Dim])
	}
}

func (r *Rows) checkStrided(op string, d []float32, stride int) {
	if n := len(r.Index); n > 0 && (stride < 0 || (n-1)*stride+r.Dim > len(d)) {
		panic("kernel: " + op + ": fewer gradients than rows")
	}
}

// ScatterFactors adds a factorisation machine's gradient to rows of grads, which lie as those of
// r: FactorGrad of each row in turn with scale·X[j] and X[j], and where d is not nil ScatterRows's
// term after it. grads may not overlap r.V.
func (l Level) ScatterFactors(grads []float32, r Rows, sum []float32, scale float32, d []float32, stride int) {
	r.check("ScatterFactors")
	checkLen("ScatterFactors", len(grads), len(r.V))
	checkLen("ScatterFactors", len(sum), r.Dim)
	if d != nil {
		r.checkStrided("ScatterFactors", d, stride)
	}
	if len(r.Index) == 0 || r.Dim == 0 {
		return
	}
	if l != Generic {
		scatterFactorsAt(l, grads, &r, sum, scale, d, stride)
		return
	}
	for j := range r.Index {
		g := grads[int(r.Index[j])*r.Stride:][:r.Dim]
		l.FactorGrad(g, r.row(j), sum, float32(scale*r.X[j]), r.X[j])
		if d != nil {
			l.Axpy(g, r.X[j], d[j*stride:][:r.Dim])
		}
	}
}

// Groups says which rows of a matrix belong together. The zero value has none.
type Groups struct {
	of   []int32 // by row, its group
	ends []int32 // by group, where its rows end in rows
	rows []int32 // the rows of each group in turn, the last r of each as ^r; none before Finish
}

// Reset begins groups of n rows, in the memory that g has. The caller fills in each row's group in of, from 0 on
// without gaps, and then calls Finish.
func (g *Groups) Reset(n int) (of []int32) {
	g.of, g.ends, g.rows = grow(g.of, n), g.ends[:0], g.rows[:0]
	return g.of
}

// Finish takes the groups that were filled in, of which there are as many as given.
func (g *Groups) Finish(groups int) {
	g.ends = grow(g.ends, len(g.of))[:groups]
	clear(g.ends)
	for _, k := range g.of {
		g.ends[k]++ // how many rows it has
	}
	at := int32(0)
	for k, n := range g.ends {
		if n == 0 {
			panic("kernel: Finish: a group has no rows")
		}
		g.ends[k] = at // where the next of them goes
		at += n
	}
	g.rows = grow(g.rows, len(g.of))
	for i, k := range g.of {
		g.rows[g.ends[k]] = int32(i)
		g.ends[k]++
	}
	for _, end := range g.ends {
		g.rows[end-1] = ^g.rows[end-1]
	}
}

// Len returns the number of groups.
func (g *Groups) Len() int { return len(g.ends) }

// SumGroups writes the sums of the rows of groups from … to-1 to dst [to-from × width], in the order of rows.
// src is of all rows, each of width values.
func (l Level) SumGroups(dst, src []float32, g *Groups, from, to, width int) {
	checkLen("SumGroups", len(dst), (to-from)*width)
	checkLen("SumGroups", len(src), len(g.rows)*width)
	if len(dst) == 0 {
		return
	}
	begin := int32(0)
	if from > 0 {
		begin = g.ends[from-1]
	}
	rows := g.rows[begin:g.ends[to-1]]
	if width == 1 {
		sumValues(dst, src, rows)
		return
	}
	if l != Generic {
		sumGroupsAt(l, dst, src, rows, width)
		return
	}
	first := true
	for _, i := range rows {
		last := i < 0
		if last {
			i = ^i
		}
		if row := src[int(i)*width:][:width]; first {
			copy(dst, row)
		} else {
			l.Add(dst[:width], row)
		}
		if first = last; last {
			dst = dst[width:]
		}
	}
}

// negativeZero is what a sum begins with so that it has the bits of its first addend.
var negativeZero = math.Float32frombits(1 << 31)

// sumValues is SumGroups for rows of one value, of which a vector holds too little to pay.
func sumValues(dst, src []float32, rows []int32) {
	for k := range dst {
		dst[k] = negativeZero
	}
	k := 0
	for _, i := range rows {
		last := i >> 31 // all ones or 0, because where a group ends is as good as random
		dst[k] += src[i^last]
		k -= int(last)
	}
}

// Shared is a matrix with a row for each group, which the group's rows have in common.
type Shared struct {
	V  []float32 // [groups × width]
	Of *Groups
}

// AddShared adds to each row of dst what the matrices have for its group, in their order: dst[i·ldc+j] += V[group of i, j].
// All groups are of the same rows, and dst has as many, of width values.
func (l Level) AddShared(dst []float32, ldc, width int, from []Shared) {
	if len(from) == 0 || width == 0 {
		return
	}
	n := len(from[0].Of.rows)
	if width < 0 || ldc < width || n > 0 && len(dst) < (n-1)*ldc+width {
		panic("kernel: AddShared: the destination does not have its length")
	}
	for _, s := range from {
		checkLen("AddShared", len(s.V), s.Of.Len()*width)
		checkLen("AddShared", len(s.Of.rows), n)
	}
	if n == 0 {
		return
	}
	if l != Generic {
		addSharedAt(l, dst, ldc, width, from)
		return
	}
	for i := range n {
		for _, s := range from {
			l.Add(dst[i*ldc:][:width], s.V[int(s.Of.of[i])*width:][:width])
		}
	}
}
