package onnx

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// program is a graph that was looked at as a whole: each op is known, and each tensor is made before it is used.
type program struct {
	steps   []step
	fixed   []*tensor // by slot: what does not depend on a row
	inputs  []int     // slots
	out     int       // slot of the predictions
	ignored error     // the first attribute or mode that is not implemented
}

type step struct {
	node    *node
	do      op
	in, out []int // slots; -1: left out
}

// Versions of the two sets of ops that are read.
const (
	leastOps, mostOps = 9, 22
	mostLearned       = 4 // of ai.onnx.ml
)

func checkVersions(m *model) error {
	if v, ok := m.opsets[""]; ok && (v < leastOps || v > mostOps) {
		return fmt.Errorf("it has ops of version %d, and %d to %d are read: export it with target_opset=%d", v, leastOps, mostOps, min(max(v, leastOps), mostOps))
	}
	if v := m.opsets[learned]; v > mostLearned {
		return fmt.Errorf("it has ops of %s version %d, and 1 to %d are read: export it with target_opset={'': 18, '%s': 1}", learned, v, mostLearned, learned)
	}
	return nil
}

// learned is the domain of ops for models that are no networks.
const learned = "ai.onnx.ml"

// compiler gives each tensor of a graph a slot.
type compiler struct {
	program
	slot    map[string]int
	m       *machine
	lenient bool // go on after an attribute that is not implemented, so that stored models keep loading
}

func compile(m *model) (*program, error) {
	if err := checkVersions(m); err != nil {
		return nil, err
	}
	known := opsOf()
	if unknown := unknownOps(m, known); len(unknown) > 0 {
		return nil, fmt.Errorf("it has ops that are not built in: %s. Use trees, a linear model or a dense network, or append the model's score to the rows as a column", strings.Join(unknown, ", "))
	}
	c := &compiler{slot: map[string]int{"": -1}, m: newMachine(), lenient: true}
	c.m.begin(foldRoom)
	for name, t := range m.fixed {
		c.put(name, t)
	}
	for _, in := range m.inputs {
		if m.fixed[in.name] == nil {
			c.inputs = append(c.inputs, c.put(in.name, nil))
		}
	}
	for i := range m.nodes {
		n := &m.nodes[i]
		if err := c.add(n, known[n.domain][n.op], m.opsets[n.domain]); err != nil {
			return nil, fmt.Errorf("op %s: %w", n.op, err)
		}
	}
	return &c.program, c.choose(m)
}

// unknownOps names those that cannot be computed, each once.
func unknownOps(m *model, known map[string]map[string]maker) []string {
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

func (c *compiler) put(name string, t *tensor) int {
	if name == "" { // an output that nobody takes
		return -1
	}
	c.slot[name] = len(c.fixed)
	c.fixed = append(c.fixed, t)
	return c.slot[name]
}

func (c *compiler) add(n *node, mk maker, version int64) error {
	s := step{node: n}
	all := true
	for i, name := range n.in {
		k, ok := c.slot[name]
		if !ok {
			return fmt.Errorf("it takes %.80q, which nothing before it makes", name)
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
			return errors.New("it has a graph inside")
		}
	}
	if c.ignored = cmp.Or(c.ignored, c.unsupported(&s)); c.ignored != nil && !c.lenient {
		return c.ignored
	}
	var err error
	if s.do, err = mk.make(n, version); err != nil {
		return err
	}
	if !all {
		for _, o := range n.out {
			s.out = append(s.out, c.put(o, nil))
		}
		c.steps = append(c.steps, s)
		return nil
	}
	got, err := sound(s.do, c.m, c.values(c.fixed, s.in, nil)) // what does not depend on a row is computed once
	if err != nil {
		return err
	}
	for i, o := range n.out {
		if i < len(got) {
			c.put(o, got[i])
		}
	}
	return nil
}

// values appends the tensors of slots to dst.
func (p *program) values(all []*tensor, slots []int, dst []*tensor) []*tensor {
	for _, k := range slots {
		if k < 0 {
			dst = append(dst, nil)
		} else {
			dst = append(dst, all[k])
		}
	}
	return dst
}

// choose finds the output with the predictions, the last one that is not the label, and leaves out the steps that it does not need.
func (c *compiler) choose(m *model) error {
	c.out = -1
	for _, o := range m.outputs {
		k, ok := c.slot[o.name]
		if !ok || k < 0 {
			return fmt.Errorf("output %.80q is made by no op", o.name)
		}
		if o.kind != int64s && o.kind != int32s && o.kind != texts {
			c.out = k
		}
	}
	if c.out < 0 {
		return errors.New("it says a class and no probability: export a model that has predict_proba")
	}
	need := map[int]bool{c.out: true}
	var kept []step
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
	c.steps = fuse(&c.program)
	return nil
}

// run computes the predictions for a block of rows.
func (p *program) run(m *machine, inputs []*tensor) (*tensor, error) {
	all := slices.Clone(p.fixed)
	for i, k := range p.inputs {
		all[k] = inputs[i]
	}
	var in []*tensor
	for i := range p.steps {
		s := &p.steps[i]
		in = p.values(all, s.in, in[:0])
		if m.trace != nil {
			m.trace(s.node, in)
		}
		out, err := sound(s.do, m, in)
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
		return nil, errors.New("no op makes the predictions")
	}
	return all[p.out], nil
}
