package forest

import (
	"fmt"
	"math"
)

// SplitComparison is the comparison that a node applies to the value of its column. If it is true, the row goes left.
type SplitComparison uint8

// Values of Test. For every test, Node.MissingLeft decides where a missing value (NaN) goes.
const (
	Leaf     SplitComparison = iota
	AtMost                   // x ≤ Split
	Less                     // x < Split
	AtLeast                  // x ≥ Split
	More                     // x > Split
	Equal                    // x = Split
	Unequal                  // x ≠ Split
	OneOf                    // the integer part of x is in Sets[Split]
	ZeroMiss                 // x ≤ Split, and 0 counts as missing
)

// A Node is a split or a leaf of a tree.
type Node struct {
	Split       float64
	Column      int32
	Left, Right int32 // indexes of the children in Trees.Nodes; a leaf's weights are Trees.Weights[Left:Right]
	Test        SplitComparison
	MissingLeft bool
}

// A Weight is a value that a leaf adds to an output.
type Weight struct {
	Output int32
	Value  float64
}

// Trees is an ensemble as model files describe it. Two nodes may have the same child, because converters write a
// categorical split as a chain of comparisons that share a subtree.
type Trees struct {
	Nodes   []Node
	Roots   []int32
	Weights []Weight
	Sets    [][]uint64 // category sets, as bitmaps with one bit per integer
	Base    []float64  // initial value of each output's sum
	Narrow  bool       // true if sums are rounded to float32 after each tree, as in XGBoost
}

// Limits that protect against untrusted files.
const (
	MaxColumns = 1 << 16
	MaxOutputs = 1 << 12
)

// validateAndCountColumns returns the number of columns that the trees read. It returns an error for cycles and for indexes that are out
// of range.
func (t *Trees) validateAndCountColumns() (width int, err error) {
	width = 1 // traversal reads column 0 even at a leaf, and ignores the value
	if len(t.Base) == 0 || len(t.Base) > MaxOutputs {
		return 0, fmt.Errorf("the model has %d outputs, but must have 1 to %d", len(t.Base), MaxOutputs)
	}
	const open, done = 1, 2
	state := make([]uint8, len(t.Nodes))
	var path []int32
	for _, root := range t.Roots {
		path = append(path[:0], root)
		for len(path) > 0 {
			at := path[len(path)-1]
			if at < 0 || int(at) >= len(t.Nodes) {
				return 0, fmt.Errorf("a tree refers to node %d, but there are %d nodes", at, len(t.Nodes))
			}
			n := &t.Nodes[at]
			if state[at] != 0 || n.Test == Leaf {
				state[at] = done
				path = path[:len(path)-1]
				continue
			}
			if err := t.checkSplit(n); err != nil {
				return 0, fmt.Errorf("node %d: %w", at, err)
			}
			width = max(width, int(n.Column)+1)
			state[at] = open
			for _, to := range []int32{n.Left, n.Right} {
				if to >= 0 && int(to) < len(t.Nodes) && state[to] == open {
					return 0, fmt.Errorf("node %d leads back to node %d", at, to)
				}
				if to < 0 || int(to) >= len(t.Nodes) || state[to] != done {
					path = append(path, to)
				}
			}
		}
	}
	return width, t.checkLeaves()
}

func (t *Trees) checkSplit(n *Node) error {
	if n.Column < 0 || n.Column >= MaxColumns {
		return fmt.Errorf("it reads column %d, and the limit is %d columns", n.Column, MaxColumns)
	}
	if n.Test > ZeroMiss {
		return fmt.Errorf("test %d", n.Test)
	}
	if n.Test == OneOf && (n.Split != math.Floor(n.Split) || n.Split < 0 || n.Split >= float64(len(t.Sets))) {
		return fmt.Errorf("it refers to category set %v, but there are %d sets", n.Split, len(t.Sets))
	}
	return nil
}

func (t *Trees) checkLeaves() error {
	for i := range t.Nodes {
		if n := &t.Nodes[i]; n.Test == Leaf && (n.Left < 0 || n.Right < n.Left || int(n.Right) > len(t.Weights)) {
			return fmt.Errorf("leaf %d has weights %d to %d of %d", i, n.Left, n.Right, len(t.Weights))
		}
	}
	for _, w := range t.Weights {
		if w.Output < 0 || int(w.Output) >= len(t.Base) {
			return fmt.Errorf("a leaf adds to output %d of %d", w.Output, len(t.Base))
		}
	}
	return nil
}
