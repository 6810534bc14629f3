package onnx

import (
	"fmt"
	"math"
	"slices"
)

// makeBatchNorm builds the BatchNormalization op, which scales columns by statistics from training:
// (x-mean)/√(variance+ε)·scale + bias.
func makeBatchNorm(n *node, _ int64) (op, error) {
	epsilon := n.floatAttr("epsilon", 1e-5)
	return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) {
		x := in[0]
		if len(x.shape) != 2 || x.kind != float {
			return nil, fmt.Errorf("it takes rows of float, not %v %v", x.kind, x.shape)
		}
		width, rows := x.matrixDims()
		var by [4][]float32 // the op's constant inputs: scale, bias, mean and variance
		for i := range by {
			if by[i] = in[i+1].f; len(by[i]) != width {
				return nil, tensorMismatchError(x, in[i+1])
			}
		}
		factor := make([]float64, width)
		for k := range factor {
			factor[k] = float64(by[0][k]) / math.Sqrt(float64(by[3][k])+epsilon)
		}
		out := m.allocFloats(len(x.f))
		for r := range rows {
			for k, v := range x.f[r*width : (r+1)*width] {
				out[r*width+k] = float32(float64((float64(v)-float64(by[2][k]))*factor[k]) + float64(by[1][k]))
			}
		}
		return floatTensor(x.shape, out), nil
	}), nil
}

// makeLayerNorm builds the LayerNormalization op, which scales each row by its own mean and variance.
func makeLayerNorm(n *node, _ int64) (op, error) {
	epsilon, axis := n.floatAttr("epsilon", 1e-5), n.intAttr("axis", -1)
	return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) {
		x, scale := in[0], in[1]
		width, _ := x.matrixDims()
		if k, err := resolveAxis(axis, len(x.shape)); err != nil || k != len(x.shape)-1 || x.kind != float || len(scale.f) != width || width == 0 {
			return nil, tensorMismatchError(x, scale)
		}
		bias := make([]float32, width)
		if len(in) > 2 && in[2] != nil {
			if bias = in[2].f; len(bias) != width {
				return nil, tensorMismatchError(x, in[2])
			}
		}
		out := m.allocFloats(len(x.f))
		for i := 0; i < len(out); i += width {
			row := x.f[i : i+width]
			mean, spread := 0.0, 0.0
			for _, v := range row {
				mean += float64(v)
			}
			mean /= float64(width)
			for _, v := range row {
				d := float64(v) - mean
				spread += float64(d * d)
			}
			by := 1 / math.Sqrt(spread/float64(width)+epsilon)
			for k, v := range row {
				out[i+k] = float32(float64((float64(v)-mean)*by*float64(scale.f[k])) + float64(bias[k]))
			}
		}
		return floatTensor(x.shape, out), nil
	}), nil
}

// makeLpNorm builds the LpNormalization op, which divides each row by its L1 or L2 norm.
func makeLpNorm(n *node, _ int64) (op, error) {
	p, axis := n.intAttr("p", 2), n.intAttr("axis", -1)
	if p != 1 && p != 2 {
		return nil, fmt.Errorf("p=%d is not supported", p)
	}
	return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) {
		if k, err := resolveAxis(axis, len(in[0].shape)); err != nil || k != len(in[0].shape)-1 {
			return nil, fmt.Errorf("axis %d of shape %v is not supported: only the last axis is", axis, in[0].shape)
		}
		return normalizeRows(m, in[0], map[int64]string{1: "L1", 2: "L2"}[p])
	}), nil
}

// normalizeRows divides each row by its norm: the sum of its absolute values, its Euclidean length, or the largest absolute value.
func normalizeRows(m *runContext, x *tensor, norm string) (*tensor, error) {
	f, err := x.convertTo(float)
	if err != nil {
		return nil, err
	}
	width, _ := f.matrixDims()
	out := m.allocFloats(len(f.f))
	copy(out, f.f)
	for i := 0; width > 0 && i < len(out); i += width {
		row, by := out[i:i+width], 0.0
		for _, v := range row {
			switch norm {
			case "L1":
				by += math.Abs(float64(v))
			case "L2":
				by += float64(float64(v) * float64(v))
			default:
				by = math.Max(by, math.Abs(float64(v)))
			}
		}
		if norm == "L2" {
			by = math.Sqrt(by)
		}
		for k := range row {
			if by != 0 {
				row[k] = float32(float64(row[k]) / by)
			}
		}
	}
	return floatTensor(slices.Clone(f.shape), out), nil
}
