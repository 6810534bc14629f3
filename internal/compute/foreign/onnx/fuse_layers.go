package onnx

import (
	"slices"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// fuseDenseLayers merges a multiplication by constant weights, a bias addition and a ReLU into one step, which the kernels compute
// as a dense layer.
func fuseDenseLayers(p *program) []compiledNode {
	uses := map[int]int{p.out: 1}
	for _, s := range p.steps {
		for _, k := range s.in {
			uses[k]++
		}
	}
	var out []compiledNode
	layers := map[int]*fusedDenseLayer{} // fused layers, keyed by their output slot
	for _, s := range p.steps {
		if l := p.denseLayerOf(&s); l != nil {
			layers[s.out[0]] = l
			s.do, s.in = l.run, s.in[:1]
			out = append(out, s)
			continue
		}
		if at, l := p.fuseBiasOrReLU(&s, layers, uses); l != nil {
			delete(layers, at)
			layers[s.out[0]] = l
			last := slices.IndexFunc(out, func(o compiledNode) bool { return o.out[0] == at })
			out[last].out = s.out[:1]
			continue
		}
		out = append(out, s)
	}
	return out
}

// A fusedDenseLayer computes rows · weights + bias, followed by a ReLU if relu is set.
type fusedDenseLayer struct {
	in, out int
	weights kernel.Panels
	bias    []float32
	relu    bool
}

// denseLayerOf returns a layer for a step that multiplies by constant weights, and nil for any other step.
func (p *program) denseLayerOf(s *compiledNode) *fusedDenseLayer {
	if s.node.domain != "" || s.node.op != "MatMul" && s.node.op != "Gemm" {
		return nil
	}
	w, transposed, bias := p.constantInput(s.in, 1), false, []float32(nil)
	if w == nil || w.kind != float || len(w.shape) != 2 {
		return nil
	}
	if s.node.op == "Gemm" {
		g := gemmFromAttrs(s.node)
		if g.alpha != 1 || g.beta != 1 || g.transposeA {
			return nil
		}
		transposed = g.transposeB
		if len(s.in) > 2 && s.in[2] >= 0 {
			if bias = p.constantBiasInput(s.in, 2, w.shape[1-int(boolToInt(transposed))]); bias == nil {
				return nil
			}
		}
	}
	l := &fusedDenseLayer{in: w.shape[0], out: w.shape[1], bias: bias}
	if transposed {
		l.in, l.out = l.out, l.in
	}
	l.weights.Reset(kernel.Best(), kernel.Float32, l.out, l.in)
	if transposed {
		l.weights.PackTransposed(w.f)
	} else {
		l.weights.Pack(w.f)
	}
	return l
}

func (p *program) constantInput(slots []int, i int) *tensor {
	if i >= len(slots) || slots[i] < 0 {
		return nil
	}
	return p.fixed[slots[i]]
}

// constantBiasInput returns input i if it is a constant with one number for each of n outputs, and otherwise nil.
func (p *program) constantBiasInput(slots []int, i, n int) []float32 {
	t := p.constantInput(slots, i)
	if t == nil || t.kind != float || len(t.f) != n || len(t.shape) == 0 || t.shape[len(t.shape)-1] != n || len(t.shape) > 2 {
		return nil
	}
	return t.f
}

// fuseBiasOrReLU merges step s into the preceding layer if s adds a bias or applies a ReLU, and is the only user of the
// layer's output. It returns the layer and its output slot. l is nil if s cannot be merged.
func (p *program) fuseBiasOrReLU(s *compiledNode, layers map[int]*fusedDenseLayer, uses map[int]int) (at int, l *fusedDenseLayer) {
	if s.node.domain != "" {
		return 0, nil
	}
	switch s.node.op {
	case "Relu":
		if l := layers[s.in[0]]; l != nil && !l.relu && uses[s.in[0]] == 1 {
			l.relu = true
			return s.in[0], l
		}
	case "Add":
		for i := range 2 {
			if l := layers[s.in[i]]; l != nil && l.bias == nil && !l.relu && uses[s.in[i]] == 1 {
				if bias := p.constantBiasInput(s.in, 1-i, l.out); bias != nil {
					l.bias = bias
					return s.in[i], l
				}
			}
		}
	}
	return 0, nil
}

func (l *fusedDenseLayer) run(m *runContext, in []*tensor) ([]*tensor, error) {
	x := in[0]
	width, rows := x.matrixDims()
	if x.kind != float || width != l.in || len(x.shape) < 2 {
		return nil, tensorMismatchError(x, intTensor(int64s, []int{l.in, l.out}, nil))
	}
	m.chargeElementBudget(rows * l.out / 100 * l.in)
	out := m.allocFloats(rows * l.out)
	m.gemm.Dense(out, x.f, &l.weights, l.bias, rows, l.relu)
	return []*tensor{floatTensor(append(slices.Clone(x.shape[:len(x.shape)-1]), l.out), out)}, nil
}
