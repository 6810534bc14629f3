package onnx

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/foreign/forest"
)

var tests = map[string]forest.SplitComparison{
	"LEAF": forest.Leaf, "BRANCH_LEQ": forest.AtMost, "BRANCH_LT": forest.Less, "BRANCH_GTE": forest.AtLeast, "BRANCH_GT": forest.More, "BRANCH_EQ": forest.Equal, "BRANCH_NEQ": forest.Unequal,
}

// floatListAttr returns a float list attribute, or its double-precision replacement NAME_as_tensor from newer opsets.
func (n *node) floatListAttr(name string) []float64 {
	if t := n.attrs[name+"_as_tensor"].t; t != nil {
		if d, err := t.convertTo(double); err == nil {
			return d.d
		}
	}
	return mapSlice(n.attrs[name].floats, func(v float32) float64 { return float64(v) })
}

// treeEnsembleOp implements the ops TreeEnsembleClassifier and TreeEnsembleRegressor.
type treeEnsembleOp struct {
	forest *forest.Forest
	labels *tensor // class labels; nil for a regressor
	// binary is true if there are two classes and all leaves add their weights to the same class. The field positive is
	// true if no leaf weight is negative, so that the sum is a probability.
	binary, positive bool
	average          float64
	post             func([]float64) // post-transform of the sums; nil if the sums are the outputs
}

func makeTreeEnsemble(n *node, _ int64) (op, error) {
	e := &treeEnsembleOp{average: 1}
	t := &forest.Trees{}
	place, err := fillTreeNodes(n, t)
	if err != nil {
		return nil, err
	}
	outputs, prefix := int(n.attrs["n_targets"].i), "target"
	if n.op == "TreeEnsembleClassifier" {
		prefix = "class"
		e.labels = classLabelsFromAttrs(n, "classlabels_int64s")
		outputs = e.labels.len()
	}
	if outputs < 1 || outputs > forest.MaxOutputs {
		return nil, fmt.Errorf("it has %d outputs, but must have 1 to %d", outputs, forest.MaxOutputs)
	}
	only, err := e.fillLeafWeights(n, prefix, t, place)
	if err != nil {
		return nil, err
	}
	t.Base = n.floatListAttr("base_values")
	if e.binary = e.labels != nil && outputs == 2 && only; e.binary {
		outputs = 1
		if len(t.Base) == 2 {
			t.Base = t.Base[1:]
		}
		for i := range t.Weights {
			t.Weights[i].Output = 0
		}
	}
	if len(t.Base) == 0 {
		t.Base = make([]float64, outputs)
	}
	if len(t.Base) != outputs {
		return nil, fmt.Errorf("%d base values for %d outputs", len(t.Base), outputs)
	}
	if e.forest, err = forest.New(t); err != nil {
		return nil, err
	}
	switch how := n.attrs["aggregate_function"].s; how {
	case "", "SUM":
	case "AVERAGE":
		e.average = float64(max(1, len(t.Roots)))
	default:
		return nil, fmt.Errorf("aggregate_function %.40q", how)
	}
	e.post, err = scorePostTransform(n)
	return e.run, err
}

type treeNodeKey struct{ tree, node int64 }

// fillTreeNodes fills t.Nodes and t.Roots, and returns the index of each node by its tree id and node id.
func fillTreeNodes(n *node, t *forest.Trees) (map[treeNodeKey]int32, error) {
	list := func(name string) []int64 { return n.attrs["nodes_"+name].ints }
	trees, ids, columns, kinds, splits := list("treeids"), list("nodeids"), list("featureids"), n.attrs["nodes_modes"].strings, n.floatListAttr("nodes_values")
	yes, no, missing := list("truenodeids"), list("falsenodeids"), list("missing_value_tracks_true")
	count := len(ids)
	if count == 0 || len(trees) != count || len(columns) != count || len(kinds) != count || len(splits) != count || len(yes) != count || len(no) != count || len(missing) != 0 && len(missing) != count {
		return nil, errors.New("the lists of its nodes have different lengths")
	}
	place := make(map[treeNodeKey]int32, count)
	for i := range ids {
		k := treeNodeKey{trees[i], ids[i]}
		if _, ok := place[k]; ok {
			return nil, fmt.Errorf("node %d of tree %d is defined twice", k.node, k.tree)
		}
		place[k] = int32(i)
	}
	t.Nodes = make([]forest.Node, count)
	child := make([]bool, count)
	for i := range ids {
		test, known := tests[kinds[i]]
		if !known || columns[i] < 0 || columns[i] >= forest.MaxColumns {
			return nil, fmt.Errorf("node %d of tree %d has an invalid mode %.40q or column %d", ids[i], trees[i], kinds[i], columns[i])
		}
		d := forest.Node{Split: splits[i], Column: int32(columns[i]), Test: test, MissingLeft: len(missing) > 0 && missing[i] != 0}
		if test != forest.Leaf {
			var a, b bool
			d.Left, a = place[treeNodeKey{trees[i], yes[i]}]
			d.Right, b = place[treeNodeKey{trees[i], no[i]}]
			if !a || !b {
				return nil, fmt.Errorf("node %d of tree %d refers to a child that does not exist", ids[i], trees[i])
			}
			child[d.Left], child[d.Right] = true, true
		}
		t.Nodes[i] = d
	}
	for i, c := range child {
		if !c {
			t.Roots = append(t.Roots, int32(i))
		}
	}
	return place, nil
}

// fillLeafWeights fills t.Weights. Its boolean result reports whether all weights belong to the same output.
func (e *treeEnsembleOp) fillLeafWeights(n *node, prefix string, t *forest.Trees, place map[treeNodeKey]int32) (only bool, err error) {
	trees, nodes, outputs, values := n.attrs[prefix+"_treeids"].ints, n.attrs[prefix+"_nodeids"].ints, n.attrs[prefix+"_ids"].ints, n.floatListAttr(prefix+"_weights")
	if len(nodes) != len(trees) || len(outputs) != len(trees) || len(values) != len(trees) {
		return false, errors.New("the lists of its leaves have different lengths")
	}
	order, at := make([]int, len(trees)), make([]int32, len(trees))
	only, e.positive = true, true
	for i := range trees {
		k, ok := place[treeNodeKey{trees[i], nodes[i]}]
		if !ok || t.Nodes[k].Test != forest.Leaf || outputs[i] < 0 || outputs[i] >= forest.MaxOutputs {
			return false, fmt.Errorf("a weight of output %d belongs to node %d of tree %d, which is not a leaf", outputs[i], nodes[i], trees[i])
		}
		at[i], order[i] = k, i
		only = only && outputs[i] == outputs[0]
		e.positive = e.positive && values[i] >= 0
	}
	slices.SortStableFunc(order, func(a, b int) int { return int(at[a]) - int(at[b]) }) // make the weights of each leaf contiguous
	for k, i := range order {
		leaf := &t.Nodes[at[i]]
		if k == 0 || at[order[k-1]] != at[i] {
			leaf.Left = int32(k)
		}
		leaf.Right = int32(k + 1)
		t.Weights = append(t.Weights, forest.Weight{Output: int32(outputs[i]), Value: values[i]})
	}
	return only, nil
}

func (e *treeEnsembleOp) run(m *runContext, in []*tensor) ([]*tensor, error) {
	x, err := in[0].convertTo(double)
	if err != nil {
		return nil, err
	}
	width, rows := x.matrixDims()
	if len(x.shape) != 2 || width < e.forest.Width() {
		return nil, fmt.Errorf("the input has shape %v, but its trees read %d columns", x.shape, e.forest.Width())
	}
	outputs := e.forest.Outputs()
	m.chargeElementBudget(x.len() + 2*rows*outputs)
	sums := make([]float64, rows*outputs)
	e.forest.Sum(sums, x.d, rows, width)
	if e.average != 1 {
		for i := range sums {
			sums[i] /= e.average
		}
	}
	if e.binary {
		outputs = 2
		sums = expandBinaryScores(sums, e.positive && e.post == nil)
	}
	return buildLabelsAndScores(m, sums, rows, outputs, e.post, e.labels), nil
}

// expandBinaryScores expands each value v for the second class into values for both classes: 1-v and v for a probability, or
// -v and v for a score.
func expandBinaryScores(s []float64, probability bool) []float64 {
	out := make([]float64, 2*len(s))
	for i, v := range s {
		out[2*i], out[2*i+1] = -v, v
		if probability {
			out[2*i] = 1 - v
		}
	}
	return out
}

// buildLabelsAndScores applies the post-transform and builds the op's outputs: labels and scores for a classifier, or only
// scores for a regressor.
func buildLabelsAndScores(m *runContext, s []float64, rows, outputs int, post func([]float64), labels *tensor) []*tensor {
	if post != nil {
		for i := 0; i < len(s); i += outputs {
			post(s[i : i+outputs])
		}
	}
	scores := m.allocFloats(len(s))
	for i, v := range s {
		scores[i] = float32(v)
	}
	out := floatTensor([]int{rows, outputs}, scores)
	if labels == nil {
		return []*tensor{out}
	}
	at := make([]int, rows)
	for r := range at {
		for k, v := range scores[r*outputs : (r+1)*outputs] {
			if v > scores[r*outputs+at[r]] {
				at[r] = k
			}
		}
	}
	return []*tensor{labels.gather([]int{rows}, at), out}
}

// classLabelsFromAttrs returns a classifier's class labels. They come from the attribute classlabels_strings or, if that is empty,
// from the integer attribute whose name is the second argument.
func classLabelsFromAttrs(n *node, numbers string) *tensor {
	if s := n.attrs["classlabels_strings"].strings; len(s) > 0 {
		return &tensor{kind: texts, shape: []int{len(s)}, s: s}
	}
	i := n.attrs[numbers].ints
	return intTensor(int64s, []int{len(i)}, i)
}

// scorePostTransform returns the node's post_transform, which converts a row's scores to probabilities. It returns nil if
// there is none.
func scorePostTransform(n *node) (func([]float64), error) {
	switch how := n.attrs["post_transform"].s; how {
	case "", "NONE":
		return nil, nil
	case "LOGISTIC":
		return func(s []float64) {
			for i, v := range s {
				s[i] = sigmoid(v)
			}
		}, nil
	case "SOFTMAX":
		return func(s []float64) { softmax(s, slices.Clone(s), false) }, nil
	default:
		return nil, fmt.Errorf("post_transform %.40q", how)
	}
}
