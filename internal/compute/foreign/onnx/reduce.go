package onnx

import (
	"fmt"
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// A reduction folds the elements along some dimensions into one value, in order, beginning with start.
type reduction struct {
	start float64
	add   func(sum, x float64) float64
	end   func(sum, count float64) float64 // optional final step; if nil, the accumulated value is the result
}

var (
	plus = func(s, x float64) float64 { return s + x }

	sums      = reduction{0, plus, nil}
	means     = reduction{0, plus, func(s, n float64) float64 { return s / n }}
	maxima    = reduction{math.Inf(-1), math.Max, nil}
	minima    = reduction{math.Inf(1), math.Min, nil}
	products  = reduction{1, func(s, x float64) float64 { return s * x }, nil}
	absolutes = reduction{0, func(s, x float64) float64 { return s + math.Abs(x) }, nil}
	squares   = reduction{0, func(s, x float64) float64 { return s + float64(x*x) }, nil}
	lengths   = reduction{0, squares.add, func(s, _ float64) float64 { return math.Sqrt(s) }}
	sumLogs   = reduction{0, plus, func(s, _ float64) float64 { return kernel.Log(s) }}
	// logSums accumulates ln Σ eˣ directly, which stays finite where the sum of eˣ would overflow.
	logSums = reduction{math.Inf(-1), func(s, x float64) float64 {
		most := math.Max(s, x)
		if math.IsInf(most, 0) || math.IsNaN(most) {
			return most
		}
		return most + kernel.Log(kernel.Exp(s-most)+kernel.Exp(x-most))
	}, nil}
)

func reduce(r reduction) opBuilder {
	return opBuilder{1, func(n *node, _ int64) (op, error) {
		keep, older, idle := n.intAttr("keepdims", 1) != 0, n.attrs["axes"].ints, n.intAttr("noop_with_empty_axes", 0) != 0
		return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) {
			axes := intListArg(in, 1, older)
			if len(axes) == 0 && idle {
				return in[0], nil
			}
			return r.apply(m, in[0], axes, keep)
		}), nil
	}}
}

func (r reduction) apply(m *runContext, x *tensor, axes []int64, keep bool) (*tensor, error) {
	if x.kind == texts || x.kind == bools {
		return nil, fmt.Errorf("it takes numbers, not %v", x.kind)
	}
	single := slices.Clone(x.shape) // the input shape with 1 in each reduced dimension
	gone := make([]bool, len(x.shape))
	for i := range gone {
		gone[i] = len(axes) == 0
	}
	for _, a := range axes {
		k, err := resolveAxis(a, len(x.shape))
		if err != nil {
			return nil, err
		}
		gone[k] = true
	}
	var shape []int
	for i, g := range gone {
		if g {
			single[i] = 1
		}
		if !g || keep {
			shape = append(shape, single[i])
		}
	}
	m.chargeElementBudget(x.len() + elementCount(single))
	out := make([]float64, elementCount(single))
	for i := range out {
		out[i] = r.start
	}
	at := x.floatReader()
	for i, to := range broadcastIndexes(single, x.shape) {
		out[to] = r.add(out[to], at(i))
	}
	if r.end != nil {
		count := float64(x.len()) / float64(max(1, len(out)))
		for i := range out {
			out[i] = r.end(out[i], count)
		}
	}
	return (&tensor{kind: double, shape: shape, d: out}).convertTo(x.kind)
}

// makeArgMax builds the ArgMax op, which returns the index of each row's largest element, by default the first of equal
// ones. With a sign of -1 it builds ArgMin.
func makeArgMax(sign float64) func(n *node, _ int64) (op, error) {
	return func(n *node, _ int64) (op, error) {
		axis, keep, last := n.intAttr("axis", 0), n.intAttr("keepdims", 1) != 0, n.intAttr("select_last_index", 0) != 0
		return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) {
			x := in[0]
			width, rows := x.matrixDims()
			if k, err := resolveAxis(axis, len(x.shape)); err != nil || k != len(x.shape)-1 || width == 0 {
				return nil, fmt.Errorf("axis %d of shape %v is not supported: only a non-empty last axis is", axis, x.shape)
			}
			m.chargeElementBudget(rows)
			at, out := x.floatReader(), make([]int64, rows)
			for r := range out {
				best := r * width
				for i := r*width + 1; i < (r+1)*width; i++ {
					if sign*at(i) > sign*at(best) || last && at(i) == at(best) {
						best = i
					}
				}
				out[r] = int64(best - r*width)
			}
			shape := slices.Clone(x.shape[:len(x.shape)-1])
			if keep {
				shape = append(shape, 1)
			}
			return intTensor(int64s, shape, out), nil
		}), nil
	}
}

// makeSoftmax builds the Softmax or LogSoftmax op over the last dimension. Before opset 13 the op covered all
// dimensions from the axis on, which is the same for a matrix of rows.
func makeSoftmax(log bool) func(n *node, version int64) (op, error) {
	return func(n *node, version int64) (op, error) {
		otherwise := int64(-1)
		if version < 13 {
			otherwise = 1
		}
		axis := n.intAttr("axis", otherwise)
		return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) {
			x := in[0]
			width, _ := x.matrixDims()
			if k, err := resolveAxis(axis, len(x.shape)); err != nil || k != len(x.shape)-1 || width == 0 {
				return nil, fmt.Errorf("axis %d of shape %v is not supported: only a non-empty last axis is", axis, x.shape)
			}
			f, err := x.convertTo(double)
			if err != nil {
				return nil, err
			}
			m.chargeElementBudget(x.len())
			out := make([]float64, len(f.d))
			for i := 0; i < len(out); i += width {
				softmax(out[i:i+width], f.d[i:i+width], log)
			}
			return (&tensor{kind: double, shape: x.shape, d: out}).convertTo(x.kind)
		}), nil
	}
}

// softmax writes e^x / Σ e^x to dst, or its logarithm.
func softmax(dst, x []float64, log bool) {
	most, sum := slices.Max(x), 0.0
	for i, v := range x {
		dst[i] = kernel.Exp(v - most)
		sum += dst[i]
	}
	for i, v := range x {
		dst[i] /= sum
		if log {
			dst[i] = v - most - kernel.Log(sum)
		}
	}
}
