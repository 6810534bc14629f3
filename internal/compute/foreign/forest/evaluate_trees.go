package forest

import "math"

// A Forest is a tree ensemble laid out for fast traversal. It is immutable and safe for concurrent use.
type Forest struct {
	width   int
	base    []float64
	narrow  bool
	trees   []tree
	nodes   []traversalNode
	weights []Weight
	spans   [][2]int32 // range of each leaf's entries in weights, indexed by node
	words   []uint64   // bitmaps of the category sets, each followed by a zero word
}

type tree struct {
	root int32
	// quick is true if every node of the tree can be evaluated without branching. Such a tree is traversed for several
	// rows at a time.
	quick bool
	// tree.single is the index of the only output to which the tree adds, if every leaf has one weight for that same
	// output. Each leaf then stores its weight in traversalNode.split. Otherwise tree.single is -1.
	single int32
}

// A traversalNode leads to next[0] if its test is true, to next[1] if it is false, and to next[2] or next[3] if the value is
// missing. A leaf always leads to itself.
//
// A node whose kind is the constant quick is evaluated without branching. It normally tests x ≤ traversalNode.split. If
// traversalNode.among is 1, traversalNode.split is infinite, and the node tests whether the integer part of x is in the bitmap
// Forest.words[set:set+words]. Other values of traversalNode.kind select other tests.
type traversalNode struct {
	split  float64
	column int32
	next   [4]int32
	set    int32
	words  int32
	among  uint8
	kind   splitKind
}

type splitKind uint8

const (
	quick          splitKind = iota
	bySizeZeroMiss           // tests x ≤ split, and treats 0 as missing
	equal
)

// New validates t and builds a Forest from it.
func New(t *Trees) (*Forest, error) {
	width, err := t.validateAndCountColumns()
	if err != nil {
		return nil, err
	}
	f := &Forest{width: width, base: t.Base, narrow: t.Narrow, weights: t.Weights, words: []uint64{0}, nodes: make([]traversalNode, len(t.Nodes)), spans: make([][2]int32, len(t.Nodes))}
	sets := make([]int32, len(t.Sets))
	for i, words := range t.Sets {
		sets[i] = int32(len(f.words))
		f.words = append(append(f.words, words...), 0)
	}
	for i := range t.Nodes {
		n := &t.Nodes[i]
		f.nodes[i] = toTraversalNode(n, int32(i))
		if n.Test == OneOf {
			k := int(n.Split)
			f.nodes[i].split, f.nodes[i].among, f.nodes[i].set, f.nodes[i].words = math.Inf(1), 1, sets[k], int32(len(t.Sets[k]))
		}
		if n.Test == Leaf {
			f.spans[i] = [2]int32{n.Left, n.Right}
		}
	}
	for _, root := range t.Roots {
		f.trees = append(f.trees, f.detectFastPaths(root))
	}
	return f, nil
}

// toTraversalNode converts a Node to a node, reducing all order comparisons to x ≤ s. The test x < s becomes x ≤ the float just
// below s, and x > s becomes x ≤ s with the children swapped.
func toTraversalNode(n *Node, at int32) traversalNode {
	left, right, missing := n.Left, n.Right, n.Right
	if n.MissingLeft {
		missing = n.Left
	}
	out := traversalNode{split: n.Split, column: n.Column}
	switch n.Test {
	case Leaf:
		return traversalNode{next: [4]int32{at, at, at}}
	case Less, AtLeast:
		out.split = math.Nextafter(n.Split, math.Inf(-1))
		if math.IsInf(n.Split, -1) { // no value is less than -Inf, and comparing with NaN is always false
			out.split = math.NaN()
		}
	case Equal, Unequal:
		out.kind = equal
	case ZeroMiss:
		out.kind = bySizeZeroMiss
	}
	if n.Test == AtLeast || n.Test == More || n.Test == Unequal {
		left, right = right, left
	}
	out.next = [4]int32{left, right, missing, missing}
	return out
}

// detectFastPaths inspects the tree at root to find which fast paths apply to it.
func (f *Forest) detectFastPaths(root int32) tree {
	t := tree{root: root, quick: true, single: -1}
	seen, path, leaves := map[int32]bool{}, []int32{root}, []int32(nil)
	for len(path) > 0 {
		at := path[len(path)-1]
		path = path[:len(path)-1]
		if seen[at] {
			continue
		}
		seen[at] = true
		n := &f.nodes[at]
		if n.next[0] == at {
			leaves = append(leaves, at)
			continue
		}
		t.quick = t.quick && n.kind == quick
		path = append(path, n.next[:2]...)
	}
	for i, at := range leaves {
		span := f.spans[at]
		if span[1]-span[0] != 1 || i > 0 && f.weights[span[0]].Output != t.single {
			t.single = -1
			return t
		}
		t.single = f.weights[span[0]].Output
	}
	for _, at := range leaves {
		f.nodes[at].split = f.weights[f.spans[at][0]].Value
	}
	return t
}

// Width returns the number of columns that the trees need: the highest column index plus one.
func (f *Forest) Width() int { return f.width }

// Outputs returns the number of sums per row.
func (f *Forest) Outputs() int { return len(f.base) }

// TreeCount returns the number of trees.
func (f *Forest) TreeCount() int { return len(f.trees) }

// Sum writes the sums of n rows to dst [n × Outputs]. x is [n × width], and width must be at least Width. Missing
// values are NaN.
func (f *Forest) Sum(dst, x []float64, n, width int) {
	outputs := len(f.base)
	if len(dst) != n*outputs || len(x) != n*width || width < f.width {
		panic("forest: Sum: slices do not have the lengths of their shapes")
	}
	for i := range n {
		copy(dst[i*outputs:], f.base)
	}
	const block = 64 // rows per block, few enough to stay in the CPU cache across trees
	for from := 0; from < n; from += block {
		to := min(n, from+block)
		for _, t := range f.trees {
			i := from
			for ; t.quick && i+4 <= to; i += 4 {
				for k, at := range f.findLeavesOfFourRows(t.root, x[i*width:(i+4)*width], width) {
					f.addLeafWeights(t.single, dst[(i+k)*outputs:(i+k+1)*outputs], at)
				}
			}
			for ; i < to; i++ {
				f.addLeafWeights(t.single, dst[i*outputs:(i+1)*outputs], f.findLeaf(t.root, x[i*width:(i+1)*width]))
			}
		}
	}
}

// addLeafWeights adds the weights of a leaf, given by its node index, to a row's sums. The argument single must be the field
// tree.single of the leaf's tree.
func (f *Forest) addLeafWeights(single int32, sums []float64, at int32) {
	if single >= 0 && !f.narrow {
		sums[single] += f.nodes[at].split
		return
	}
	span := f.spans[at]
	for _, w := range f.weights[span[0]:span[1]] {
		s := &sums[w.Output]
		*s += w.Value
		if f.narrow {
			*s = float64(float32(*s))
		}
	}
}

// findLeavesOfFourRows returns the leaves that four rows reach in a tree whose nodes can all be evaluated without branching. The four
// traversals are independent, so the CPU can overlap them.
func (f *Forest) findLeavesOfFourRows(root int32, x []float64, width int) [4]int32 {
	nodes, words := f.nodes, f.words
	x0, x1, x2, x3 := x[:width], x[width:][:width], x[2*width:][:width], x[3*width:][:width]
	a, b, c, d := root, root, root, root
	for {
		na, nb, nc, nd := nodes[a].nextNode(x0, words), nodes[b].nextNode(x1, words), nodes[c].nextNode(x2, words), nodes[d].nextNode(x3, words)
		if na == a && nb == b && nc == c && nd == d {
			return [4]int32{a, b, c, d}
		}
		a, b, c, d = na, nb, nc, nd
	}
}

// nextNode returns the index of the node that row x visits after n. It does not branch on the row's value, and requires
// n.kind == quick.
func (n *traversalNode) nextNode(x []float64, words []uint64) int32 {
	v := x[n.column]
	more, missing := uint8(0), uint8(0)
	if !(v <= n.split) {
		more = 1
	}
	if v != v {
		missing = 1
	}
	// NaN converts to an arbitrary integer, which is harmless: a missing value takes the same path for any k.
	k := uint64(int64(v))
	word := words[uint64(n.set)+min(k/64, uint64(n.words))]
	return n.next[(more+missing+n.among&^uint8(word>>(k&63)))&3]
}

func (f *Forest) findLeaf(at int32, x []float64) int32 {
	for {
		n := &f.nodes[at]
		next := int32(0)
		if n.kind == quick {
			next = n.nextNode(x, f.words)
		} else {
			next = n.next[f.chooseChildSlow(n, x[n.column])]
		}
		if next == at {
			return at
		}
		at = next
	}
}

// chooseChildSlow returns the index in n.next that value v selects, for the tests that the branch-free path does not handle.
func (f *Forest) chooseChildSlow(n *traversalNode, v float64) int {
	yes := false
	switch {
	case v != v, n.kind == bySizeZeroMiss && math.Abs(v) <= 1e-35:
		return 2
	case n.kind == equal:
		yes = v == n.split
	default:
		yes = v <= n.split
	}
	if yes {
		return 0
	}
	return 1
}
