package kernel

import "math"

// Rows is a selection of table rows, each with a multiplier: row j is X[j]·V[Index[j]·Stride:][:Dim]. V starts at the
// first relevant value of the table's first row. Functions that take Rows do not retain its slices.
type Rows struct {
	V           []float32
	Index       []int32
	X           []float32 // one multiplier per entry of Index
	Stride, Dim int
}

// check panics if X and Index differ in length, or if a row lies outside V.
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

// GatherRows writes the scaled rows consecutively to dst: dst[j·Dim+i] = 0 + X[j]·v[i].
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

// SumFactors adds each scaled row of r to sum, and its element-wise square to squares, as AxpySquares does. If dst is
// not nil, it also writes the scaled rows consecutively to dst.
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

// ScatterRows adds to the rows of grads that r selects: grad[i] += X[j]·d[j·stride+i]. grads has the layout of r.V,
// which itself is not used.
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

// ScatterFactors adds a factorisation machine's gradient to the rows of grads that r selects. For each row in turn, it
// applies FactorGrad with scale·X[j] and X[j], and then adds the term of ScatterRows if d is not nil. grads has the
// layout of r.V and must not overlap it.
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

// Groups partitions the rows of a matrix into groups. The zero value has no rows.
type Groups struct {
	of   []int32 // group of each row
	ends []int32 // for each group, the index at which its entries in the rows slice end
	rows []int32 // row indexes ordered by group, with each group's last row r stored as ^r; empty until Finish
}

// Reset prepares g for n rows, reusing its memory. The caller stores each row's group in the returned slice, and then
// calls Finish. Groups must be numbered from 0 without gaps.
func (g *Groups) Reset(n int) (of []int32) {
	g.of, g.ends, g.rows = grow(g.of, n), g.ends[:0], g.rows[:0]
	return g.of
}

// Finish completes the grouping after the caller has assigned the rows. groups is the number of groups.
func (g *Groups) Finish(groups int) {
	g.ends = grow(g.ends, len(g.of))[:groups]
	clear(g.ends)
	for _, k := range g.of {
		g.ends[k]++ // first count the rows of each group
	}
	at := int32(0)
	for k, n := range g.ends {
		if n == 0 {
			panic("kernel: Finish: a group has no rows")
		}
		g.ends[k] = at // the entry now holds the position for the group's next row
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

// SumGroups sums the rows of each group in [from, to), in row order, and writes the sums to dst [to-from × width]. src
// holds all rows, each with width values.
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
	if width == 1 && len(rows) == len(g.of) {
		sumGroupsOneColumn(dst, src, g.of)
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
		row := src[int(i)*width:][:width]
		if first {
			copy(dst, row)
		} else {
			l.Add(dst[:width], row)
		}
		first = last
		if last {
			dst = dst[width:]
		}
	}
}

// negativeZero is the initial value of a sum. Adding a value to it preserves that value's bits, including the sign of a
// zero.
var negativeZero = math.Float32frombits(1 << 31)

// sumGroupsOneColumn implements SumGroups for all groups and rows of one value, where vector instructions do not pay off. of
// holds the group of each row.
func sumGroupsOneColumn(dst, src []float32, of []int32) {
	for k := range dst {
		dst[k] = negativeZero
	}
	for i, k := range of {
		dst[k] += src[i]
	}
}

// Shared is a matrix with one row per group, which all members of the group share.
type Shared struct {
	V  []float32 // one row per group, [groups × width]
	Of *Groups
}

// AddShared adds to each row of dst its group's row from each matrix, in order: dst[i·ldc+j] += V[group of i, j]. All
// Groups must cover the same number of rows, and dst must have that many rows of width values.
func (l Level) AddShared(dst []float32, ldc, width int, from []Shared) {
	if len(from) == 0 || width == 0 {
		return
	}
	n := len(from[0].Of.rows)
	if width < 0 || ldc < width || n > 0 && len(dst) < (n-1)*ldc+width {
		panic("kernel: AddShared: the destination is too short")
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
