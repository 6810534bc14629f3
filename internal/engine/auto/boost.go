package auto

import (
	"math"
	"runtime"
)

// Limits for growing trees.
const (
	mostEdges = 254 // maximum number of bin edges per column
	noValue   = 255 // bin index of a missing value
	leastRows = 5.0 // minimum number of rows in a node, for regression
	leastInfo = 0.3 // minimum Hessian sum of a node, for classification
)

// boosting holds the training rows for the trees of one class. Each value is stored as a one-byte bin index.
type boosting struct {
	n, columns int
	bins       []uint8     // bin index of each value, [n × columns]
	edges      [][]float32 // bin edges, indexed by column
	targets    []float32   // labels; regression labels are divided by their standard deviation
	weights    []float32
	scores     []float32 // each row's score under the trees grown so far
	regression bool
	rate       float64 // learning rate: the fraction of a leaf's Newton step that is applied
	effort
}

// fill computes the bins of column j. A value's bin is the number of edges below it, or noValue if the value is
// missing.
func (b *boosting) fill(j int, column, edges []float32) {
	runtime.Gosched()
	b.edges[j] = edges
	var all [noValue + 1]order
	for i := range all {
		if all[i] = math.MaxInt32; i < len(edges) {
			all[i] = orderOf(edges[i])
		}
	}
	first := 1
	for 2*first <= len(edges) {
		first *= 2
	}
	for i, x := range column {
		value, low := orderOf(x), 0
		for half := first; half > 0; half >>= 1 { // binary search: all edges before index low are less than x
			low += half & -greater(value, all[uint8(low+half-1)])
		}
		if x == missing {
			low = noValue
		}
		b.bins[i*b.columns+j] = uint8(low)
	}
}

// ridge returns the L2 regularization that shrinks leaf values towards 0.
func (b *boosting) ridge() float64 {
	if b.regression {
		return 1
	}
	return 0.5
}

// gradient returns the weighted residual g and the Hessian h of row i.
func (b *boosting) gradient(i int) (g, h float32) {
	w := b.weights[i]
	if b.regression {
		return w * (b.targets[i] - b.scores[i]), w
	}
	q := logistic(b.scores[i])
	return w * (b.targets[i] - q), w * max(q*(1-q), 1e-4)
}

// logistic returns 1/(1+e⁻ˣ) with an error below 10⁻⁶. The explicit float32 conversions keep the result identical on
// every processor.
func logistic(x float32) float32 {
	x = min(max(x, -30), 30) * -math.Log2E
	whole := float32(math.Floor(float64(x)))
	r := float32(x-whole) * math.Ln2
	e := 1 + float32(r*(1+float32(r*(1./2+float32(r*(1./6+float32(r*(1./24+float32(r*(1./120+float32(r*(1./720))))))))))))
	return 1 / (1 + float32(e*math.Float32frombits(uint32(int32(whole)+127)<<23)))
}

// refitLeaves recomputes a tree's leaf values from all rows, and adds them to the rows' scores. The slice fallen holds
// the index of each row's leaf.
func (b *boosting) refitLeaves(leaf []float32, fallen []uint8) {
	var sums, infos [leaves]float64
	for i, at := range fallen {
		g, h := b.gradient(i)
		sums[at%leaves] += float64(g)
		infos[at%leaves] += float64(h)
	}
	for at := range leaf {
		leaf[at] = float32(b.rate * sums[at] / (infos[at] + b.ridge()))
	}
	for i, at := range fallen {
		b.scores[i] += leaf[at]
	}
}

// gradPair holds a sum of gradients and a sum of Hessians.
type gradPair [2]float32

// treeColumn is a column as used by one tree. Neighbouring bins are merged into cells, so that a node has few splits to
// compare. Each tree shifts the cell boundaries randomly and puts missing values at a random end, so the trees together
// can split at any bin.
type treeColumn struct {
	column       int
	first, cells int // range of this column's cells among the cells of all the tree's columns
	// join is the number of bins per cell, and shift offsets the boundaries: bin b belongs to cell (b + shift) / join,
	// not counting the cell for missing values.
	join, shift int
	low         int // 1 if missing values go to the first cell, 0 if they go to the last
	cell        [noValue + 1]uint16
}

// assignCells merges the bins of a column into cells. Its arguments are the column's number of bin edges, the
// approximate number of cells wanted, and random bits.
func (c *treeColumn) assignCells(edges, most int, random uint64) {
	c.join = edges/most + 1
	c.shift, c.low = int(random>>33)%c.join, int(random>>32&1)
	c.cells = (edges+c.shift)/c.join + 2
	cell, left := c.first+c.low, c.join-c.shift
	for bin := range edges + 1 {
		c.cell[bin] = uint16(cell)
		if left--; left == 0 {
			cell, left = cell+1, c.join
		}
	}
	c.cell[noValue] = uint16(c.first + (1-c.low)*(c.cells-1))
}

// cut is a split in terms of bins. A row goes right if its bin + cut.low > cut.last. If cut.low is 1, the bin of a
// missing value (noValue) wraps to 0, so missing values go left.
type cut struct {
	column    uint16
	low, last uint8
}

// treeBuilder holds the buffers for growing trees one after another.
type treeBuilder struct {
	*boosting
	random     uint64
	places     []uint16 // permutation of all columns; the current tree's columns come first
	tried      []treeColumn
	width      int        // total number of cells in the current tree's columns
	cells      []uint16   // cell of each sampled value, [sampled rows × sampled columns]
	grads      []gradPair // gradient and Hessian of each sampled row
	rows       []int32    // indexes of the sampled rows, grouped by node
	aside      []int32
	drawn      []int32       // indexes of all rows: first the sampled rows, then the others
	histograms [2][]gradPair // histograms of the current and the previous level, [nodes × width]
	cuts       [splits]cut
}

func (s *treeBuilder) draw() uint64 {
	s.random ^= s.random >> 12
	s.random ^= s.random << 25
	s.random ^= s.random >> 27
	return s.random * 0x2545f4914f6cdd1d
}

// grow grows the trees of f one after another, each on a random sample of rows and columns. seed determines the
// samples.
func (b *boosting) grow(f *forest, seed uint64) {
	k := b.effort.tried
	s := &treeBuilder{
		boosting: b, random: seed*2 + 88172645463325252, places: make([]uint16, b.columns), tried: make([]treeColumn, k),
		cells: make([]uint16, b.n*k), grads: make([]gradPair, b.n), rows: make([]int32, b.n), aside: make([]int32, b.n), drawn: make([]int32, b.n),
	}
	for j := range s.places {
		s.places[j] = uint16(j)
	}
	for t := range len(f.leaves) / leaves {
		s.chooseColumns()
		m := s.chooseRows()
		ends := s.findSplits(f.splits[t*splits:(t+1)*splits], m)
		leaf := f.leaves[t*leaves : (t+1)*leaves]
		for o := range leaf {
			var g, h float64
			for _, m := range s.rows[ends[o]:ends[o+1]] {
				g += float64(s.grads[m][0])
				h += float64(s.grads[m][1])
			}
			leaf[o] = float32(b.rate * g / (h + b.ridge()))
			for _, m := range s.rows[ends[o]:ends[o+1]] {
				b.scores[s.drawn[m]] += leaf[o]
			}
		}
		for _, i := range s.drawn[m:] {
			row, at := b.bins[int(i)*b.columns:][:b.columns], 0
			for range depth {
				c := s.cuts[at]
				at = 2*at + 1 + above(uint16(row[c.column]+c.low), uint16(c.last))
			}
			b.scores[i] += leaf[at-splits]
		}
	}
}

// chooseColumns samples the columns for the next tree.
func (s *treeBuilder) chooseColumns() {
	s.width = 0
	for a := range s.tried {
		at := a + int(s.draw()>>33%uint64(s.columns-a))
		s.places[a], s.places[at] = s.places[at], s.places[a]
		c := &s.tried[a]
		c.column, c.first = int(s.places[a]), s.width
		c.assignCells(len(s.edges[c.column]), s.mostCells, s.draw())
		s.width += c.cells
	}
	for i := range s.histograms {
		s.histograms[i] = grow(s.histograms[i], leaves/2*s.width)
	}
}

// chooseRows samples the rows for the next tree and returns their number.
func (s *treeBuilder) chooseRows() int {
	m, others, k := 0, s.n, len(s.tried)
	for i := range s.n {
		out := greater(order(s.draw()>>56), order(s.share-1))
		s.drawn[m], s.drawn[others-1] = int32(i), int32(i)
		m, others = m+1-out, others-out
	}
	for r, i := range s.drawn[:m] {
		g, h := s.gradient(int(i))
		s.grads[r], s.rows[r] = gradPair{g, h}, int32(r)
		to, from := s.cells[r*k:][:k], s.bins[int(i)*s.columns:][:s.columns]
		for a := range to {
			c := &s.tried[a]
			to[a] = c.cell[from[c.column]]
		}
	}
	return m
}

// findSplits finds the splits of a tree over m sampled rows, level by level. Afterwards, leaf o holds
// rows[ends[o]:ends[o+1]].
func (s *treeBuilder) findSplits(tree []split, m int) (ends [leaves + 1]int) {
	ends[1] = m
	least, w := float32(leastInfo), s.width
	if s.regression {
		least = leastRows
	}
	for level := range depth {
		runtime.Gosched() // yield, so that growing trees does not delay requests
		nodes := 1 << level
		now, before := s.histograms[level&1], s.histograms[1-level&1]
		var after [leaves + 1]int
		for o := range nodes {
			node, lot, own := nodes-1+o, s.rows[ends[o]:ends[o+1]], now[o*w:][:w]
			tree[node], s.cuts[node] = split{at: math.MaxInt32}, cut{last: noValue} // by default, all rows go left
			after[2*o+1], after[2*o+2] = ends[o+1], ends[o+1]
			switch {
			case level == 0:
				fillHistogram(own, lot, s.cells, len(s.tried), s.grads)
			case s.cuts[(node-1)/2].last == noValue:
				continue
			case o&1 == 0: // Compute the histogram only for the smaller sibling. The other sibling's is the parent's minus that histogram.
				less := o + greater(order(len(lot)), order(ends[o+2]-ends[o+1]))
				fillHistogram(now[less*w:][:w], s.rows[ends[less]:ends[less+1]], s.cells, len(s.tried), s.grads)
				subtract(now[(less^1)*w:][:w], before[o/2*w:][:w], now[less*w:][:w])
			}
			a, last := bestSplit(own, s.tried, least, float32(s.ridge()))
			if a < 0 {
				continue
			}
			tree[node], s.cuts[node] = s.splitAt(&s.tried[a], last)
			after[2*o+1] = ends[o] + partitionRows(lot, s.aside, s.cells[a:], len(s.tried), uint16(s.tried[a].first+last))
		}
		ends = after
	}
	return ends
}

// splitAt returns the split that follows a given cell of a column, both in terms of values and in terms of bins.
func (s *treeBuilder) splitAt(c *treeColumn, last int) (split, cut) {
	edges := s.edges[c.column]
	bin := max(-1, min((last-c.low+1)*c.join-c.shift-1, len(edges))) // last bin that goes left
	at := orderOf(math.MaxFloat32)
	switch {
	case bin < 0:
		at = orderOf(-missing)
	case bin < len(edges):
		at = orderOf(edges[bin])
	}
	return split{at, uint16(c.column + c.low*s.columns)}, cut{uint16(c.column), uint8(c.low), uint8(bin + c.low)}
}

// fillHistogram computes the gradient histogram of the given rows, and stores it in its first argument. Each row has k
// cells.
func fillHistogram(own []gradPair, rows []int32, cells []uint16, k int, misses []gradPair) {
	clear(own)
	for _, m := range rows {
		g, h := misses[m][0], misses[m][1]
		for _, cell := range cells[int(m)*k:][:k] {
			at := &own[cell]
			at[0] += g
			at[1] += h
		}
	}
}

// subtract computes a child node's histogram as the parent's histogram minus the sibling's.
func subtract(own, parent, other []gradPair) {
	parent, other = parent[:len(own)], other[:len(own)]
	for i := range own {
		own[i][0], own[i][1] = parent[i][0]-other[i][0], parent[i][1]-other[i][1]
	}
}

// bestSplit returns the split of a node that has the largest gain: an index into columns, and the last cell that goes
// left. The index is -1 if no split helps. The argument least is the minimum Hessian sum on each side of the split.
func bestSplit(own []gradPair, columns []treeColumn, least, ridge float32) (column, last int) {
	var sum, info float32
	for _, at := range own[:columns[0].cells] {
		sum += at[0]
		info += at[1]
	}
	if !(info >= 2*least) {
		return -1, 0
	}
	column = -1
	most := sum*sum/(info+ridge) + 1e-6
	for a := range columns {
		var g, h float32
		for cell, at := range own[columns[a].first:][:columns[a].cells-1] {
			g += at[0]
			h += at[1]
			if h < least {
				continue
			}
			if info-h < least {
				break
			}
			// The gain is g²/left + (sum-g)²/right. The comparison is cross-multiplied, so only a new maximum costs a
			// division.
			left, right := h+ridge, info-h+ridge
			if gain := g*g*right + (sum-g)*(sum-g)*left; gain > most*left*right {
				most, column, last = gain/(left*right), a, cell
			}
		}
	}
	if column < 0 {
		return -1, 0
	}
	// If the split borders on empty cells, place it in the middle of them.
	cells, from := own[columns[column].first:][:columns[column].cells-1], last
	for from > 0 && cells[from][1] < emptyHessian {
		from--
	}
	for last+1 < len(cells) && cells[last+1][1] < emptyHessian {
		last++
	}
	return column, (from + last) / 2
}

// emptyHessian is the Hessian sum below which a cell counts as empty. It is less than the Hessian of one row.
const emptyHessian = 5e-5

// above returns 1 if a > b, and 0 otherwise.
func above(a, b uint16) int { return int(uint(int(b)-int(a)) >> 63) }

// partitionRows moves the rows that go left to the front and returns their number. Both sides keep their order. Row m's
// cell in the split column is cells[m*k].
func partitionRows(rows, aside []int32, cells []uint16, k int, last uint16) int {
	stay, gone := 0, 0
	for _, m := range rows {
		rows[stay], aside[gone] = m, m
		right := above(cells[int(m)*k], last)
		stay, gone = stay+1-right, gone+right
	}
	copy(rows[stay:], aside[:gone])
	return stay
}
