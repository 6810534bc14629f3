//go:build !noasm

package kernel

// The functions in this file require at least one row, with at least one value.

// tailMasks returns the masks for a row's last, partial vector: a bit mask for 512-bit vectors, and a lane mask for 256-bit
// vectors.
func tailMasks(dim int) (bits uint32, lanes *int32) {
	return 1<<(dim%16) - 1, &masks256[8-dim%8]
}

func gatherRowsAt(l Level, dst []float32, r *Rows) {
	bits, lanes := tailMasks(r.Dim)
	if l == AVX512 {
		gatherRows512(&dst[0], &r.V[0], &r.Index[0], &r.X[0], len(r.Index), 4*r.Stride, r.Dim, bits)
		return
	}
	gatherRows256(&dst[0], &r.V[0], &r.Index[0], &r.X[0], len(r.Index), 4*r.Stride, r.Dim, lanes)
}

func sumFactorsAt(l Level, sum, squares, dst []float32, r *Rows) {
	bits, lanes := tailMasks(r.Dim)
	switch {
	case l == AVX512 && dst == nil:
		sumFactors512(&sum[0], &squares[0], &r.V[0], &r.Index[0], &r.X[0], len(r.Index), 4*r.Stride, r.Dim, bits)
	case l == AVX512:
		gatherFactors512(&dst[0], &sum[0], &squares[0], &r.V[0], &r.Index[0], &r.X[0], len(r.Index), 4*r.Stride, r.Dim, bits)
	case dst == nil:
		sumFactors256(&sum[0], &squares[0], &r.V[0], &r.Index[0], &r.X[0], len(r.Index), 4*r.Stride, r.Dim, lanes)
	default:
		gatherFactors256(&dst[0], &sum[0], &squares[0], &r.V[0], &r.Index[0], &r.X[0], len(r.Index), 4*r.Stride, r.Dim, lanes)
	}
}

func dotRowsAt(l Level, dst, q []float32, r *Rows) {
	bits, lanes := tailMasks(r.Dim)
	if l == AVX512 {
		dotRows512(&dst[0], &q[0], &r.V[0], &r.Index[0], len(r.Index), 4*r.Stride, r.Dim, bits)
		return
	}
	dotRows256(&dst[0], &q[0], &r.V[0], &r.Index[0], len(r.Index), 4*r.Stride, r.Dim, lanes)
}

func scatterRowsAt(l Level, r *Rows, d []float32, stride int) {
	bits, lanes := tailMasks(r.Dim)
	if l == AVX512 {
		scatterRows512(&r.V[0], &d[0], &r.Index[0], &r.X[0], len(r.Index), 4*r.Stride, 4*stride, r.Dim, bits)
		return
	}
	scatterRows256(&r.V[0], &d[0], &r.Index[0], &r.X[0], len(r.Index), 4*r.Stride, 4*stride, r.Dim, lanes)
}

func scatterFactorsAt(l Level, grads []float32, r *Rows, sum []float32, scale float32, d []float32, stride int) {
	bits, lanes := tailMasks(r.Dim)
	switch {
	case l == AVX512 && d == nil:
		scatterFactors512(&grads[0], &r.V[0], &sum[0], &r.Index[0], &r.X[0], len(r.Index), 4*r.Stride, r.Dim, scale, bits)
	case l == AVX512:
		scatterBoth512(&grads[0], &r.V[0], &sum[0], &d[0], &r.Index[0], &r.X[0], len(r.Index), 4*r.Stride, 4*stride, r.Dim, scale, bits)
	case d == nil:
		scatterFactors256(&grads[0], &r.V[0], &sum[0], &r.Index[0], &r.X[0], len(r.Index), 4*r.Stride, r.Dim, scale, lanes)
	default:
		scatterBoth256(&grads[0], &r.V[0], &sum[0], &d[0], &r.Index[0], &r.X[0], len(r.Index), 4*r.Stride, 4*stride, r.Dim, scale, lanes)
	}
}

func sumGroupsAt(l Level, dst, src []float32, rows []int32, width int) {
	bits, lanes := tailMasks(width)
	if l == AVX512 {
		sumGroups512(&dst[0], &src[0], &rows[0], len(rows), width, bits)
		return
	}
	sumGroups256(&dst[0], &src[0], &rows[0], len(rows), width, lanes)
}

func addSharedAt(l Level, dst []float32, ldc, width int, from []Shared) {
	bits, lanes := tailMasks(width)
	n := len(from[0].Of.rows)
	for len(from) > 0 {
		var v [8]*float32
		var of [8]*int32
		some := from[:min(len(from), len(v))]
		for i, s := range some {
			v[i], of[i] = &s.V[0], &s.Of.of[0]
		}
		if l == AVX512 {
			addShared512(&dst[0], &v[0], &of[0], len(some), n, 4*ldc, width, bits)
		} else {
			addShared256(&dst[0], &v[0], &of[0], len(some), n, 4*ldc, width, lanes)
		}
		from = from[len(some):]
	}
}
