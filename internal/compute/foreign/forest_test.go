package foreign_test

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/compute/foreign/forest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// plainly is the reference implementation: it traverses a tree for one row, applying each node's test directly.
func plainly(t *forest.Trees, at int32, x []float64) int32 {
	for {
		n := &t.Nodes[at]
		if n.Test == forest.Leaf {
			return at
		}
		v := x[n.Column]
		left := n.MissingLeft
		if !math.IsNaN(v) && (n.Test != forest.ZeroMiss || v != 0) {
			switch n.Test {
			case forest.AtMost, forest.ZeroMiss:
				left = v <= n.Split
			case forest.Less:
				left = v < n.Split
			case forest.AtLeast:
				left = v >= n.Split
			case forest.More:
				left = v > n.Split
			case forest.Equal:
				left = v == n.Split
			case forest.Unequal:
				left = v != n.Split
			case forest.OneOf:
				set := t.Sets[int(n.Split)]
				left = v > -1 && v < float64(64*len(set)) && set[int(v)/64]>>(int(v)%64)&1 == 1
			}
		}
		at = n.Right
		if left {
			at = n.Left
		}
	}
}

// grow adds a random tree whose nodes use the given tests.
func grow(r *rand.Rand, t *forest.Trees, depth int, tests []forest.SplitComparison) int32 {
	at := int32(len(t.Nodes))
	t.Nodes = append(t.Nodes, forest.Node{})
	if depth == 0 || r.IntN(5) == 0 {
		from := int32(len(t.Weights))
		for range r.IntN(3) {
			t.Weights = append(t.Weights, forest.Weight{Output: int32(r.IntN(len(t.Base))), Value: r.NormFloat64()})
		}
		t.Nodes[at] = forest.Node{Test: forest.Leaf, Left: from, Right: int32(len(t.Weights))}
		return at
	}
	n := forest.Node{Test: tests[r.IntN(len(tests))], Column: int32(r.IntN(4)), Split: float64(r.IntN(7) - 3), MissingLeft: r.IntN(2) == 0}
	if n.Test == forest.OneOf {
		n.Split = float64(r.IntN(len(t.Sets)))
	}
	n.Left, n.Right = grow(r, t, depth-1, tests), grow(r, t, depth-1, tests)
	t.Nodes[at] = n
	return at
}

func TestWalksAsTestsSay(t *testing.T) {
	seed := testrun.Seed(t)
	r := rand.New(rand.NewPCG(seed, 2))
	for round := range 300 {
		trees := &forest.Trees{Base: make([]float64, 1+r.IntN(3)), Sets: [][]uint64{{r.Uint64()}, {r.Uint64(), r.Uint64()}, {}}, Narrow: round%2 == 0}
		tests := []forest.SplitComparison{forest.AtMost, forest.Less, forest.AtLeast, forest.More}
		if round%3 == 0 {
			tests = append(tests, forest.Equal, forest.Unequal, forest.OneOf, forest.ZeroMiss)
		}
		for range r.IntN(6) {
			trees.Roots = append(trees.Roots, grow(r, trees, 5, tests))
		}
		f, err := forest.New(trees)
		if err != nil {
			t.Fatal(err)
		}
		n, width := r.IntN(80), 4
		x := make([]float64, n*width)
		for i := range x {
			x[i] = float64(r.IntN(9) - 4)
			if r.IntN(4) == 0 {
				x[i] = []float64{math.NaN(), math.Inf(1), math.Inf(-1), 0.5, 70}[r.IntN(5)]
			}
		}
		got := make([]float64, n*f.Outputs())
		f.Sum(got, x, n, width)
		for i := range n {
			want := append([]float64(nil), trees.Base...)
			for _, root := range trees.Roots {
				leaf := trees.Nodes[plainly(trees, root, x[i*width:(i+1)*width])]
				for _, w := range trees.Weights[leaf.Left:leaf.Right] {
					want[w.Output] += w.Value
					if trees.Narrow {
						want[w.Output] = float64(float32(want[w.Output]))
					}
				}
			}
			for k, w := range want {
				if got[i*f.Outputs()+k] != w {
					t.Fatalf("round %d, row %v: %v, want %v", round, x[i*width:(i+1)*width], got[i*f.Outputs():(i+1)*f.Outputs()], want)
				}
			}
		}
	}
}

func TestDamagedTrees(t *testing.T) {
	leaf := forest.Node{Test: forest.Leaf}
	for _, c := range []struct {
		says  string
		trees forest.Trees
	}{
		{"leads back", forest.Trees{Nodes: []forest.Node{{Test: forest.AtMost, Left: 1, Right: 2}, {Test: forest.Less, Left: 0, Right: 2}, leaf}}},
		{"node 7, but there are 2 nodes", forest.Trees{Nodes: []forest.Node{{Test: forest.AtMost, Left: 1, Right: 7}, leaf}}},
		{"column -1", forest.Trees{Nodes: []forest.Node{{Test: forest.AtMost, Column: -1, Left: 1, Right: 1}, leaf}}},
		{"column 65536", forest.Trees{Nodes: []forest.Node{{Test: forest.AtMost, Column: forest.MaxColumns, Left: 1, Right: 1}, leaf}}},
		{"set 3, but there are 0 sets", forest.Trees{Nodes: []forest.Node{{Test: forest.OneOf, Split: 3, Left: 1, Right: 1}, leaf}}},
		{"weights 0 to 4 of 0", forest.Trees{Nodes: []forest.Node{{Test: forest.Leaf, Right: 4}}}},
		{"output 1 of 1", forest.Trees{Nodes: []forest.Node{leaf}, Weights: []forest.Weight{{Output: 1}}}},
	} {
		c.trees.Roots, c.trees.Base = []int32{0}, []float64{0}
		if _, err := forest.New(&c.trees); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%v, want %q", err, c.says)
		}
	}
	shared := forest.Trees{Nodes: []forest.Node{{Test: forest.Equal, Left: 2, Right: 1}, {Test: forest.Equal, Split: 1, Left: 2, Right: 3}, leaf, leaf}, Roots: []int32{0}, Base: []float64{0}}
	if _, err := forest.New(&shared); err != nil {
		t.Errorf("branches that share their end: %v", err)
	}
}
