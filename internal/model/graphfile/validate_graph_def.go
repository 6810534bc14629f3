package graphfile

import (
	"fmt"
	"slices"
	"strings"
)

// # What a graph computes
//
// The outputs and loss are computed in inference mode: moving statistics are used, and dropout is off. They do not depend on weight or
// keys. An example's outputs depend neither on labels nor on other examples. loss does not depend on further labels.
//
// Gradients and contributions are computed in training mode. The objective is
//
//	Σ over the outputs with a label of  loss_weight · Σᵢ weightᵢ · knownᵢ · lossᵢ / N  +  R
//
// with the training losses. A graph without labels has one such term, for its whole loss. Without a known input, knownᵢ is 1. A loss sees
// only the examples whose label is known. R is the regularisation that does not belong to an example, counted once in each batch.
//
// Small batches. small_gradient is the gradient of the same objective, with dropout, but with batch normalization using the fed moving
// statistics. A worker uses it for a batch with too few rows, and then leaves the statistics unchanged. In format 2, every rows input and
// every weight has it if the graph has moving statistics, and none has it otherwise.
//
// Dropout. Let k be an example's key, l the index of a dropout call (from 0, in call order), and u the row-major position of a unit among
// the example's values. The unit is kept if the upper 24 bits of Mix(k xor Mix((l+1)·2³² + u)), divided by 2²⁴, are at least the rate. Kept
// values are divided by 1 − rate. Mix is the finaliser of SplitMix64. An example therefore keeps the same units on every worker and in
// every batch, and the same units as with the native engine.

// # Refused graphs
//
// The graph is a GraphDef of plain nodes. The following are refused, each with the node's name and a remedy:
//
//   - ops that are not in the table of internal/model/graphfile/ops.txt: those that touch files, network, Python, resources, queues,
//     strings or output, that draw random numbers, call functions or loop; a library of functions;
//   - attributes that the op does not have, or of another type or value than it allows; a wrong number of inputs, or types that do not
//     agree along an edge; strings, complex and quantized numbers;
//   - inputs that do not exist, cycles, names used twice, devices;
//   - gathers with batch dimensions, which make TensorFlow abort the process if a rank is unknown;
//   - constants whose shape and content do not agree, more than 2²⁶ values in one or 256 MiB in all;
//   - more than 100,000 nodes.
//
// TensorFlow checks the tensor shapes inside the graph. The driver compares the shape of every fetched tensor with the shapes given above.

// graph is a validated GraphDef.
type graph struct {
	nodes  []*node
	byName map[string]int
	order  []int // node indexes in topological order: each node comes after its inputs
}

// whyOpRefused returns the reason why op is not allowed, and the remedy.
func whyOpRefused(op string) (what, remedy string) {
	for _, r := range ops().refused {
		for _, part := range r.parts {
			if strings.Contains(op, part) {
				return "op " + op + " " + r.what, r.remedy
			}
		}
	}
	return fmt.Sprintf("op %.100q is not known to be safe", op), "write that part of the model with other layers; see docs/format/graph.md for the allowed ops"
}

// readGraphDef reads a GraphDef and checks every node of it.
func (r *fileValidator) readGraphDef(data []byte) (*graph, error) {
	g := &graph{byName: map[string]int{}}
	again := "export the model again"
	err := forEachField(data, func(f protoField) error {
		switch f.Number {
		case 1:
			d, err := f.bytes()
			if err != nil {
				return err
			}
			if len(g.nodes) >= maxNodes {
				return fmt.Errorf("it has more than %d nodes", maxNodes)
			}
			n, err := parseNode(d)
			if err != nil {
				return fmt.Errorf("node %.200q: %w", n.name, err)
			}
			g.nodes = append(g.nodes, n)
			return nil
		case 2:
			if len(f.Bytes) > 0 {
				return fmt.Errorf("it has a library of functions")
			}
			return nil
		case 3, 4: // fields 3 and 4 hold versions, which are ignored
			return nil
		}
		return f.unknownFieldError()
	})
	if err != nil {
		return nil, r.inputError(again, "graph.pb: %v", err)
	}
	var constants int64
	for i, n := range g.nodes {
		if !isValidNodeName(n.name) {
			return nil, r.inputError(again, "node %.200q has a name that TensorFlow does not accept", n.name)
		}
		if _, twice := g.byName[n.name]; twice {
			return nil, r.inputError(again, "two nodes are called %q", n.name)
		}
		g.byName[n.name] = i
		sig, ok := ops().allowed[n.op]
		if !ok {
			what, remedy := whyOpRefused(n.op)
			return nil, r.inputError(remedy, "node %q: %s", n.name, what)
		}
		if err := n.checkAttrs(&sig); err != nil {
			return nil, r.inputError(again, "node %q (%s): %v", n.name, n.op, err)
		}
		if n.outputs, err = n.resolveArgTypes(sig.out); err != nil {
			return nil, r.inputError(again, "node %q (%s): %v", n.name, n.op, err)
		}
		if n.op == "Const" {
			c := n.attrs["value"].value
			if c.dtype != uint64(n.attrs["dtype"].int) {
				return nil, r.inputError(again, "node %q (Const) is declared as %s but holds %s", n.name, typeName(uint64(n.attrs["dtype"].int)), typeName(c.dtype))
			}
			if constants += c.bytes; constants > maxConstants {
				return nil, r.inputError("make the large constants trainable, so that they become parameters", "the graph's constants take more than %d MiB", maxConstants>>20)
			}
		}
	}
	for _, n := range g.nodes {
		if err := g.resolveNodeInputs(n); err != nil {
			return nil, r.inputError(again, "node %q (%s): %v", n.name, n.op, err)
		}
	}
	if at := g.sortTopologically(); at != nil {
		return nil, r.inputError("graphs with loops are not supported: give recurrent layers unroll=True", "node %q (%s) depends on itself", at.name, at.op)
	}
	return g, nil
}

// resolveNodeInputs finds the nodes that supply the inputs of n, and checks that their types match.
func (g *graph) resolveNodeInputs(n *node) error {
	sig := ops().allowed[n.op]
	want, err := n.resolveArgTypes(sig.in)
	if err != nil {
		return err
	}
	data := 0
	for i := range n.inputs {
		e := &n.inputs[i]
		if from, control := strings.CutPrefix(e.name, "^"); control {
			at, ok := g.byName[from]
			if !ok {
				return fmt.Errorf("its control input %.200q does not exist", from)
			}
			e.node, e.output = at, -1
			continue
		}
		if data != i {
			return fmt.Errorf("its data input %.200q follows a control input", e.name)
		}
		data++
		from, k, ok := splitTensorName(e.name)
		if !ok {
			return fmt.Errorf("%.200q is not a valid tensor name", e.name)
		}
		at, ok := g.byName[from]
		if !ok {
			return fmt.Errorf("it takes %.200q, and there is no such node", e.name)
		}
		if k >= len(g.nodes[at].outputs) {
			return fmt.Errorf("it takes %.200q, and that node (%s) has %d outputs", e.name, g.nodes[at].op, len(g.nodes[at].outputs))
		}
		e.node, e.output = at, k
		if i < len(want) && g.nodes[at].outputs[k] != want[i] {
			return fmt.Errorf("its input %d is %s, and %q gives %s", i, typeName(want[i]), e.name, typeName(g.nodes[at].outputs[k]))
		}
	}
	if data != len(want) {
		return fmt.Errorf("it takes %d inputs instead of %d", data, len(want))
	}
	return nil
}

// sortTopologically sets g.order to a topological order. If the graph has a cycle, it returns a node that cannot be ordered.
func (g *graph) sortTopologically() *node {
	waits := make([]int, len(g.nodes))
	users := make([][]int, len(g.nodes))
	for i, n := range g.nodes {
		waits[i] = len(n.inputs)
		for _, e := range n.inputs {
			users[e.node] = append(users[e.node], i)
		}
	}
	g.order = make([]int, 0, len(g.nodes))
	for i := range g.nodes {
		if waits[i] == 0 {
			g.order = append(g.order, i)
		}
	}
	for at := 0; at < len(g.order); at++ {
		for _, u := range users[g.order[at]] {
			if waits[u]--; waits[u] == 0 {
				g.order = append(g.order, u)
			}
		}
	}
	for i := range g.nodes {
		if waits[i] > 0 {
			return g.nodes[i]
		}
	}
	return nil
}

// findTensorProducer returns the index of the node that produces a tensor, and the tensor's type.
func (g *graph) findTensorProducer(name string) (at int, dtype uint64, err error) {
	from, k, ok := splitTensorName(name)
	if !ok || !strings.Contains(name, ":") {
		return 0, 0, fmt.Errorf("%.200q is not a valid tensor name", name)
	}
	at, ok = g.byName[from]
	if !ok || k >= len(g.nodes[at].outputs) {
		return 0, 0, fmt.Errorf("the graph has no tensor %.200q", name)
	}
	return at, g.nodes[at].outputs[k], nil
}

// dependencies reports, for each node of the graph, whether one of the given nodes depends on it. These are included.
func (g *graph) dependencies(of ...int) []bool { return g.dependenciesUpTo(nil, of) }

// valueDependencies is like dependencies, but leaves out the nodes of which only the shape matters.
func (g *graph) valueDependencies(of int) []bool {
	return g.dependenciesUpTo([]string{"Shape", "ShapeN", "Size", "Rank", "ZerosLike", "OnesLike"}, []int{of})
}

// dependenciesUpTo is like dependencies, but does not follow the inputs of some ops.
func (g *graph) dependenciesUpTo(ops []string, of []int) []bool {
	seen := make([]bool, len(g.nodes))
	for _, at := range of {
		seen[at] = true
	}
	stack := slices.Clone(of)
	for len(stack) > 0 {
		n := g.nodes[stack[len(stack)-1]]
		stack = stack[:len(stack)-1]
		for _, e := range n.inputs {
			if !seen[e.node] && !slices.Contains(ops, n.op) {
				seen[e.node] = true
				stack = append(stack, e.node)
			}
		}
	}
	return seen
}
