package native

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// deepForward applies the perceptron to its input s.deep.acts[0] and adds the result to the scores: hₗ₊₁ = relu(hₗ·Wₗ +
// bₗ); z += h_last·head.
func (s *stepper) deepForward(ln *goroutineScratch, sp exampleRange, d *engine.Deep, dropping bool) {
	drop := float32(0)
	if dropping {
		drop = d.Dropout
	}
	s.deep.forward(s, ln, sp, drop)
	units := d.Layers[len(d.Layers)-1].Out
	ln.gemm.AddProduct(sp.sliceBatchBuffer(s.scores, s.plan.Outputs), sp.sliceBlockBuffer(s.deep.lastOutput(), units), s.p.Dense[d.Head], sp.count(), s.plan.Outputs, units)
}

// deepBackward computes the gradients of the layers' outputs. If the gradient of the input is needed, it is left in
// s.deep.grads[0].
func (s *stepper) deepBackward(ln *goroutineScratch, sp exampleRange, d *engine.Deep) {
	last := len(d.Layers)
	k := s.plan.Outputs
	units, head := s.deep.gradientWidth(last), s.p.Dense[d.Head]
	if s.deep.pruned {
		head = s.deep.head
		for l := 2; l <= last; l++ { // layer 1 is omitted, because the forward pass has already removed its inactive units
			s.deep.compactActivations(l, sp)
		}
	}
	g := sp.sliceBlockBuffer(s.deep.grads[last], units)
	clear(g)
	ln.gemm.AddProductTransB(g, sp.sliceBatchBuffer(s.dscores, k), head, sp.count(), units, k)
	s.deep.backward(s, ln, sp, d.Dropout, d.Table >= 0 && !s.deep.folding || s.plan.Interaction != nil)
}

// fillDeepInput fills the perceptron's input with Σⱼ xⱼ·embedding for each field, then the dense numbers. It does nothing if
// the first layer's product is already computed.
func (s *stepper) fillDeepInput(sp exampleRange, d *engine.Deep) {
	if s.deep.foldedForward {
		return
	}
	h := sp.sliceBlockBuffer(s.deep.acts[0], d.In)
	at, w := len(d.Fields)*d.Dim, s.in.Width
	for i := range sp.count() {
		copy(h[i*d.In+at:(i+1)*d.In], s.in.Dense[(sp.lo+i)*w:(sp.lo+i+1)*w])
	}
	// Gather the embeddings, unless fmForward has already written them.
	if f := s.plan.FM; d.Table >= 0 && !(f != nil && f.Table == d.Table && s.deepInputStartsWithFactors()) {
		s.gatherFieldEmbeddings(sp, h, d.In, 0, embeddingColumnRange{d.Table, d.Fields, d.Skip, d.Dim})
	}
}

// embeddingColumnRange identifies the part of a table's rows that holds the embeddings of some fields.
type embeddingColumnRange struct {
	table     int
	fields    []int
	skip, dim int
}

// gatherFieldEmbeddings writes each field's Σⱼ xⱼ·r[skip:skip+dim] to dst. The fields of the span's i-th example are stored
// consecutively from dst[i·stride+from].
func (s *stepper) gatherFieldEmbeddings(sp exampleRange, dst []float32, stride, from int, c embeddingColumnRange) {
	in := s.in
	dim := s.plan.Tables[c.table].Dim
	rows, index := s.p.Rows[c.table], s.look[c.table].Index
	for i := range sp.count() {
		h := dst[i*stride+from:][:len(c.fields)*c.dim]
		if r, ok := s.embeddingRowsOfExample(sp.lo+i, c, rows); ok {
			s.level.GatherRows(h, r)
			continue
		}
		clear(h)
		offsets := in.Offsets[(sp.lo+i)*in.Fields:]
		for at, f := range c.fields {
			sum := h[at*c.dim : (at+1)*c.dim]
			for j := offsets[f]; j < offsets[f+1]; j++ {
				s.level.Axpy(sum, in.Value(j), rows[int(index[j])*dim+c.skip:][:c.dim])
			}
		}
	}
}

// embeddingRowsOfExample returns the table rows that example e's ids select in v, restricted to the columns c. ok is false unless
// every field has exactly one id and c covers all fields.
func (s *stepper) embeddingRowsOfExample(e int, c embeddingColumnRange, v []float32) (r kernel.Rows, ok bool) {
	if !s.single || len(c.fields) != s.in.Fields || len(v) == 0 {
		return r, false
	}
	lo, hi := s.in.Span(e)
	return kernel.Rows{V: v[c.skip:], Index: s.look[c.table].Index[lo:hi], X: s.valuesOfIDRange(lo, hi), Stride: s.plan.Tables[c.table].Dim, Dim: c.dim}, true
}

// scatterFieldGradients is the backward pass of gather. It adds grad to the gradients of the table rows, for all examples of the
// block.
func (s *stepper) scatterFieldGradients(grad []float32, stride, from int, c embeddingColumnRange) {
	in := s.in
	dim := s.plan.Tables[c.table].Dim
	rows, index := s.res.RowGrads[c.table], s.look[c.table].Index
	for i := range s.block.count() {
		h := grad[i*stride+from:][:len(c.fields)*c.dim]
		if r, ok := s.embeddingRowsOfExample(s.block.lo+i, c, rows); ok {
			s.level.ScatterRows(r.V, r, h, c.dim)
			continue
		}
		offsets := in.Offsets[(s.block.lo+i)*in.Fields:]
		for at, f := range c.fields {
			g := h[at*c.dim : (at+1)*c.dim]
			for j := offsets[f]; j < offsets[f+1]; j++ {
				s.level.Axpy(rows[int(index[j])*dim+c.skip:][:c.dim], in.Value(j), g)
			}
		}
	}
}
