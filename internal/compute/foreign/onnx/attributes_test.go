package onnx

import (
	"math"
	"slices"
	"testing"
)

func TestAttributes(t *testing.T) {
	inf := float32(math.Inf(1))
	x := floatTensor([]int{1, 1, 3}, []float32{inf, -inf, inf})
	for _, c := range []struct {
		op    string
		attrs map[string]attr
		in    []*tensor
		want  []string // expected output; nil if the op must be refused
	}{
		{"Shape", map[string]attr{"start": {i: -2}}, []*tensor{x}, []string{"1", "3"}},
		{"Shape", map[string]attr{"start": {i: 2}, "end": {i: 1}}, []*tensor{x}, []string{}},
		{"ArgMax", map[string]attr{"axis": {i: 2}, "select_last_index": {i: 1}}, []*tensor{x}, []string{"2"}},
		{"IsInf", map[string]attr{"detect_positive": {}}, []*tensor{x}, []string{"0", "1", "0"}},
		{"Mod", nil, []*tensor{floatTensor(nil, []float32{-1}), floatTensor(nil, []float32{3})}, []string{"2"}},
		{"Dropout", nil, []*tensor{x, floatTensor(nil, []float32{0.5}), intTensor(bools, nil, []int64{1})}, nil},
		{"Relu", map[string]attr{"slope": {f: 1}}, []*tensor{x}, nil},
	} {
		n, graph := &node{op: c.op, attrs: c.attrs, out: []string{"y"}}, &compiler{slot: map[string]int{}, m: newRunContext()}
		graph.m.resetForRun(foldBudget)
		for i, in := range c.in {
			n.in = append(n.in, "abc"[i:i+1])
			graph.assignTensorSlot(n.in[i], in)
		}
		if err := graph.compileNode(n, supportedOps()[""][c.op], mostOps); (err != nil) != (c.want == nil) {
			t.Errorf("%s %v: %v", c.op, c.attrs, err)
		} else if got := formatElements(graph.fixed[graph.slot["y"]]); c.want != nil && !slices.Equal(got, c.want) {
			t.Errorf("%s %v: %v, want %v", c.op, c.attrs, got, c.want)
		}
	}
}
