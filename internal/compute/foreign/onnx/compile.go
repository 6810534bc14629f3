package onnx

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// A program is a validated graph: each op is supported, and each tensor is produced before it is used.
type program struct {
	steps   []compiledNode
	fixed   []*tensor // constant tensors, indexed by slot; nil for slots that depend on the rows
	inputs  []int     // slots of the graph's inputs
	out     int       // slot of the predictions
	ignored error     // error for the first attribute or mode that is not implemented
}

type compiledNode struct {
	node    *node
	do      op
	in, out []int // slots of the inputs and outputs; -1 for an omitted one
}

// Supported versions of the operator sets ai.onnx and ai.onnx.ml.
const (
	leastOps, mostOps = 9, 22
	mostMLOps         = 4 // highest supported version of ai.onnx.ml
)

func checkOpsetVersions(m *model) error {
	if v, ok := m.opsets[""]; ok && (v < leastOps || v > mostOps) {
		return fmt.Errorf("it uses opset version %d, and %d to %d are supported: export it with target_opset=%d", v, leastOps, mostOps, min(max(v, leastOps), mostOps))
	}
	if v := m.opsets[mlDomain]; v > mostMLOps {
		return fmt.Errorf("it uses opset %s version %d, and 1 to %d are supported: export it with target_opset={'': 18, '%s': 1}", mlDomain, v, mostMLOps, mlDomain)
	}
	return nil
}

// mlDomain is the ONNX domain of the ops for classical models, such as trees and linear models.
const mlDomain = "ai.onnx.ml"

// compiler builds a program from a graph, assigning a slot to each tensor.
type compiler struct {
	program
	slot    map[string]int
	m       *runContext
	lenient bool // if set, unimplemented attributes do not stop compilation, so that stored models keep loading
}

func compile(m *model) (*program, error) {
	if err := checkOpsetVersions(m); err != nil {
		return nil, err
	}
	known := supportedOps()
	if unknown := unknownOps(m, known); len(unknown) > 0 {
		return nil, fmt.Errorf("it has ops that are not built in: %s. Use trees, a linear model or a dense network, or append the model's score to the rows as a column", strings.Join(unknown, ", "))
	}
	c := &compiler{slot: map[string]int{"": -1}, m: newRunContext(), lenient: true}
	c.m.resetForRun(foldBudget)
	for name, t := range m.fixed {
		c.assignTensorSlot(name, t)
	}
	for _, in := range m.inputs {
		if m.fixed[in.name] == nil {
			c.inputs = append(c.inputs, c.assignTensorSlot(in.name, nil))
		}
	}
	for i := range m.nodes {
		n := &m.nodes[i]
		if err := c.compileNode(n, known[n.domain][n.op], m.opsets[n.domain]); err != nil {
			return nil, fmt.Errorf("op %s: %w", n.op, err)
		}
	}
	return &c.program, c.choosePredictionOutput(m)
}

// unknownOps returns the sorted names of the unsupported ops in m, without duplicates.
func unknownOps(m *model, known map[string]map[string]opBuilder) []string {
	var unknown []string
	for i := range m.nodes {
		n := &m.nodes[i]
		if known[n.domain][n.op].make == nil {
			if name := strings.TrimPrefix(n.domain+":", ":") + n.op; !slices.Contains(unknown, name) {
				unknown = append(unknown, name)
			}
		}
	}
	slices.Sort(unknown)
	return unknown
}

func (c *compiler) assignTensorSlot(name string, t *tensor) int {
	if name == "" { // an empty name marks an unused output
		return -1
	}
	c.slot[name] = len(c.fixed)
	c.fixed = append(c.fixed, t)
	return c.slot[name]
}

func (c *compiler) compileNode(n *node, mk opBuilder, version int64) error {
	s := compiledNode{node: n}
	all := true
	for i, name := range n.in {
		k, ok := c.slot[name]
		if !ok {
			return fmt.Errorf("its input %.80q is not produced by any earlier op", name)
		}
		if k < 0 && i < mk.least {
			return fmt.Errorf("it lacks input %d", i)
		}
		all = all && (k < 0 || c.fixed[k] != nil)
		s.in = append(s.in, k)
	}
	if len(n.in) < mk.least || len(n.out) == 0 {
		return fmt.Errorf("it has %d inputs and %d outputs", len(n.in), len(n.out))
	}
	for _, a := range n.attrs {
		if a.graph {
			return errors.New("it has a subgraph, which is not supported")
		}
	}
	if c.ignored = cmp.Or(c.ignored, c.checkSupported(&s)); c.ignored != nil && !c.lenient {
		return c.ignored
	}
	var err error
	if s.do, err = mk.make(n, version); err != nil {
		return err
	}
	if !all {
		for _, o := range n.out {
			s.out = append(s.out, c.assignTensorSlot(o, nil))
		}
		c.steps = append(c.steps, s)
		return nil
	}
	got, err := callOpRecoveringPanic(s.do, c.m, c.appendSlotTensors(c.fixed, s.in, nil)) // all inputs are constant, so compute the result once
	if err != nil {
		return err
	}
	for i, o := range n.out {
		if i < len(got) {
			c.assignTensorSlot(o, got[i])
		}
	}
	return nil
}

// appendSlotTensors appends the tensors in the given slots to dst.
func (p *program) appendSlotTensors(all []*tensor, slots []int, dst []*tensor) []*tensor {
	for _, k := range slots {
		if k < 0 {
			dst = append(dst, nil)
		} else {
			dst = append(dst, all[k])
		}
	}
	return dst
}

// choosePredictionOutput selects the output with the predictions, which is the last one that is not a label. It then removes the steps
// that this output does not need.
func (c *compiler) choosePredictionOutput(m *model) error {
	c.out = -1
	for _, o := range m.outputs {
		k, ok := c.slot[o.name]
		if !ok || k < 0 {
			return fmt.Errorf("no op produces output %.80q", o.name)
		}
		if o.kind != int64s && o.kind != int32s && o.kind != texts {
			c.out = k
		}
	}
	if c.out < 0 {
		return errors.New("it outputs a class but no probability: export a model that has predict_proba")
	}
	need := map[int]bool{c.out: true}
	var kept []compiledNode
	for _, s := range slices.Backward(c.steps) {
		if !slices.ContainsFunc(s.out, func(k int) bool { return need[k] }) {
			continue
		}
		for _, k := range s.in {
			need[k] = true
		}
		kept = append(kept, s)
	}
	slices.Reverse(kept)
	c.steps = kept
	c.steps = fuseDenseLayers(&c.program)
	return nil
}

// run computes the predictions for a block of rows.
func (p *program) run(m *runContext, inputs []*tensor) (*tensor, error) {
	all := slices.Clone(p.fixed)
	for i, k := range p.inputs {
		all[k] = inputs[i]
	}
	var in []*tensor
	for i := range p.steps {
		s := &p.steps[i]
		in = p.appendSlotTensors(all, s.in, in[:0])
		if m.trace != nil {
			m.trace(s.node, in)
		}
		out, err := callOpRecoveringPanic(s.do, m, in)
		if err != nil {
			return nil, fmt.Errorf("op %s: %w", s.node.op, err)
		}
		for i, k := range s.out {
			if k >= 0 && i < len(out) {
				all[k] = out[i]
			}
		}
	}
	if all[p.out] == nil {
		return nil, errors.New("no op produces the predictions")
	}
	return all[p.out], nil
}
