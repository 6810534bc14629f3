package native

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// fmForward adds the pairwise interactions to the scores, in time linear in ids and factors (Rendle, Factorization
// Machines, ICDM 2010, Lemma 3.1). With S[f] = Σⱼ xⱼ·v[f] and Q[f] = Σⱼ (xⱼ·v[f])² over the ids and then the dense
// numbers, z[c] += ½ Σ_f (S[f]² - Q[f]), where f runs over the factors of output c. If deepInputStartsWithFactors is true, fmForward
// also copies the factors into the deep part's input.
func (s *stepper) fmForward(ln *goroutineScratch, sp exampleRange, fm *engine.FM) {
	in, k := s.in, s.plan.Outputs
	width := k * fm.Dim
	sums := sp.sliceBlockBuffer(s.sums, width)
	ln.squares = engine.Sized(ln.squares, width)
	clear(sums)
	for i := range sp.count() {
		e := sp.lo + i
		sum, sq := sums[i*width:(i+1)*width], ln.squares
		clear(sq)
		if fm.Table >= 0 {
			var embedded []float32
			if s.deepInputStartsWithFactors() {
				embedded = s.deep.acts[0][(sp.at+i)*s.plan.Deep.In:][:in.Fields*width]
			}
			s.level.SumFactors(sum, sq, embedded, s.fmFactorsOfIDs(fm, e, s.p.Rows[fm.Table]))
		}
		if fm.DenseFactors >= 0 {
			s.level.SumFactors(sum, sq, nil, s.fmFactorsOfDenseInputs(fm, e))
		}
		for c := range k {
			var z float32
			for f := c * fm.Dim; f < (c+1)*fm.Dim; f++ {
				z += float32(sum[f]*sum[f]) - sq[f]
			}
			s.scores[e*k+c] += float32(0.5 * z)
		}
	}
}

// deepInputStartsWithFactors reports whether the deep part needs an input that begins with the factors of each example's ids, in
// order.
func (s *stepper) deepInputStartsWithFactors() bool {
	return s.single && s.deep != nil && !s.deep.foldedForward
}

// fmFactorsOfIDs returns the factors of example e's ids in v, which has the layout of the table's rows.
func (s *stepper) fmFactorsOfIDs(fm *engine.FM, e int, v []float32) kernel.Rows {
	k := s.plan.Outputs
	lo, hi := s.in.Span(e)
	r := kernel.Rows{Index: s.look[fm.Table].Index[lo:hi], X: s.valuesOfIDRange(lo, hi), Stride: k * (1 + fm.Dim), Dim: k * fm.Dim}
	if len(v) > 0 {
		r.V = v[k:]
	}
	return r
}

// fmFactorsOfDenseInputs returns the factors of example e's dense numbers.
func (s *stepper) fmFactorsOfDenseInputs(fm *engine.FM, e int) kernel.Rows {
	w, width := s.in.Width, s.plan.Outputs*fm.Dim
	return kernel.Rows{V: s.p.Dense[fm.DenseFactors], Index: s.counting[:w], X: s.in.Dense[e*w : (e+1)*w], Stride: width, Dim: width}
}

// fmGrad adds the block's gradients for fmForward: dv[f] += dz[c]·xⱼ·(S[f] - xⱼ·v[f]). In the same pass over the
// examples it adds the gradients of the linear weights and the embeddings, so that each gradient row is visited once
// per occurrence.
func (s *stepper) fmGrad(ln *goroutineScratch, fm *engine.FM) {
	in, k := s.in, s.plan.Outputs
	width := k * fm.Dim
	deep := s.plan.Deep
	for i := range s.block.count() {
		e := s.block.lo + i
		sum := s.sums[i*width : (i+1)*width]
		dz := s.dscores[e*k : (e+1)*k]
		if fm.Table >= 0 {
			grads := s.res.RowGrads[fm.Table]
			s.linearGrad(e, grads, s.look[fm.Table].Index, k+width)
			r := s.fmFactorsOfIDs(fm, e, s.p.Rows[fm.Table])
			var dh []float32
			stride := 0
			if deep != nil && !s.deep.folding {
				dh, stride = s.deep.grads[0][i*deep.In:][:in.Fields*width], width
				if !s.single {
					dh = s.repeatGradientPerID(ln, e, dh, width)
				}
			}
			if len(r.Index) > 0 {
				for c, d := range dz {
					part := r
					part.V, part.Dim = r.V[c*fm.Dim:], fm.Dim
					var dpart []float32
					if dh != nil {
						dpart = dh[c*fm.Dim:]
					}
					s.level.ScatterFactors(grads[k+c*fm.Dim:], part, sum[c*fm.Dim:(c+1)*fm.Dim], d, dpart, stride)
				}
			}
		}
		if fm.DenseFactors >= 0 {
			r, grads := s.fmFactorsOfDenseInputs(fm, e), s.res.DenseGrads[fm.DenseFactors]
			for c, d := range dz {
				part := r
				part.V, part.Dim = r.V[c*fm.Dim:], fm.Dim
				s.level.ScatterFactors(grads[c*fm.Dim:], part, sum[c*fm.Dim:(c+1)*fm.Dim], d, nil, 0)
			}
		}
	}
	if fm.Dense >= 0 {
		s.denseLinearGrad(ln, fm.Dense)
	}
}

// repeatGradientPerID repeats the gradient of each field's embedding once for each id of the field.
func (s *stepper) repeatGradientPerID(ln *goroutineScratch, e int, dh []float32, width int) []float32 {
	offsets := s.in.Offsets[e*s.in.Fields:]
	ln.spread = ln.spread[:0]
	for f := range s.in.Fields {
		for range offsets[f+1] - offsets[f] {
			ln.spread = append(ln.spread, dh[f*width:(f+1)*width]...)
		}
	}
	return ln.spread
}
