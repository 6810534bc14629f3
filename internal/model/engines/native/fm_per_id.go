package native

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file computes a factorisation machine once per distinct id. That is done if the first layer is computed per id
// too (distinct_id_layer.go), and uses the machine's factors as its embeddings. Let w be an id's linear weight, v its factors, and
// S[f] = Σⱼ vⱼ[f] over an example's ids. The logit is then Σⱼ tⱼ + ½ Σ_f S[f]², where t = w - ½ Σ_f v[f]².
//
// With D = Σ dz and G = Σ dz·S over the examples that have the id, the gradients are dw = D and dv = G - D·v. Dense
// numbers x differ per example, so they use matrix products: they add Σ x·v to S, and Σ x·w - ½ Σ_f (x·v[f])² to the
// logit.

// sumFMFactors computes each example's sum of FM factors, S, for the current block. It also computes the terms of the
// logits that depend on a single id or dense number.
func (s *stepper) sumFMFactors(ln *goroutineScratch, fm *engine.FM) {
	n, k, w := s.block.count(), s.plan.Outputs, s.in.Width
	width := k * fm.Dim
	sums := s.sums[:n*width]
	s.linear = engine.Sized(s.linear, n*k)
	clear(sums)
	clear(s.linear)
	if w > 0 {
		x, v := s.block.sliceBatchBuffer(s.in.Dense, w), s.p.Dense[fm.DenseFactors]
		s.squares = engine.Sized(s.squares, n*w)
		for i, v := range x {
			s.squares[i] = v * v
		}
		halves := engine.Sized(ln.squares, w*k)
		ln.squares = halves
		for i := range halves {
			of := v[i*fm.Dim : (i+1)*fm.Dim]
			halves[i] = -0.5 * s.level.Dot(of, of)
		}
		ln.gemm.AddProduct(sums, x, v, n, width, w)
		ln.gemm.AddProduct(s.linear, x, s.p.Dense[fm.Dense], n, k, w)
		ln.gemm.AddProduct(s.linear, s.squares, halves, n, k, w)
	}
	add := func(dst []float32, width int, of func(f *distinctIDBuffers) []float32) {
		ln.shared = ln.shared[:0]
		for i := range s.folded {
			f := &s.folded[i]
			ln.shared = append(ln.shared, kernel.Shared{V: of(f), Of: &f.ids})
		}
		s.level.AddShared(dst, width, width, ln.shared)
	}
	add(sums, width, func(f *distinctIDBuffers) []float32 { return f.embeddings })
	add(s.linear, k, func(f *distinctIDBuffers) []float32 { return f.terms })
}

// addFMToScores adds the factorisation machine's contribution to a span's scores.
func (s *stepper) addFMToScores(sp exampleRange, fm *engine.FM) {
	sums, linear := sp.sliceBlockBuffer(s.sums, s.plan.Outputs*fm.Dim), sp.sliceBlockBuffer(s.linear, s.plan.Outputs)
	scores := sp.sliceBatchBuffer(s.scores, s.plan.Outputs)
	for i, z := range linear {
		of := sums[i*fm.Dim : (i+1)*fm.Dim]
		scores[i] += z + 0.5*s.level.Dot(of, of)
	}
}

// scaleFactorSumsByGradient multiplies the sums of FM factors, S, by the gradient dz of the corresponding score, for the examples in
// sp.
func (s *stepper) scaleFactorSumsByGradient(sp exampleRange, fm *engine.FM) {
	sums := sp.sliceBlockBuffer(s.sums, s.plan.Outputs*fm.Dim)
	for i, d := range sp.sliceBatchBuffer(s.dscores, s.plan.Outputs) {
		s.level.Scale(sums[i*fm.Dim:(i+1)*fm.Dim], d)
	}
}

// computePerIDLogitTerms computes the term t that each distinct id of a field adds to a logit.
func (s *stepper) computePerIDLogitTerms(f *distinctIDBuffers, fm *engine.FM) {
	k := s.plan.Outputs
	table, stride := s.p.Rows[fm.Table], s.plan.Tables[fm.Table].Dim
	f.terms, f.slopes = engine.Sized(f.terms, len(f.rows)*k), engine.Sized(f.slopes, len(f.rows)*k)
	s.level.Squares(f.terms, f.embeddings)
	for i, row := range f.rows {
		w := table[int(row)*stride:][:k]
		for c, squares := range f.terms[i*k : (i+1)*k] {
			f.terms[i*k+c] = w[c] - 0.5*squares
		}
	}
}

// fmGradientsPerID computes the factorisation machine's gradients for the distinct ids of a field.
func (s *stepper) fmGradientsPerID(f *distinctIDBuffers, fm *engine.FM) {
	k, ids := s.plan.Outputs, len(f.rows)
	width := k * fm.Dim
	grads := f.grads[len(f.grads)-ids*width:]
	s.level.SumGroups(grads, s.sums[:s.block.count()*width], &f.ids, 0, ids, width)
	s.level.SumGroups(f.slopes, s.block.sliceBatchBuffer(s.dscores, k), &f.ids, 0, ids, k)
	s.level.Scale(f.slopes, -1)
	rows := kernel.Rows{Index: s.counting[:len(f.slopes)], X: f.slopes, Stride: fm.Dim, Dim: fm.Dim}
	s.level.ScatterRows(grads, rows, f.embeddings, fm.Dim)
}

// addLinearWeightGradients adds the gradients of a field's linear weights to the table's row gradients.
func (s *stepper) addLinearWeightGradients(grads []float32, stride int, f *distinctIDBuffers) {
	k := s.plan.Outputs
	for i, row := range f.rows {
		w := grads[int(row)*stride:][:k]
		for c, d := range f.slopes[i*k : (i+1)*k] {
			w[c] -= d
		}
	}
}

// addDenseNumberGradients adds the gradients of the dense numbers' factors and linear weights.
func (s *stepper) addDenseNumberGradients(ln *goroutineScratch, fm *engine.FM) {
	n, k, w := s.block.count(), s.plan.Outputs, s.in.Width
	if w == 0 {
		return
	}
	width := k * fm.Dim
	v, grads := s.p.Dense[fm.DenseFactors], s.res.DenseGrads[fm.DenseFactors]
	ln.gemm.AddProductTransA(grads, s.block.sliceBatchBuffer(s.in.Dense, w), s.sums[:n*width], w, width, n)
	slopes := engine.Sized(ln.squares, w*k)
	ln.squares = slopes
	clear(slopes)
	ln.gemm.AddProductTransA(slopes, s.squares[:n*w], s.block.sliceBatchBuffer(s.dscores, k), w, k, n)
	for i, d := range slopes {
		s.level.Axpy(grads[i*fm.Dim:(i+1)*fm.Dim], -d, v[i*fm.Dim:(i+1)*fm.Dim])
	}
	s.denseLinearGrad(ln, fm.Dense)
}
