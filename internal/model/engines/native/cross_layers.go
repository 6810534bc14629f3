package native

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// crossLayerActivations keeps the cross layers' activations for a block of B examples, for use in the backward pass. Layer l has
// the input x[l], where x[0] is the deep part's input. t[l] = x[l]·W + b, and for a low-rank layer u[l] = x[l]·U.
type crossLayerActivations struct {
	level     kernel.Level
	precision kernel.Precision

	x, t, u [][]float32
	dt, du  [][]float32 // gradients of each layer's product t and of its low-rank intermediate u
	dx      []float32

	layers []packedCrossWeights
}

// packedCrossWeights holds the packed right operands of a cross layer's products. A full-rank layer uses only the right
// panels; a low-rank layer also uses the left ones.
type packedCrossWeights struct{ left, leftT, leftGrad, right, rightT, rightGrad kernel.Panels }

func newCrossLayerActivations(c *engine.Cross, level kernel.Level, precision kernel.Precision) *crossLayerActivations {
	n := len(c.Layers)
	return &crossLayerActivations{
		level: level, precision: precision,
		x: make([][]float32, n+1), t: make([][]float32, n), u: make([][]float32, n),
		dt: make([][]float32, n), du: make([][]float32, n), layers: make([]packedCrossWeights, n),
	}
}

// reserveBuffers sizes the buffers for blocks of n examples with the input width in.
func (st *crossLayerActivations) reserveBuffers(c *engine.Cross, n, in int) {
	for l, layer := range c.Layers {
		st.x[l+1] = engine.Sized(st.x[l+1], n*in)
		st.t[l], st.dt[l] = engine.Sized(st.t[l], n*in), engine.Sized(st.dt[l], n*in)
		st.u[l], st.du[l] = engine.Sized(st.u[l], n*layer.Rank), engine.Sized(st.du[l], n*layer.Rank)
	}
	st.dx = engine.Sized(st.dx, n*in)
}

// prepareGradientBuffers prepares the gradient buffers for a block of n examples.
func (st *crossLayerActivations) prepareGradientBuffers(c *engine.Cross, n, in int) {
	for l, layer := range c.Layers {
		st.layers[l].rightGrad.Reset(st.level, st.precision, in, n)
		if layer.Rank > 0 {
			st.layers[l].leftGrad.Reset(st.level, st.precision, layer.Rank, n)
		}
	}
}

// planCrossLayerTasks adds the tasks of the cross layers.
func (s *stepper) planCrossLayerTasks(c *engine.Cross, in int) {
	st := s.cross
	pack := func(p, turned *kernel.Panels, weight, k, n int) {
		s.layouts = append(s.layouts, func(*goroutineScratch) {
			if s.direct {
				return
			}
			p.Reset(st.level, st.precision, n, k)
			p.Pack(s.p.Dense[weight])
			if s.learn {
				turned.Reset(st.level, st.precision, k, n)
				turned.PackTransposed(s.p.Dense[weight])
			}
		})
	}
	for l, layer := range c.Layers {
		p := &st.layers[l]
		if layer.Rank == 0 {
			pack(&p.right, &p.rightT, layer.Weight, in, in)
			s.planWeightGradientTasks(layer.Weight, in, in, &p.rightGrad, func() (x, g []float32) { return s.crossInput(l), st.dt[l] })
		} else {
			pack(&p.left, &p.leftT, layer.Left, in, layer.Rank)
			pack(&p.right, &p.rightT, layer.Right, layer.Rank, in)
			s.planWeightGradientTasks(layer.Right, layer.Rank, in, &p.rightGrad, func() (x, g []float32) { return st.u[l], st.dt[l] })
			s.planWeightGradientTasks(layer.Left, in, layer.Rank, &p.leftGrad, func() (x, g []float32) { return s.crossInput(l), st.du[l] })
		}
		s.grads = append(s.grads, func(*goroutineScratch) {
			for i := range s.block.count() {
				s.level.Add(s.res.DenseGrads[layer.Bias], st.dt[l][i*in:(i+1)*in])
			}
		})
	}
	s.grads = append(s.grads, func(ln *goroutineScratch) {
		b, k := s.block, s.plan.Outputs
		ln.gemm.AddProductTransA(s.res.DenseGrads[c.Head], st.x[len(c.Layers)][:b.count()*in], b.sliceBatchBuffer(s.dscores, k), in, k, b.count())
	})
}

// crossInput returns the input of cross layer l.
func (s *stepper) crossInput(l int) []float32 {
	if l == 0 {
		return s.deep.acts[0]
	}
	return s.cross.x[l]
}

// multiplyByWeights writes a·W + bias to c; bias may be nil. weight is the index of tensor W, and p its packed form.
func (s *stepper) multiplyByWeights(ln *goroutineScratch, c, a []float32, p *kernel.Panels, weight int, bias []float32, m, n, k int) {
	if !s.direct {
		ln.gemm.Dense(c, a, p, bias, m, false)
		return
	}
	clear(c)
	if bias != nil {
		for i := range m {
			copy(c[i*n:(i+1)*n], bias)
		}
	}
	ln.addMatrixProduct(c, a, s.p.Dense[weight], m, n, k)
}

// multiplyByWeightsTransposed writes a·Wᵀ to c.
func (s *stepper) multiplyByWeightsTransposed(ln *goroutineScratch, c, a []float32, p *kernel.Panels, weight, m, n, k int) {
	if !s.direct {
		ln.gemm.InputGradient(c, a, p, m, nil)
		return
	}
	clear(c)
	ln.gemm.AddProductTransB(c, a, s.p.Dense[weight], m, n, k)
}

// crossForward applies the cross layers to the deep part's input and adds the result to the scores: xₗ₊₁ = x₀ ⊙ t + xₗ;
// z += x_last·head.
func (s *stepper) crossForward(ln *goroutineScratch, sp exampleRange, c *engine.Cross, in int) {
	st, n := s.cross, sp.count()
	x0 := sp.sliceBlockBuffer(s.deep.acts[0], in)
	for l, layer := range c.Layers {
		x, t, next := sp.sliceBlockBuffer(s.crossInput(l), in), sp.sliceBlockBuffer(st.t[l], in), sp.sliceBlockBuffer(st.x[l+1], in)
		p, bias := &st.layers[l], s.p.Dense[layer.Bias]
		if layer.Rank == 0 {
			s.multiplyByWeights(ln, t, x, &p.right, layer.Weight, bias, n, in, in)
		} else {
			u := sp.sliceBlockBuffer(st.u[l], layer.Rank)
			s.multiplyByWeights(ln, u, x, &p.left, layer.Left, nil, n, layer.Rank, in)
			s.multiplyByWeights(ln, t, u, &p.right, layer.Right, bias, n, in, layer.Rank)
		}
		for i, v := range t {
			next[i] = float32(x0[i]*v) + x[i]
		}
	}
	k := s.plan.Outputs
	ln.gemm.AddProduct(sp.sliceBatchBuffer(s.scores, k), sp.sliceBlockBuffer(st.x[len(c.Layers)], in), s.p.Dense[c.Head], n, k, in)
}

// crossBackward backpropagates through the cross layers. If input is true, it also adds to the gradient of the deep
// part's input. With g the gradient of xₗ₊₁: dt = g ⊙ x₀, dx₀ += g ⊙ t, dxₗ = g + dt·Wᵀ, and likewise through U and V.
// The tasks of planCrossLayerTasks add dW += xₗᵀ·dt and db += Σᵢ dtᵢ.
func (s *stepper) crossBackward(ln *goroutineScratch, sp exampleRange, c *engine.Cross, in int, input bool) {
	st, n, k := s.cross, sp.count(), s.plan.Outputs
	dx, x0 := sp.sliceBlockBuffer(st.dx, in), sp.sliceBlockBuffer(s.deep.acts[0], in)
	dinput := sp.sliceBlockBuffer(s.deep.grads[0], in)
	clear(dx)
	ln.gemm.AddProductTransB(dx, sp.sliceBatchBuffer(s.dscores, k), s.p.Dense[c.Head], n, in, k)
	for l := len(c.Layers) - 1; l >= 0; l-- {
		layer, p := c.Layers[l], &st.layers[l]
		t, dt := sp.sliceBlockBuffer(st.t[l], in), sp.sliceBlockBuffer(st.dt[l], in)
		for i, g := range dx {
			dt[i] = g * x0[i]
		}
		if input {
			for i, g := range dx {
				dinput[i] += float32(g * t[i])
			}
		}
		if !s.direct {
			p.rightGrad.PackRowsAt(sp.at, dt)
		}
		// The product is summed separately and then added to dx, so that packed and unpacked weights give the same
		// bits.
		ln.part = engine.Sized(ln.part, n*in)
		if layer.Rank == 0 {
			s.multiplyByWeightsTransposed(ln, ln.part, dt, &p.rightT, layer.Weight, n, in, in)
		} else {
			du := sp.sliceBlockBuffer(st.du[l], layer.Rank)
			s.multiplyByWeightsTransposed(ln, du, dt, &p.rightT, layer.Right, n, layer.Rank, in)
			if !s.direct {
				p.leftGrad.PackRowsAt(sp.at, du)
			}
			s.multiplyByWeightsTransposed(ln, ln.part, du, &p.leftT, layer.Left, n, in, layer.Rank)
		}
		s.level.Add(dx, ln.part)
	}
	if input {
		s.level.Add(dinput, dx)
	}
}
