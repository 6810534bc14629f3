package onnx

import (
	"fmt"
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file has the element-wise ops. Tensors of different shapes are broadcast to a common shape.

// broadcastShape returns the common shape to which shapes a and b are broadcast. Missing dimensions and dimensions of
// length 1 are repeated.
func broadcastShape(m *runContext, a, b []int) ([]int, error) {
	out := make([]int, max(len(a), len(b)))
	for i := range out {
		x, y := 1, 1
		if k := i - len(out) + len(a); k >= 0 {
			x = a[k]
		}
		if k := i - len(out) + len(b); k >= 0 {
			y = b[k]
		}
		switch {
		case x == y || y == 1:
			out[i] = x
		case x == 1:
			out[i] = y
		default:
			return nil, fmt.Errorf("shapes %v and %v are incompatible", a, b)
		}
	}
	m.chargeElementBudgetForShape(out)
	return out, nil
}

// broadcastIndexes returns, for each element of a tensor of shape to, its index in a source tensor of the given shape
// that is broadcast to it.
func broadcastIndexes(shape, to []int) []int {
	out := make([]int, elementCount(to))
	stride, s := make([]int, len(to)), 1
	for i := len(shape) - 1; i >= 0; i-- {
		if shape[i] > 1 {
			stride[i+len(to)-len(shape)] = s
		}
		s *= shape[i]
	}
	index, at := make([]int, len(to)), 0
	for i := range out {
		out[i] = at
		for k := len(to) - 1; k >= 0; k-- {
			index[k]++
			at += stride[k]
			if index[k] < to[k] {
				break
			}
			at -= stride[k] * to[k]
			index[k] = 0
		}
	}
	return out
}

// broadcastBinary applies f element-wise to two tensors of shapes sa and sb, broadcast to the shape to.
func broadcastBinary[T, R any](a, b []T, sa, sb, to []int, f func(x, y T) R) []R {
	out := make([]R, elementCount(to))
	whole := slices.Equal(sa, to)
	switch {
	case whole && slices.Equal(sb, to):
		for i := range out {
			out[i] = f(a[i], b[i])
		}
	case whole && len(b) == 1:
		for i := range out {
			out[i] = f(a[i], b[0])
		}
	case whole && len(b) > 0 && len(b) == to[len(to)-1] && sb[len(sb)-1] == len(b): // b is a single row that applies to every row of a
		for i := 0; i < len(out); i += len(b) {
			for k, y := range b {
				out[i+k] = f(a[i+k], y)
			}
		}
	default:
		pa, pb := broadcastIndexes(sa, to), broadcastIndexes(sb, to)
		for i := range out {
			out[i] = f(a[pa[i]], b[pb[i]])
		}
	}
	return out
}

type numeric interface{ float32 | float64 | int64 }

func add[T numeric](x, y T) T { return x + y }
func sub[T numeric](x, y T) T { return x - y }
func mul[T numeric](x, y T) T { return x * y }
func div[T float32 | float64](x, y T) T {
	return x / y
}
func maxOf[T numeric](x, y T) T { return max(x, y) }
func minOf[T numeric](x, y T) T { return min(x, y) }
func leakyReLU[T float32 | float64](x, slope T) T {
	if x < 0 {
		return x * slope
	}
	return x
}

func divInts(x, y int64) int64 {
	if y == 0 {
		return math.MinInt64
	}
	return x / y
}

func arithmeticOp(f func(x, y float32) float32, d func(x, y float64) float64, i func(x, y int64) int64) opBuilder {
	return opWithoutAttrs(2, func(m *runContext, in []*tensor) (*tensor, error) {
		a, b := in[0], in[1]
		to, err := broadcastShape(m, a.shape, b.shape)
		if err != nil {
			return nil, err
		}
		out := &tensor{kind: a.kind, shape: to}
		switch {
		case a.kind != b.kind || a.kind == texts || a.kind == bools:
			return nil, tensorMismatchError(a, b)
		case a.kind == float:
			out.f = broadcastBinary(a.f, b.f, a.shape, b.shape, to, f)
		case a.kind == double:
			out.d = broadcastBinary(a.d, b.d, a.shape, b.shape, to, d)
		case i == nil:
			return nil, tensorMismatchError(a, b)
		default:
			out.i = broadcastBinary(a.i, b.i, a.shape, b.shape, to, i)
		}
		return out, nil
	})
}

// variadicOp extends a binary op to any number of inputs, applying it from left to right.
func variadicOp(two opBuilder) func(n *node, version int64) (op, error) {
	return func(n *node, version int64) (op, error) {
		f, err := two.make(n, version)
		return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) {
			t := in[0]
			for _, u := range in[1:] {
				r, err := f(m, []*tensor{t, u})
				if err != nil {
					return nil, err
				}
				t = r[0]
			}
			return t, nil
		}), err
	}
}

func powOp(m *runContext, in []*tensor) (*tensor, error) {
	x, err := in[0].convertTo(double)
	if err != nil {
		return nil, err
	}
	y, err := in[1].convertTo(double)
	if err != nil {
		return nil, err
	}
	to, err := broadcastShape(m, x.shape, y.shape)
	if err != nil {
		return nil, err
	}
	return (&tensor{kind: double, shape: to, d: broadcastBinary(x.d, y.d, x.shape, y.shape, to, pow)}).convertTo(in[0].kind)
}

// makeMod builds the Mod op. The remainder has the sign of the dividend if the attribute fmod is set, and otherwise the
// sign of the divisor.
func makeMod(n *node, _ int64) (op, error) {
	c := n.intAttr("fmod", 0) != 0
	mod := func(x, y float64) float64 {
		r := math.Mod(x, y)
		if !c && r != 0 && r < 0 != (y < 0) { // the result has the divisor's sign
			r += y
		}
		return r
	}
	return arithmeticOp(func(x, y float32) float32 { return float32(mod(float64(x), float64(y))) }, mod, func(x, y int64) int64 {
		if y == 0 {
			return math.MinInt64
		}
		if r := x % y; c || r == 0 || r < 0 == (y < 0) {
			return r
		} else {
			return r + y
		}
	}).make(n, 0)
}

// A comparisonResultMask is a bit set of the comparison results less, equal and greater.
type comparisonResultMask uint8

const (
	less comparisonResultMask = 1 << iota
	equal
	greater
)

// compareValues compares two values. It returns the empty set if either is NaN.
func compareValues[T float32 | float64 | int64 | string](x, y T) comparisonResultMask {
	switch {
	case x < y:
		return less
	case x > y:
		return greater
	case x == y:
		return equal
	}
	return 0
}

func comparisonOp(want comparisonResultMask) opBuilder {
	return opWithoutAttrs(2, func(m *runContext, in []*tensor) (*tensor, error) {
		a, b := in[0], in[1]
		if a.kind != b.kind {
			return nil, tensorMismatchError(a, b)
		}
		to, err := broadcastShape(m, a.shape, b.shape)
		if err != nil {
			return nil, err
		}
		out := intTensor(bools, to, nil)
		switch a.kind {
		case float:
			out.i = broadcastBinary(a.f, b.f, a.shape, b.shape, to, func(x, y float32) int64 { return boolToInt(compareValues(x, y)&want != 0) })
		case double:
			out.i = broadcastBinary(a.d, b.d, a.shape, b.shape, to, func(x, y float64) int64 { return boolToInt(compareValues(x, y)&want != 0) })
		case texts:
			out.i = broadcastBinary(a.s, b.s, a.shape, b.shape, to, func(x, y string) int64 { return boolToInt(compareValues(x, y)&want != 0) })
		default:
			out.i = broadcastBinary(a.i, b.i, a.shape, b.shape, to, func(x, y int64) int64 { return boolToInt(compareValues(x, y)&want != 0) })
		}
		return out, nil
	})
}

func logicalOp(f func(x, y int64) int64) opBuilder {
	return opWithoutAttrs(2, func(m *runContext, in []*tensor) (*tensor, error) {
		a, b := in[0], in[1]
		if a.kind != bools || b.kind != bools {
			return nil, tensorMismatchError(a, b)
		}
		to, err := broadcastShape(m, a.shape, b.shape)
		if err != nil {
			return nil, err
		}
		return intTensor(bools, to, broadcastBinary(a.i, b.i, a.shape, b.shape, to, f)), nil
	})
}

func not(_ *runContext, in []*tensor) (*tensor, error) {
	return intTensor(bools, in[0].shape, mapSlice(in[0].i, func(x int64) int64 { return 1 - x })), nil
}

func where(m *runContext, in []*tensor) (*tensor, error) {
	c, a, b := in[0], in[1], in[2]
	if a.kind != b.kind || c.kind != bools {
		return nil, tensorMismatchError(a, b)
	}
	to, err := broadcastShape(m, a.shape, b.shape)
	if err == nil {
		to, err = broadcastShape(m, to, c.shape)
	}
	if err != nil {
		return nil, err
	}
	both, err := concatTensors([]*tensor{a.reshaped([]int{a.len()}), b.reshaped([]int{b.len()})}, 0)
	if err != nil {
		return nil, err
	}
	pc, pa, pb := broadcastIndexes(c.shape, to), broadcastIndexes(a.shape, to), broadcastIndexes(b.shape, to)
	for i := range pc {
		if c.i[pc[i]] == 0 {
			pa[i] = a.len() + pb[i]
		}
	}
	return both.gather(to, pa), nil
}

// unaryOp builds an op that applies f to each element. Integer tensors give integer results.
func unaryOp(f func(x float64) float64) opBuilder {
	return opWithoutAttrs(1, func(m *runContext, in []*tensor) (*tensor, error) { return mapElements(m, in[0], f) })
}

func mapElements(m *runContext, x *tensor, f func(x float64) float64) (*tensor, error) {
	switch x.kind {
	case float:
		out := m.allocFloats(len(x.f))
		for i, v := range x.f {
			out[i] = float32(f(float64(v)))
		}
		return floatTensor(x.shape, out), nil
	case double:
		return &tensor{kind: double, shape: x.shape, d: mapSlice(x.d, f)}, nil
	case int32s, int64s:
		return intTensor(x.kind, x.shape, mapSlice(x.i, func(v int64) int64 { return truncateToInt(f(float64(v))) })), nil
	}
	return nil, fmt.Errorf("it takes numbers, not %v", x.kind)
}

// activationOp builds an op that leaves non-negative numbers unchanged and applies f to the others. alpha is the default
// of the attribute of the same name.
func activationOp(alpha float64, f func(x, alpha float64) float64) opBuilder {
	return opBuilder{1, func(n *node, _ int64) (op, error) {
		a := n.floatAttr("alpha", alpha)
		return unaryOp(func(x float64) float64 {
			if x >= 0 {
				return x
			}
			return f(x, a)
		}).make(n, 0)
	}}
}

func makeSelu(n *node, _ int64) (op, error) {
	a, g := n.floatAttr("alpha", 1.67326319217681884765625), n.floatAttr("gamma", 1.05070102214813232421875)
	return unaryOp(func(x float64) float64 {
		if x >= 0 {
			return g * x
		}
		return g * a * (kernel.Exp(x) - 1)
	}).make(n, 0)
}

func makeHardSigmoid(n *node, _ int64) (op, error) {
	a, b := n.floatAttr("alpha", 0.2), n.floatAttr("beta", 0.5)
	return unaryOp(func(x float64) float64 { return min(max(float64(a*x)+b, 0), 1) }).make(n, 0)
}

func makeGelu(n *node, _ int64) (op, error) {
	f := func(x float64) float64 { return 0.5 * x * (1 + erf(x/math.Sqrt2)) }
	if n.attrs["approximate"].s == "tanh" {
		f = func(x float64) float64 { return 0.5 * x * (1 + tanh(0.7978845608028654*(x+float64(0.044715*x*x*x)))) }
	}
	return unaryOp(f).make(n, 0)
}

func relu(m *runContext, in []*tensor) (*tensor, error) {
	if in[0].kind != float {
		return mapElements(m, in[0], func(x float64) float64 { return max(x, 0) })
	}
	out := m.allocFloats(len(in[0].f))
	kernel.Best().ReLU(out, in[0].f)
	return floatTensor(in[0].shape, out), nil
}

func isNaN(_ *runContext, in []*tensor) (*tensor, error) {
	at := in[0].floatReader()
	out := make([]int64, in[0].len())
	for i := range out {
		out[i] = boolToInt(math.IsNaN(at(i)))
	}
	return intTensor(bools, in[0].shape, out), nil
}

func makeIsInf(n *node, _ int64) (op, error) {
	positive, negative := n.intAttr("detect_positive", 1) != 0, n.intAttr("detect_negative", 1) != 0
	return singleOutputOp(func(_ *runContext, in []*tensor) (*tensor, error) {
		at, out := in[0].floatReader(), make([]int64, in[0].len())
		for i := range out {
			out[i] = boolToInt(positive && math.IsInf(at(i), 1) || negative && math.IsInf(at(i), -1))
		}
		return intTensor(bools, in[0].shape, out), nil
	}), nil
}

// makeClip builds the Clip op. Its bounds are attributes before opset 11, and inputs since then.
func makeClip(n *node, _ int64) (op, error) {
	least, most := n.floatAttr("min", math.Inf(-1)), n.floatAttr("max", math.Inf(1))
	return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) {
		lo, hi := least, most
		if len(in) > 1 && in[1] != nil {
			lo = in[1].floatReader()(0)
		}
		if len(in) > 2 && in[2] != nil {
			hi = in[2].floatReader()(0)
		}
		return mapElements(m, in[0], func(x float64) float64 { return min(max(x, lo), hi) })
	}), nil
}
