package onnx

import (
	"fmt"
	"slices"
)

// matMul computes a·b, where b is a matrix or a vector. Products with constant weights are computed as layers instead
// (fuse_layers.go).
func matMul(m *runContext, in []*tensor) (*tensor, error) {
	a, b := in[0], in[1]
	if len(b.shape) == 1 {
		out, err := matMul(m, []*tensor{a, b.reshaped([]int{len(b.f) + len(b.d), 1})})
		if err != nil {
			return nil, err
		}
		return out.reshaped(out.shape[:len(out.shape)-1]), nil
	}
	width, rows := a.matrixDims()
	if a.kind != b.kind || a.kind != float && a.kind != double || len(a.shape) < 2 || len(b.shape) != 2 || width != b.shape[0] {
		return nil, tensorMismatchError(a, b)
	}
	columns := b.shape[1]
	m.chargeElementBudget(rows * columns / 100 * width)
	shape := append(slices.Clone(a.shape[:len(a.shape)-1]), columns)
	if a.kind == float {
		out := m.allocFloats(rows * columns)
		clear(out)
		m.gemm.AddProduct(out, a.f, b.f, rows, columns, width)
		return floatTensor(shape, out), nil
	}
	m.chargeElementBudget(rows * columns)
	out := make([]float64, rows*columns)
	for i := range rows {
		to := out[i*columns : (i+1)*columns]
		for j, x := range a.d[i*width : (i+1)*width] {
			for c, w := range b.d[j*columns : (j+1)*columns] {
				to[c] += float64(x * w)
			}
		}
	}
	return &tensor{kind: double, shape: shape, d: out}, nil
}

// gemm holds the attributes of the Gemm op, alpha·a·b + beta·c, where a and b may be transposed.
type gemm struct {
	alpha, beta            float64
	transposeA, transposeB bool
}

func gemmFromAttrs(n *node) gemm {
	return gemm{n.floatAttr("alpha", 1), n.floatAttr("beta", 1), n.intAttr("transA", 0) != 0, n.intAttr("transB", 0) != 0}
}

func makeGemm(n *node, _ int64) (op, error) {
	g := gemmFromAttrs(n)
	plus, _ := arithmeticOp(add[float32], add[float64], nil).make(nil, 0)
	return singleOutputOp(func(m *runContext, in []*tensor) (_ *tensor, err error) {
		a, b := in[0], in[1]
		if len(a.shape) != 2 || len(b.shape) != 2 {
			return nil, tensorMismatchError(a, b)
		}
		if g.transposeA {
			if a, err = transpose(m, a, nil); err != nil {
				return nil, err
			}
		}
		if g.transposeB {
			if b, err = transpose(m, b, nil); err != nil {
				return nil, err
			}
		}
		x, err := matMul(m, []*tensor{a, b})
		if err != nil {
			return nil, err
		}
		if g.alpha != 1 {
			if x, err = mapElements(m, x, func(v float64) float64 { return g.alpha * v }); err != nil {
				return nil, err
			}
		}
		if len(in) < 3 || in[2] == nil {
			return x, nil
		}
		c := in[2]
		if g.beta != 1 {
			if c, err = mapElements(m, c, func(v float64) float64 { return g.beta * v }); err != nil {
				return nil, err
			}
		}
		out, err := plus(m, []*tensor{x, c})
		if err != nil {
			return nil, err
		}
		if !slices.Equal(out[0].shape, x.shape) {
			return nil, fmt.Errorf("shape %v cannot be added to shape %v", c.shape, x.shape)
		}
		return out[0], nil
	}), nil
}
