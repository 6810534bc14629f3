package native

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// dlrmInteractionForward fills the deep part's input for DLRM: the bottom layers' output, then the pairwise dot products of
// that output and the embeddings.
func (s *stepper) dlrmInteractionForward(ln *goroutineScratch, sp exampleRange, x *engine.DotInteractionLayer) {
	width := x.Vectors * x.Dim
	vectors := sp.sliceBlockBuffer(s.vectors, width)
	first := 0
	if len(x.Bottom) > 0 {
		copy(sp.sliceBlockBuffer(s.bottom.acts[0], s.in.Width), sp.sliceBatchBuffer(s.in.Dense, s.in.Width))
		s.bottom.forward(s, ln, sp, 0)
		out := sp.sliceBlockBuffer(s.bottom.lastOutput(), x.Dim)
		for i := range sp.count() {
			copy(vectors[i*width:][:x.Dim], out[i*x.Dim:(i+1)*x.Dim])
		}
		first = x.Dim
	}
	if x.Table >= 0 {
		s.gatherFieldEmbeddings(sp, vectors, width, first, embeddingColumnRange{x.Table, x.Fields, 0, x.Dim})
	}
	input := sp.sliceBlockBuffer(s.deep.acts[0], x.Out)
	for i := range sp.count() {
		v := vectors[i*width : (i+1)*width]
		h := input[i*x.Out : (i+1)*x.Out]
		at := copy(h, v[:first])
		for b := 1; b < x.Vectors; b++ {
			for a := range b {
				h[at] = s.level.Dot(v[a*x.Dim:(a+1)*x.Dim], v[b*x.Dim:(b+1)*x.Dim])
				at++
			}
		}
	}
}

// dlrmInteractionBackward backpropagates s.deep.grads[0] to the interacting vectors, and through the bottom layers.
func (s *stepper) dlrmInteractionBackward(ln *goroutineScratch, sp exampleRange, x *engine.DotInteractionLayer) {
	width := x.Vectors * x.Dim
	vectors, dvectors, input := sp.sliceBlockBuffer(s.vectors, width), sp.sliceBlockBuffer(s.dvectors, width), sp.sliceBlockBuffer(s.deep.grads[0], x.Out)
	clear(dvectors)
	first := 0
	if len(x.Bottom) > 0 {
		first = x.Dim
	}
	for i := range sp.count() {
		v, dv := vectors[i*width:(i+1)*width], dvectors[i*width:(i+1)*width]
		g := input[i*x.Out : (i+1)*x.Out]
		copy(dv, g[:first])
		at := first
		for b := 1; b < x.Vectors; b++ {
			for a := range b {
				s.level.Axpy(dv[a*x.Dim:(a+1)*x.Dim], g[at], v[b*x.Dim:(b+1)*x.Dim])
				s.level.Axpy(dv[b*x.Dim:(b+1)*x.Dim], g[at], v[a*x.Dim:(a+1)*x.Dim])
				at++
			}
		}
	}
	if first > 0 {
		g := sp.sliceBlockBuffer(s.bottom.grads[len(x.Bottom)], x.Dim)
		for i := range sp.count() {
			copy(g[i*x.Dim:(i+1)*x.Dim], dvectors[i*width:])
		}
		s.bottom.backward(s, ln, sp, 0, false)
	}
}
