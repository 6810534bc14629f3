package onnx

import (
	"fmt"
	"math"
	"slices"
)

// This file has the ops that reorder or reshape elements. Later opsets moved some arguments from attributes to inputs,
// and these ops accept both forms.

// intListArg returns the integers of input i. If that input is absent, it returns older, the attribute that earlier opsets
// use instead.
func intListArg(in []*tensor, i int, older []int64) []int64 {
	if i < len(in) && in[i] != nil {
		return in[i].i
	}
	return older
}

func makeShape(n *node, _ int64) (op, error) {
	start, end := n.intAttr("start", 0), n.intAttr("end", math.MaxInt64)
	return singleOutputOp(func(_ *runContext, in []*tensor) (*tensor, error) {
		rank := int64(len(in[0].shape))
		clamp := func(axis int64) int64 {
			if axis < 0 {
				axis += rank
			}
			return min(max(axis, 0), rank)
		}
		part := in[0].shape[clamp(start):max(clamp(start), clamp(end))]
		return intTensor(int64s, []int{len(part)}, mapSlice(part, func(d int) int64 { return int64(d) })), nil
	}), nil
}

func makeConcat(n *node, _ int64) (op, error) {
	axis := n.intAttr("axis", 0)
	return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) {
		total := 0
		for _, t := range in {
			total += t.len()
		}
		m.chargeElementBudget(total)
		return concatTensors(in, axis)
	}), nil
}

// concatTensors concatenates tensors along an axis.
func concatTensors(in []*tensor, axis int64) (*tensor, error) {
	if len(in) == 1 {
		return in[0], nil
	}
	k, err := resolveAxis(axis, len(in[0].shape))
	if err != nil {
		return nil, err
	}
	shape := slices.Clone(in[0].shape)
	shape[k] = 0
	for _, t := range in {
		if len(t.shape) != len(shape) || t.kind != in[0].kind || !slices.Equal(t.shape[:k], shape[:k]) || !slices.Equal(t.shape[k+1:], shape[k+1:]) {
			return nil, tensorMismatchError(in[0], t)
		}
		shape[k] += t.shape[k]
	}
	outer, total := elementCount(shape[:k]), elementCount(shape)
	out := &tensor{kind: in[0].kind, shape: shape}
	switch out.kind {
	case float:
		out.f = concatElements(in, outer, total, func(t *tensor) []float32 { return t.f })
	case double:
		out.d = concatElements(in, outer, total, func(t *tensor) []float64 { return t.d })
	case texts:
		out.s = concatElements(in, outer, total, func(t *tensor) []string { return t.s })
	default:
		out.i = concatElements(in, outer, total, func(t *tensor) []int64 { return t.i })
	}
	return out, nil
}

func concatElements[T any](in []*tensor, outer, total int, of func(*tensor) []T) []T {
	out := make([]T, total)
	if outer == 0 {
		return out
	}
	row, at := total/outer, 0
	for _, t := range in {
		v := of(t)
		w := len(v) / outer
		if w == 1 { // fast path for a single column
			for r, x := range v {
				out[r*row+at] = x
			}
		} else {
			for r := range outer {
				copy(out[r*row+at:], v[r*w:(r+1)*w])
			}
		}
		at += w
	}
	return out
}

// reshape implements the Reshape op. In the new shape, 0 keeps a dimension, and -1 is inferred from the number of
// elements.
func reshape(_ *runContext, in []*tensor) (*tensor, error) {
	to := tensorToInts(in[1])
	n, free := 1, -1
	for i, d := range to {
		switch {
		case d == 0 && i < len(in[0].shape):
			to[i] = in[0].shape[i]
			n *= to[i]
		case d == -1 && free < 0:
			free = i
		case d < 0 || d > math.MaxInt32:
			return nil, fmt.Errorf("invalid shape %v", to)
		default:
			n *= d
		}
	}
	if free >= 0 {
		to[free] = 0
		if n > 0 {
			to[free] = in[0].len() / n
		}
	}
	if elementCount(to) != in[0].len() {
		return nil, fmt.Errorf("%v cannot be reshaped to %v", in[0].shape, to)
	}
	return in[0].reshaped(to), nil
}

func makeFlatten(n *node, _ int64) (op, error) {
	axis := int(n.intAttr("axis", 1))
	return singleOutputOp(func(_ *runContext, in []*tensor) (*tensor, error) {
		k := axis
		if k < 0 {
			k += len(in[0].shape)
		}
		if k < 0 || k > len(in[0].shape) {
			return nil, fmt.Errorf("axis %d is out of range for %d dimensions", axis, len(in[0].shape))
		}
		return in[0].reshaped([]int{elementCount(in[0].shape[:k]), elementCount(in[0].shape[k:])}), nil
	}), nil
}

func expand(m *runContext, in []*tensor) (*tensor, error) {
	to, err := broadcastShape(m, in[0].shape, tensorToInts(in[1]))
	if err != nil {
		return nil, err
	}
	return in[0].gather(to, broadcastIndexes(in[0].shape, to)), nil
}

// makeGather builds the Gather op, which selects slices by index. An index out of range gives missing values, as for
// the embedding of an unknown category.
func makeGather(n *node, _ int64) (op, error) {
	axis := n.intAttr("axis", 0)
	return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) {
		x, index := in[0], in[1]
		k, err := resolveAxis(axis, len(x.shape))
		if err != nil || index.i == nil && index.len() > 0 {
			return nil, tensorMismatchError(x, index)
		}
		outer, d, inner := elementCount(x.shape[:k]), x.shape[k], elementCount(x.shape[k+1:])
		shape := slices.Concat(x.shape[:k], index.shape, x.shape[k+1:])
		m.chargeElementBudgetForShape(shape)
		at := make([]int, 0, elementCount(shape))
		for o := range outer {
			for _, i := range index.i {
				if i < 0 {
					i += int64(d)
				}
				for e := range inner {
					if i < 0 || i >= int64(d) {
						at = append(at, -1)
					} else {
						at = append(at, (o*d+int(i))*inner+e)
					}
				}
			}
		}
		return x.gather(shape, at), nil
	}), nil
}

func makeSqueeze(n *node, _ int64) (op, error) {
	older := n.attrs["axes"].ints
	return singleOutputOp(func(_ *runContext, in []*tensor) (*tensor, error) {
		axes := intListArg(in, 1, older)
		var shape []int
		for i, d := range in[0].shape {
			gone := d == 1
			if len(axes) > 0 {
				gone = slices.ContainsFunc(axes, func(a int64) bool { return int(a) == i || int(a)+len(in[0].shape) == i })
			}
			if !gone {
				shape = append(shape, d)
			}
		}
		if elementCount(shape) != in[0].len() {
			return nil, fmt.Errorf("shape %v cannot be squeezed at axes %v", in[0].shape, axes)
		}
		return in[0].reshaped(shape), nil
	}), nil
}

func makeUnsqueeze(n *node, _ int64) (op, error) {
	older := n.attrs["axes"].ints
	return singleOutputOp(func(_ *runContext, in []*tensor) (*tensor, error) {
		axes := intListArg(in, 1, older)
		fresh := make([]bool, len(in[0].shape)+len(axes))
		for _, a := range axes {
			k, err := resolveAxis(a, len(fresh))
			if err != nil || fresh[k] {
				return nil, fmt.Errorf("axes %v cannot be inserted into shape %v", axes, in[0].shape)
			}
			fresh[k] = true
		}
		shape, old := make([]int, len(fresh)), in[0].shape
		for i := range shape {
			shape[i] = 1
			if !fresh[i] {
				shape[i], old = old[0], old[1:]
			}
		}
		return in[0].reshaped(shape), nil
	}), nil
}

func makeTranspose(n *node, _ int64) (op, error) {
	order := n.attrs["perm"].ints
	return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) { return transpose(m, in[0], order) }), nil
}

// transpose permutes the dimensions of x. An empty order reverses them.
func transpose(m *runContext, x *tensor, order []int64) (*tensor, error) {
	by := mapSlice(order, func(x int64) int { return int(x) })
	if len(by) == 0 {
		for i := range x.shape {
			by = append(by, len(x.shape)-1-i)
		}
	}
	if sorted := slices.Sorted(slices.Values(by)); len(by) != len(x.shape) || len(by) > 0 && (sorted[0] != 0 || sorted[len(by)-1] != len(by)-1 || len(slices.Compact(sorted)) != len(by)) {
		return nil, fmt.Errorf("shape %v cannot be transposed to the order %v", x.shape, by)
	}
	m.chargeElementBudget(x.len())
	stride, s := make([]int, len(x.shape)), 1
	for i := len(x.shape) - 1; i >= 0; i-- {
		stride[i], s = s, s*x.shape[i]
	}
	shape, step := make([]int, len(by)), make([]int, len(by))
	for i, k := range by {
		shape[i], step[i] = x.shape[k], stride[k]
	}
	at, index, p := make([]int, x.len()), make([]int, len(by)), 0
	for i := range at {
		at[i] = p
		for k := len(by) - 1; k >= 0; k-- {
			index[k]++
			p += step[k]
			if index[k] < shape[k] {
				break
			}
			p -= step[k] * shape[k]
			index[k] = 0
		}
	}
	return x.gather(shape, at), nil
}

// makeSlice builds the Slice op, whose arguments are starts, ends, axes and steps.
func makeSlice(n *node, _ int64) (op, error) {
	from, to, along := n.attrs["starts"].ints, n.attrs["ends"].ints, n.attrs["axes"].ints
	return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) {
		x := in[0]
		starts, ends, axes, steps := intListArg(in, 1, from), intListArg(in, 2, to), intListArg(in, 3, along), intListArg(in, 4, nil)
		if len(ends) != len(starts) || axes != nil && len(axes) != len(starts) || steps != nil && len(steps) != len(starts) {
			return nil, fmt.Errorf("starts %v, ends %v, axes %v and steps %v have different lengths", starts, ends, axes, steps)
		}
		for j := range starts {
			axis, step := int64(j), int64(1)
			if axes != nil {
				axis = axes[j]
			}
			if steps != nil {
				step = steps[j]
			}
			k, err := resolveAxis(axis, len(x.shape))
			if err != nil {
				return nil, err
			}
			if x, err = sliceDimension(m, x, k, starts[j], ends[j], step); err != nil {
				return nil, err
			}
		}
		return x, nil
	}), nil
}

// sliceDimension slices dimension k of x. It takes the indexes from, from+step, and so on, up to the exclusive bound to.
func sliceDimension(m *runContext, x *tensor, k int, from, to, step int64) (*tensor, error) {
	d := int64(x.shape[k])
	if step < 1 || step > math.MaxInt32 {
		return nil, fmt.Errorf("a step of %d is not supported", step)
	}
	inside := func(i int64) int64 {
		if i < 0 {
			i = max(i, math.MinInt32) + d
		}
		return min(max(i, 0), d)
	}
	from, to = inside(from), inside(to)
	outer, inner := elementCount(x.shape[:k]), elementCount(x.shape[k+1:])
	shape := slices.Clone(x.shape)
	shape[k] = int(max(0, (to-from+step-1)/step))
	m.chargeElementBudgetForShape(shape)
	at := make([]int, 0, elementCount(shape))
	for o := range outer {
		for i := from; i < to; i += step {
			for e := range inner {
				at = append(at, (o*int(d)+int(i))*inner+e)
			}
		}
	}
	return x.gather(shape, at), nil
}

func makeSplit(n *node, _ int64) (op, error) {
	axis, older, outputs := n.intAttr("axis", 0), n.attrs["split"].ints, int64(len(n.out))
	return func(m *runContext, in []*tensor) ([]*tensor, error) {
		x := in[0]
		k, err := resolveAxis(axis, len(x.shape))
		if err != nil {
			return nil, err
		}
		d := int64(x.shape[k])
		lengths := intListArg(in, 1, older)
		if lengths == nil {
			each := (d + outputs - 1) / outputs
			for i := range outputs {
				lengths = append(lengths, min(each, max(0, d-i*each)))
			}
		}
		var out []*tensor
		from := int64(0)
		for _, l := range lengths {
			if l < 0 || l > d-from {
				return nil, fmt.Errorf("shape %v cannot be split into lengths %v", x.shape, lengths)
			}
			t, err := sliceDimension(m, x, k, from, from+l, 1)
			if err != nil {
				return nil, err
			}
			out, from = append(out, t), from+l
		}
		return out, nil
	}, nil
}

// arrayFeatureExtractor implements ArrayFeatureExtractor, which selects columns from each row.
func arrayFeatureExtractor(m *runContext, in []*tensor) (*tensor, error) {
	x, index := in[0], in[1].i
	width, rows := x.matrixDims()
	m.chargeElementBudget(rows * len(index))
	at := make([]int, 0, rows*len(index))
	for r := range rows {
		for _, i := range index {
			if i < 0 || int(i) >= width {
				return nil, fmt.Errorf("column %d is out of range for %d columns", i, width)
			}
			at = append(at, r*width+int(i))
		}
	}
	shape := []int{1, len(index)}
	if len(x.shape) > 1 {
		shape = append(slices.Clone(x.shape[:len(x.shape)-1]), len(index))
	}
	return x.gather(shape, at), nil
}

// featureVectorizer implements FeatureVectorizer, which converts tensors to float and concatenates their columns.
func featureVectorizer(m *runContext, in []*tensor) (*tensor, error) {
	all := make([]*tensor, len(in))
	for i, t := range in {
		f, err := t.convertTo(float)
		if err != nil {
			return nil, err
		}
		if len(f.shape) == 1 {
			f = f.reshaped([]int{f.shape[0], 1})
		}
		all[i] = f
		m.chargeElementBudget(f.len())
	}
	return concatTensors(all, 1)
}
