package native

// wideForward adds the linear part: z += Σⱼ xⱼ·row[:K] + Σ_w d[w]·dense[w,:]. Rows are dim
// long; only their first K values are linear weights.
func (s *stepper) wideForward(ln *goroutineScratch, sp exampleRange, table, dense, dim int) {
	in, k := s.in, s.plan.Outputs
	if table >= 0 {
		rows, index := s.p.Rows[table], s.look[table].Index
		for i := sp.lo; i < sp.hi; i++ {
			lo, hi := in.Span(i)
			if k == 1 && len(in.Values) == 0 {
				s.scores[i] = sumIndexedRows(s.scores[i], rows, index[lo:hi], dim)
				continue
			}
			if k == 1 {
				z := s.scores[i]
				for j := lo; j < hi; j++ {
					z += float32(in.Value(j) * rows[int(index[j])*dim])
				}
				s.scores[i] = z
				continue
			}
			z := s.scores[i*k : (i+1)*k]
			for j := lo; j < hi; j++ {
				s.level.Axpy(z, in.Value(j), rows[int(index[j])*dim:][:k])
			}
		}
	}
	if dense >= 0 {
		ln.gemm.AddProduct(sp.sliceBatchBuffer(s.scores, k), sp.sliceBatchBuffer(in.Dense, in.Width), s.p.Dense[dense], sp.count(), k, in.Width)
	}
}

// wideGrad adds the block's gradients of wideForward: drow[:K] += xⱼ·dz, ddense[w,:] += d[w]·dz.
func (s *stepper) wideGrad(ln *goroutineScratch, table, dense, dim int) {
	if table >= 0 {
		for i := s.block.lo; i < s.block.hi; i++ {
			s.linearGrad(i, s.res.RowGrads[table], s.look[table].Index, dim)
		}
	}
	if dense >= 0 {
		s.denseLinearGrad(ln, dense)
	}
}

// linearGrad adds the gradient of example i's linear weights to rows of grads.
func (s *stepper) linearGrad(i int, grads []float32, index []int32, dim int) {
	in, k := s.in, s.plan.Outputs
	lo, hi := in.Span(i)
	if k == 1 && len(in.Values) == 0 {
		addToIndexedRows(grads, index[lo:hi], dim, s.dscores[i])
		return
	}
	if k == 1 {
		dz := s.dscores[i]
		for j := lo; j < hi; j++ {
			grads[int(index[j])*dim] += float32(in.Value(j) * dz)
		}
		return
	}
	dz := s.dscores[i*k : (i+1)*k]
	for j := lo; j < hi; j++ {
		s.level.Axpy(grads[int(index[j])*dim:][:k], in.Value(j), dz)
	}
}

// sumIndexedRows adds the first value of each indexed row to z, in order.
func sumIndexedRows(z float32, rows []float32, index []int32, dim int) float32 {
	for _, r := range index {
		z += rows[int(r)*dim]
	}
	return z
}

// addToIndexedRows adds dz to the first value of each indexed row.
func addToIndexedRows(rows []float32, index []int32, dim int, dz float32) {
	for _, r := range index {
		rows[int(r)*dim] += dz
	}
}

// denseLinearGrad adds the block's gradient of the dense numbers' linear weights.
func (s *stepper) denseLinearGrad(ln *goroutineScratch, dense int) {
	in, k, b := s.in, s.plan.Outputs, s.block
	ln.gemm.AddProductTransA(s.res.DenseGrads[dense], b.sliceBatchBuffer(in.Dense, in.Width), b.sliceBatchBuffer(s.dscores, k), in.Width, k, b.count())
}
