package native

import (
	"math"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// layerStack is a sequence of ReLU layers. It keeps the activations of a block of B examples for the backward pass.
type layerStack struct {
	layers    []engine.Layer
	level     kernel.Level
	precision kernel.Precision
	// true if this batch's gradients of the first layer's weight and input are computed per distinct id (distinct_id_layer.go)
	folding bool
	// true if the first layer's product and bias are also computed per distinct id, into acts[1]; acts[0] is then
	// unused
	foldedForward bool
	pruned        bool // true if the per-id code also applies the first ReLU, and gradients cover only the active units

	acts  [][]float32 // activations: the input [B × In], then each layer's output [B × Out]
	grads [][]float32 // gradients of the activations; the backward pass turns each layer's entry into the gradient of its matrix product
	norms [][]float32 // normalized values of each layer with layer norm, [B × Out]
	invs  [][]float32 // 1 / standard deviation for each layer with layer norm, [B]
	outs  [][]float32 // gradient of the output of each layer norm, [B × Out]

	weights    []kernel.Panels // packed weight W of each layer
	transposed []kernel.Panels // packed transposed weight Wᵀ of each layer
	// packed gradients [B × Out] of each layer, which are the right operand in computing the gradient of its weight
	packed []kernel.Panels

	// The following fields are used only if the first layer is computed per distinct id; see active_units.go.
	active []activeLayerUnits // active units, indexed like acts; entry 0 is unused
	strips []kernel.Columns   // the first layer's active units, in strips of stripUnits
	head   []float32          // rows of the output layer's weight for the last hidden layer's active units, [units × K]
	dense  [][]float32        // gradient of each layer's W, restricted to the active units
}

func newLayerStack(layers []engine.Layer, level kernel.Level, precision kernel.Precision) *layerStack {
	n := len(layers)
	s := &layerStack{
		layers: layers, level: level, precision: precision,
		acts: make([][]float32, n+1), grads: make([][]float32, n+1),
		norms: make([][]float32, n), invs: make([][]float32, n), outs: make([][]float32, n),
		weights: make([]kernel.Panels, n), transposed: make([]kernel.Panels, n), packed: make([]kernel.Panels, n),
		active: make([]activeLayerUnits, n+1), dense: make([][]float32, n),
	}
	for l, layer := range layers {
		s.active[l+1].sums = make([]float32, layer.Out)
	}
	return s
}

// lastOutput returns the last layer's output.
func (s *layerStack) lastOutput() []float32 { return s.acts[len(s.layers)] }

// reserveBuffers sizes the buffers for blocks of n examples.
func (s *layerStack) reserveBuffers(n int) {
	for l, layer := range s.layers {
		if l == 0 && !s.foldedForward {
			s.acts[0] = engine.Sized(s.acts[0], n*layer.In)
		}
		if l == 0 && !s.folding {
			s.grads[0] = engine.Sized(s.grads[0], n*layer.In)
		}
		s.acts[l+1], s.grads[l+1] = engine.Sized(s.acts[l+1], n*layer.Out), engine.Sized(s.grads[l+1], n*layer.Out)
		if layer.Gain >= 0 {
			s.norms[l], s.outs[l], s.invs[l] = engine.Sized(s.norms[l], n*layer.Out), engine.Sized(s.outs[l], n*layer.Out), engine.Sized(s.invs[l], n)
		}
	}
}

// prepareGradientBuffers prepares the gradient buffers for a block of n examples.
func (s *layerStack) prepareGradientBuffers(n int) {
	for l, layer := range s.layers {
		s.packed[l].Reset(s.level, s.precision, layer.Out, n)
	}
}

// planTasks adds the stack's tasks to those of st. input is true if the gradient of the stack's input is needed.
func (s *layerStack) planTasks(st *stepper, input bool) {
	for l, layer := range s.layers {
		st.layouts = append(st.layouts, func(*goroutineScratch) {
			if !st.direct && !(l == 1 && s.pruned) {
				precision := s.precision
				if l == 0 && s.folding {
					precision = kernel.Float32
				}
				s.weights[l].Reset(s.level, precision, layer.Out, layer.In)
				s.weights[l].Pack(st.p.Dense[layer.Weight])
			}
		})
		if l > 0 || input {
			st.layouts = append(st.layouts, func(*goroutineScratch) {
				if st.learn && !st.direct && !(l == 0 && s.folding) && !s.pruned {
					s.transposed[l].Reset(s.level, s.precision, layer.In, layer.Out)
					s.transposed[l].PackTransposed(st.p.Dense[layer.Weight])
				}
			})
		}
		st.planWeightGradientTasks(layer.Weight, layer.In, layer.Out, &s.packed[l], func() (x, g []float32) {
			if l == 0 && s.folding || s.pruned {
				return nil, nil
			}
			return s.acts[l], s.grads[l+1]
		})
		for from := 0; l > 0 && from < layer.In; from += weightRows {
			st.grads = append(st.grads, func(ln *goroutineScratch) {
				if s.pruned {
					s.addActiveUnitWeightGrad(st, ln, l, from)
				}
			})
		}
		st.grads = append(st.grads, func(*goroutineScratch) { s.addBiasAndNormGradients(st, l) })
	}
}

// planWeightGradientTasks adds the tasks that compute dW += xᵀ·g for a weight [in × out]. The tasks call operands to get x [B ×
// in] and g [B × out], which are nil if other tasks compute this gradient. packed is the packed form of g.
func (s *stepper) planWeightGradientTasks(weight, in, out int, packed *kernel.Panels, operands func() (x, g []float32)) {
	for from := 0; from < in; from += weightRows {
		s.grads = append(s.grads, func(ln *goroutineScratch) {
			n := s.block.count()
			x, g := operands()
			dw := s.res.DenseGrads[weight]
			switch {
			case x == nil:
			case !s.direct:
				ln.gemm.WeightGrad(dw, x[:n*in], packed, in, from, min(from+weightRows, in))
			case from == 0:
				ln.gemm.AddProductTransA(dw, x[:n*in], g[:n*out], in, out, n)
			}
		})
	}
}

// addRowsToSums adds rows of len(sums) values to sums, one after the other.
func addRowsToSums(level kernel.Level, sums, rows []float32) {
	for n := len(sums); len(rows) > 0; rows = rows[n:] {
		level.Add(sums, rows[:n])
	}
}

// addBiasAndNormGradients adds the gradients of a layer's bias, gain and shift.
func (s *layerStack) addBiasAndNormGradients(st *stepper, l int) {
	layer, n, dense := s.layers[l], st.block.count(), st.res.DenseGrads
	g := s.grads[l+1][:n*s.gradientWidth(l+1)]
	if s.pruned {
		v := &s.active[l+1]
		sums := v.sums[:len(v.units)]
		clear(sums)
		addRowsToSums(s.level, sums, g)
		s.level.SpreadColumns(dense[layer.Bias], sums, &v.of)
		return
	}
	addRowsToSums(s.level, dense[layer.Bias], g)
	if layer.Gain < 0 {
		return
	}
	gain, shift := dense[layer.Gain], dense[layer.Shift]
	for i := range n {
		g, x := s.outs[l][i*layer.Out:(i+1)*layer.Out], s.norms[l][i*layer.Out:(i+1)*layer.Out]
		for u, v := range g {
			gain[u] += float32(v * x[u])
			shift[u] += v
		}
	}
}

// forward computes the outputs of all layers from acts[0], with the dropout rate drop.
func (s *layerStack) forward(st *stepper, ln *goroutineScratch, sp exampleRange, drop float32) {
	n := sp.count()
	for l, layer := range s.layers {
		h := sp.sliceBlockBuffer(s.acts[l+1], layer.Out)
		bias := st.p.Dense[layer.Bias]
		norm := layer.Gain >= 0
		begun := l == 0 && s.foldedForward
		switch {
		case begun && s.pruned:
			s.compactActivations(1, sp)
			continue
		case begun:
		case st.direct:
			for i := range n {
				copy(h[i*layer.Out:(i+1)*layer.Out], bias)
			}
			ln.addMatrixProduct(h, sp.sliceBlockBuffer(s.acts[l], layer.In), st.p.Dense[layer.Weight], n, layer.Out, layer.In)
		default:
			x := sp.sliceBlockBuffer(s.acts[l], layer.In)
			if l == 1 && s.pruned {
				x = sp.sliceBlockBuffer(s.active[1].acts, len(s.active[1].units))
			}
			ln.gemm.Dense(h, x, &s.weights[l], bias, n, !norm)
		}
		if norm {
			applyLayerNorm(h, sp.sliceBlockBuffer(s.norms[l], layer.Out), sp.sliceBlockBuffer(s.invs[l], 1), st.p.Dense[layer.Gain], st.p.Dense[layer.Shift])
		}
		if norm || begun || st.direct {
			s.level.ReLU(h, h)
		}
		if drop > 0 {
			dropOut(h, st.in.Keys[sp.lo:sp.hi], l, layer.Out, drop)
		}
	}
}

// addMatrixProduct adds a·W to c for an unpacked W [k × n]. It sums in the same order as Gemm.Dense.
func (ln *goroutineScratch) addMatrixProduct(c, a, w []float32, m, n, k int) {
	if n == 1 { // for a single column, Gemm.NN would sum in a different order than Gemm.Dense
		ln.gemm.AddProductTransB(c, a, w, m, n, k)
		return
	}
	ln.gemm.AddProduct(c, a, w, m, n, k)
}

// dropOut zeroes the units that the examples' keys select, and scales up the others.
func dropOut(h []float32, keys []uint64, layer, units int, drop float32) {
	scale := 1 / (1 - drop)
	for at := range h {
		if engine.Keep(keys[at/units], layer, at%units, drop) {
			h[at] *= scale
		} else {
			h[at] = 0
		}
	}
}

// applyLayerNorm applies layer norm to each row of h. It stores the values with mean 0 and variance 1 in norm, 1 / standard
// deviation in inv, and gain·norm + shift in h. It sums in float64, so that it is accurate for rows of any width.
func applyLayerNorm(h, norm, inv, gain, shift []float32) {
	w := len(gain)
	for i := range inv {
		row := h[i*w : (i+1)*w]
		var sum, squares float64
		for _, v := range row {
			sum += float64(v)
		}
		mean := sum / float64(w)
		for _, v := range row {
			d := float64(v) - mean
			squares += float64(d * d)
		}
		s := 1 / math.Sqrt(squares/float64(w)+engine.NormEpsilon)
		inv[i] = float32(s)
		for u, v := range row {
			x := float32((float64(v) - mean) * s)
			norm[i*w+u] = x
			row[u] = float32(gain[u]*x) + shift[u]
		}
	}
}

// backward backpropagates grads[len(layers)], the gradient of the last layer's output, to the products of all layers.
// For a layer with output y, let g be the gradient of y, set to 0 where y is not positive. Then dx = g·Wᵀ, and the
// tasks of planTasks add dW += xᵀ·g and db += Σᵢ gᵢ. The gradient of the stack's input is computed only if input is
// true.
func (s *layerStack) backward(st *stepper, ln *goroutineScratch, sp exampleRange, drop float32, input bool) {
	n := sp.count()
	last := len(s.layers) - 1
	for l := last; l >= 0; l-- {
		layer := s.layers[l]
		g := sp.sliceBlockBuffer(s.grads[l+1], s.gradientWidth(l+1))
		if l == last || st.direct {
			s.level.ReLUGrad(g, sp.sliceBlockBuffer(s.backwardActivations(l+1), s.gradientWidth(l+1)))
		}
		if drop > 0 {
			scale := 1 / (1 - drop)
			for at := range g {
				g[at] *= scale
			}
		}
		if layer.Gain >= 0 {
			copy(sp.sliceBlockBuffer(s.outs[l], layer.Out), g)
			layerNormBackward(g, sp.sliceBlockBuffer(s.norms[l], layer.Out), sp.sliceBlockBuffer(s.invs[l], 1), st.p.Dense[layer.Gain])
		}
		switch {
		case l == 0 && s.folding:
			st.copyGradientsByUnitGroup(sp, g)
		case !st.direct:
			s.packed[l].PackRowsAt(sp.at, g)
		}
		if l == 0 && !input {
			return
		}
		dx := sp.sliceBlockBuffer(s.grads[l], s.gradientWidth(l))
		if st.direct {
			clear(dx)
			ln.gemm.AddProductTransB(dx, g, st.p.Dense[layer.Weight], n, layer.In, layer.Out)
			continue
		}
		var y []float32
		if l > 0 {
			y = sp.sliceBlockBuffer(s.backwardActivations(l), s.gradientWidth(l))
		}
		ln.gemm.InputGradient(dx, g, &s.transposed[l], n, y)
	}
}

// layerNormBackward converts g from the gradient of normalise's output to the gradient of its input. With q = gain·g: dh = (q -
// mean(q) - norm·mean(q·norm)) / deviation.
func layerNormBackward(g, norm, inv, gain []float32) {
	w := len(gain)
	for i, s := range inv {
		row, x := g[i*w:(i+1)*w], norm[i*w:(i+1)*w]
		var sum, along float64
		for u, v := range row {
			q := float64(v) * float64(gain[u])
			sum += q
			along += float64(q * float64(x[u]))
		}
		sum, along = sum/float64(w), along/float64(w)
		for u, v := range row {
			q := float64(v) * float64(gain[u])
			row[u] = float32((q - sum - float64(along*float64(x[u]))) * float64(s))
		}
	}
}
