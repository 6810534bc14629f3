package onnx

import (
	"errors"
	"fmt"
	"math"
	"slices"
)

// This file has the preprocessing ops: scaling, imputation and category encoding.

func makeScaler(n *node, _ int64) (op, error) {
	offset, scale := n.attrs["offset"].floats, n.attrs["scale"].floats
	if len(offset) == 0 || len(offset) != len(scale) {
		return nil, fmt.Errorf("%d offsets and %d scales", len(offset), len(scale))
	}
	return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) {
		x, err := in[0].convertTo(float)
		if err != nil {
			return nil, err
		}
		width, rows := x.matrixDims()
		if width != len(offset) && len(offset) != 1 {
			return nil, fmt.Errorf("the input has %d columns, but it scales %d", width, len(offset))
		}
		out := m.allocFloats(len(x.f))
		for r := range rows {
			for k, v := range x.f[r*width : (r+1)*width] {
				by := k % len(offset)
				out[r*width+k] = float32((v - offset[by]) * scale[by])
			}
		}
		return floatTensor(x.shape, out), nil
	}), nil
}

func makeNormalizer(n *node, _ int64) (op, error) {
	norm := n.attrs["norm"].s
	return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) { return normalizeRows(m, in[0], norm) }), nil
}

// makeImputer builds the Imputer op, which replaces missing values. They are marked by NaN or by a given number.
func makeImputer(n *node, _ int64) (op, error) {
	by, gap := n.attrs["imputed_value_floats"].floats, n.attrs["replaced_value_float"].f
	if len(by) == 0 {
		by = mapSlice(n.attrs["imputed_value_int64s"].ints, func(v int64) float32 { return float32(v) })
		gap = float32(n.attrs["replaced_value_int64"].i)
	}
	if len(by) == 0 {
		return nil, errors.New("it has no imputed values")
	}
	return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) {
		x, err := in[0].convertTo(float)
		if err != nil {
			return nil, err
		}
		if width, _ := x.matrixDims(); len(by) != 1 && width != len(by) {
			return nil, fmt.Errorf("the input has %d columns, but it imputes %d", width, len(by))
		}
		out := m.allocFloats(len(x.f))
		for i, v := range x.f {
			out[i] = v
			if v == gap || gap != gap && v != v {
				out[i] = by[i%len(by)]
			}
		}
		return floatTensor(x.shape, out).convertTo(in[0].kind)
	}), nil
}

func makeBinarizer(n *node, _ int64) (op, error) {
	threshold := n.floatAttr("threshold", 0)
	return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) {
		return mapElements(m, in[0], func(v float64) float64 { return float64(boolToInt(v > threshold)) })
	}), nil
}

// makeOneHot builds the OneHotEncoder op, which outputs one column per category. An unknown category gives all zeros,
// or all NaN if the file forbids unknown categories.
func makeOneHot(n *node, _ int64) (op, error) {
	names, codes := map[string]int{}, map[int64]int{}
	for i, s := range n.attrs["cats_strings"].strings {
		names[s] = i
	}
	for i, v := range n.attrs["cats_int64s"].ints {
		codes[v] = i
	}
	width := max(len(names), len(codes))
	strict := n.intAttr("zeros", 1) == 0
	return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) {
		x := in[0]
		out := m.allocFloats(x.len() * width)
		clear(out)
		find := func(i int) (int, bool) { k, ok := names[x.s[i]]; return k, ok }
		at := x.floatReader()
		if x.kind != texts {
			find = func(i int) (int, bool) { k, ok := codes[truncateToInt(at(i))]; return k, ok }
		}
		for i := range x.len() {
			if k, ok := find(i); ok {
				out[i*width+k] = 1
			} else if strict {
				for k := range width {
					out[i*width+k] = float32(math.NaN())
				}
			}
		}
		return floatTensor(append(slices.Clone(x.shape), width), out), nil
	}), nil
}

// makeLabelEncoder builds the LabelEncoder op, which maps keys to values.
func makeLabelEncoder(n *node, _ int64) (op, error) {
	keys, values := n.labelEncoderAttr("key"), n.labelEncoderAttr("value")
	if classes := n.attrs["classes_strings"].strings; len(classes) > 0 { // version 1 of the op maps texts to their indexes
		keys, values = &tensor{kind: texts, shape: []int{len(classes)}, s: classes}, intTensor(int64s, []int{len(classes)}, nil)
		for i := range classes {
			values.i = append(values.i, int64(i))
		}
	}
	if keys.len() == 0 || keys.len() != values.len() {
		return nil, fmt.Errorf("%d keys and %d values", keys.len(), values.len())
	}
	all, err := concatTensors([]*tensor{values, n.labelEncoderDefault(values.kind)}, 0)
	if err != nil {
		return nil, err
	}
	names, numbers, other := map[string]int{}, map[float64]int{}, values.len()
	gap, at := other, keys.floatReader()
	for i := range keys.len() {
		switch {
		case keys.kind == texts:
			names[keys.s[i]] = i
		case math.IsNaN(at(i)):
			gap = i
		default:
			numbers[at(i)] = i
		}
	}
	return singleOutputOp(func(_ *runContext, in []*tensor) (*tensor, error) {
		x := in[0]
		if (x.kind == texts) != (keys.kind == texts) {
			return nil, tensorMismatchError(x, keys)
		}
		places, at := make([]int, x.len()), x.floatReader()
		for i := range places {
			k, ok := 0, false
			if x.kind == texts {
				k, ok = names[x.s[i]]
			} else if v := at(i); v != v {
				k, ok = gap, true
			} else {
				k, ok = numbers[v]
			}
			places[i] = k
			if !ok {
				places[i] = other
			}
		}
		return all.gather(x.shape, places), nil
	}), nil
}

// labelEncoderAttr returns the keys or the values of a LabelEncoder, from whichever typed attribute holds them.
func (n *node) labelEncoderAttr(name string) *tensor {
	if t := n.attrs[name+"s_tensor"].t; t != nil {
		return t.reshaped([]int{t.len()})
	}
	if s := n.attrs[name+"s_strings"].strings; len(s) > 0 {
		return &tensor{kind: texts, shape: []int{len(s)}, s: s}
	}
	if f := n.attrs[name+"s_floats"].floats; len(f) > 0 {
		return floatTensor([]int{len(f)}, f)
	}
	i := n.attrs[name+"s_int64s"].ints
	return intTensor(int64s, []int{len(i)}, i)
}

// labelEncoderDefault returns the value that a LabelEncoder outputs for an unknown key.
func (n *node) labelEncoderDefault(k elementType) *tensor {
	if t := n.attrs["default_tensor"].t; t != nil {
		return t.reshaped([]int{t.len()})
	}
	shape := []int{1}
	switch k {
	case texts:
		if a, ok := n.attrs["default_string"]; ok {
			return &tensor{kind: k, shape: shape, s: []string{a.s}}
		}
		return &tensor{kind: k, shape: shape, s: []string{"_Unused"}}
	case float:
		return floatTensor(shape, []float32{n.attrs["default_float"].f})
	case double:
		return &tensor{kind: k, shape: shape, d: []float64{n.floatAttr("default_float", 0)}}
	}
	return intTensor(k, shape, []int64{n.intAttr("default_int64", -1)})
}
