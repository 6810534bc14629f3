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

	leastHessian = 1e-4 // minimum Hessian of a row, for classification
)

// boostingData holds the training rows for the trees of one class. Each value is stored as a one-byte bin index.
type boostingData struct {
	n, columns int
	bins       []uint8     // bin index of each value, [n × columns]
	edges      [][]float32 // bin edges, indexed by column
	targets    []float32   // labels; regression labels are divided by their standard deviation
	weights    []float32
	scores     []float32            // each row's score under the trees grown so far
	all        []gradientHessianSum // buffer of boostingData.residualsAndHessians
	regression bool
	rate       float64 // learning rate: the fraction of a leaf's Newton step that is applied
	treeWorkBudget
	dropped <-chan struct{} // as in forestBuilder
}

func (b *boostingData) isDropped() bool {
	select {
	case <-b.dropped:
		return true
	default:
		return false
	}
}

// binColumn computes the bins of column j. A value's bin is the number of edges below it, or noValue if the value is
// missing.
func (b *boostingData) binColumn(j int, column, edges []float32) {
	runtime.Gosched()
	b.edges[j] = edges
	var all [noValue + 1]sortableFloat
	for i := range all {
		all[i] = math.MaxInt32
		if i < len(edges) {
			all[i] = toSortableFloat(edges[i])
		}
	}
	first := 1
	for 2*first <= len(edges) {
		first *= 2
	}
	// Each step of a binary search waits for the previous one, so four values are searched at once. The last four may
	// repeat a value.
	last := len(column) - 1
	for i := 0; i <= last; i += 4 {
		at := [4]int{i, min(i+1, last), min(i+2, last), min(i+3, last)}
		v0, v1, v2, v3 := toSortableFloat(column[at[0]]), toSortableFloat(column[at[1]]), toSortableFloat(column[at[2]]), toSortableFloat(column[at[3]])
		var l0, l1, l2, l3 int // all edges before these indexes are less than the values
		for half := first; half > 0; half >>= 1 {
			l0 += half & -oneIfSortableGreater(v0, all[uint8(l0+half-1)])
			l1 += half & -oneIfSortableGreater(v1, all[uint8(l1+half-1)])
			l2 += half & -oneIfSortableGreater(v2, all[uint8(l2+half-1)])
			l3 += half & -oneIfSortableGreater(v3, all[uint8(l3+half-1)])
		}
		for k, low := range [4]int{l0, l1, l2, l3} {
			if math.Float32bits(column[at[k]]) == missingOrder {
				low = noValue
			}
			b.bins[at[k]*b.columns+j] = uint8(low)
		}
	}
}

// l2Penalty returns the L2 regularization that shrinks leaf values towards 0.
func (b *boostingData) l2Penalty() float64 {
	if b.regression {
		return 1
	}
	return 0.5
}

// fastSigmoid returns 1/(1+e⁻ˣ) with an error below 10⁻⁶. The explicit float32 conversions keep the result identical on
// every processor.
func fastSigmoid(x float32) float32 {
	x = min(max(x, -30), 30) * -math.Log2E
	whole := float32(math.Floor(float64(x)))
	r := float32(x-whole) * math.Ln2
	e := 1 + float32(r*(1+float32(r*(1./2+float32(r*(1./6+float32(r*(1./24+float32(r*(1./120+float32(r*(1./720))))))))))))
	return 1 / (1 + float32(e*math.Float32frombits(uint32(int32(whole)+127)<<23)))
}

// refitLeaves recomputes a tree's leaf values from all rows, and adds them to the rows' scores. The slice fallen holds
// the index of each row's leaf.
func (b *boostingData) refitLeaves(leaf []float32, fallen []uint8) {
	var sums, infos [leaves]float64
	all := b.residualsAndHessians()
	for i, at := range fallen {
		sums[at%leaves] += float64(all[i][0])
		infos[at%leaves] += float64(all[i][1])
	}
	for at := range leaf {
		leaf[at] = float32(b.rate * sums[at] / (infos[at] + b.l2Penalty()))
	}
	for i, at := range fallen {
		b.scores[i] += leaf[at]
	}
}

// gradientHessianSum holds a sum of gradients and a sum of Hessians.
type gradientHessianSum [2]float32

// treeHistogramColumn is a column as used by one tree. Neighbouring bins are merged into cells, so that a node has few splits to
// compare. Each tree shifts the cell boundaries randomly and puts missing values at a random end, so the trees together
// can split at any bin.
type treeHistogramColumn struct {
	column       int
	first, cells int // range of this column's cells among the cells of all the tree's columns
	// join is the number of bins per cell, and shift offsets the boundaries: bin b belongs to cell (b + shift) / join,
	// not counting the cell for missing values.
	join, shift int
	low         int // 1 if missing values go to the first cell, 0 if they go to the last
	cell        [noValue + 1]uint16
}

// mergeBinsIntoCells merges the bins of a column into cells. Its arguments are the column's number of bin edges, the
// approximate number of cells wanted, and random bits.
func (c *treeHistogramColumn) mergeBinsIntoCells(edges, most int, random uint64) {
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

// splitOnBins is a split in terms of bins. A row goes right if its bin + splitOnBins.low > splitOnBins.last. If splitOnBins.low is 1, the bin of a
// missing value (noValue) wraps to 0, so missing values go left.
type splitOnBins struct {
	column    uint16
	low, last uint8
}

// treeBuilder holds the buffers for growing trees one after another.
type treeBuilder struct {
	*boostingData
	random     xorshift
	places     []uint16 // permutation of all columns; the current tree's columns come first
	tried      []treeHistogramColumn
	width      int                  // total number of cells in the current tree's columns
	cells      []uint16             // cell of each sampled value, [sampled rows × sampled columns]
	grads      []gradientHessianSum // gradient and Hessian of each sampled row
	rows       []int32              // indexes of the sampled rows, grouped by node
	aside      []int32
	drawn      []int32                 // indexes of all rows: first the sampled rows, then the others
	histograms [2][]gradientHessianSum // histograms of the current and the previous level, [nodes × width]
	cuts       [splits]splitOnBins
}

// xorshift is the state of a random number generator (xorshift64*). It is a value, so that a loop can keep it in a
// register.
type xorshift uint64

// next returns the following state and its random bits.
func (x xorshift) next() (xorshift, uint64) {
	x ^= x >> 12
	x ^= x << 25
	x ^= x >> 27
	return x, uint64(x) * 0x2545f4914f6cdd1d
}

func (s *treeBuilder) randomBits() (bits uint64) {
	s.random, bits = s.random.next()
	return bits
}

// growForest grows the trees of f one after another, each on a random sample of rows and columns. seed determines the
// samples.
func (b *boostingData) growForest(f *forest, seed uint64) {
	k := b.treeWorkBudget.tried
	s := &treeBuilder{
		boostingData: b, random: xorshift(seed*2 + 88172645463325252), places: make([]uint16, b.columns), tried: make([]treeHistogramColumn, k),
		cells: make([]uint16, b.n*k), grads: make([]gradientHessianSum, b.n), rows: make([]int32, b.n), aside: make([]int32, b.n), drawn: make([]int32, b.n),
	}
	for j := range s.places {
		s.places[j] = uint16(j)
	}
	for t := 0; t < len(f.leaves)/leaves && !b.isDropped(); t++ {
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
			leaf[o] = float32(b.rate * g / (h + b.l2Penalty()))
			for _, m := range s.rows[ends[o]:ends[o+1]] {
				b.scores[s.drawn[m]] += leaf[o]
			}
		}
		b.addLeafValuesToScores(s.drawn[m:], &s.cuts, leaf)
	}
}

// chooseColumns samples the columns for the next tree.
func (s *treeBuilder) chooseColumns() {
	s.width = 0
	for a := range s.tried {
		at := a + int(s.randomBits()>>33%uint64(s.columns-a))
		s.places[a], s.places[at] = s.places[at], s.places[a]
		c := &s.tried[a]
		c.column, c.first = int(s.places[a]), s.width
		c.mergeBinsIntoCells(len(s.edges[c.column]), s.mostCells, s.randomBits())
		s.width += c.cells
	}
	for i := range s.histograms {
		s.histograms[i] = resizeSlice(s.histograms[i], leaves/2*s.width)
	}
}

// chooseRows samples the rows for the next tree and returns their number.
func (s *treeBuilder) chooseRows() int {
	m, others := 0, s.n
	drawn, most, random := s.drawn, sortableFloat(s.share-1), s.random
	for i := range s.n {
		var bits uint64
		random, bits = random.next()
		out := oneIfSortableGreater(sortableFloat(bits>>56), most)
		drawn[m], drawn[others-1] = int32(i), int32(i)
		m, others = m+1-out, others-out
	}
	s.random = random
	all := s.residualsAndHessians()
	for r, i := range drawn[:m] {
		s.grads[r], s.rows[r] = all[i], int32(r)
	}
	s.fillHistogramCells(s.cells, drawn[:m], s.tried)
	return m
}

// findSplits finds the splits of a tree over m sampled rows, level by level. Afterwards, leaf o holds
// rows[ends[o]:ends[o+1]].
func (s *treeBuilder) findSplits(tree []splitNode, m int) (ends [leaves + 1]int) {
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
			tree[node], s.cuts[node] = splitNode{at: math.MaxInt32}, splitOnBins{last: noValue} // by default, all rows go left
			after[2*o+1], after[2*o+2] = ends[o+1], ends[o+1]
			switch {
			case level == 0:
				s.fillHistogram(own, lot)
			case s.cuts[(node-1)/2].last == noValue:
				continue
			case o&1 == 0: // Compute the histogram only for the smaller sibling. The other sibling's is the parent's minus that histogram.
				less := o + oneIfSortableGreater(sortableFloat(len(lot)), sortableFloat(ends[o+2]-ends[o+1]))
				s.fillHistogram(now[less*w:][:w], s.rows[ends[less]:ends[less+1]])
				subtractHistogram(now[(less^1)*w:][:w], before[o/2*w:][:w], now[less*w:][:w])
			}
			a, last := bestSplit(own, s.tried, least, float32(s.l2Penalty()))
			if a < 0 {
				continue
			}
			tree[node], s.cuts[node] = s.splitAfterCell(&s.tried[a], last)
			after[2*o+1] = ends[o] + splitRowsLeftRight(lot, s.aside, s.cells[a:], len(s.tried), uint16(s.tried[a].first+last))
		}
		ends = after
	}
	return ends
}

// splitAfterCell returns the split that follows a given cell of a column, both in terms of values and in terms of bins.
func (s *treeBuilder) splitAfterCell(c *treeHistogramColumn, last int) (splitNode, splitOnBins) {
	edges := s.edges[c.column]
	bin := max(-1, min((last-c.low+1)*c.join-c.shift-1, len(edges))) // last bin that goes left
	at := toSortableFloat(math.MaxFloat32)
	switch {
	case bin < 0:
		at = toSortableFloat(-missing)
	case bin < len(edges):
		at = toSortableFloat(edges[bin])
	}
	return splitNode{at, uint16(c.column + c.low*s.columns)}, splitOnBins{uint16(c.column), uint8(c.low), uint8(bin + c.low)}
}

// fillHistogram computes the gradient histogram of some of the sampled rows.
func (s *treeBuilder) fillHistogram(dst []gradientHessianSum, rows []int32) {
	clear(dst)
	addToHistogram(dst, rows, s.cells, len(s.tried), s.grads)
}

// subtractHistogram computes a child node's histogram as the parent's histogram minus the sibling's.
func subtractHistogram(own, parent, other []gradientHessianSum) {
	parent, other = parent[:len(own)], other[:len(own)]
	for i := range own {
		own[i][0], own[i][1] = parent[i][0]-other[i][0], parent[i][1]-other[i][1]
	}
}

// bestSplit returns the split of a node that has the largest gain: an index into columns, and the last cell that goes
// left. The index is -1 if no split helps. The argument least is the minimum Hessian sum on each side of the split.
func bestSplit(own []gradientHessianSum, columns []treeHistogramColumn, least, ridge float32) (column, last int) {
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

// oneIfGreater returns 1 if a > b, and 0 otherwise.
func oneIfGreater(a, b uint16) int { return int(uint(int(b)-int(a)) >> 63) }

// splitRowsLeftRight moves the rows that go left to the front and returns their number. Both sides keep their order. Row m's
// cell in the split column is cells[m*k]. Inlined, the loop would run out of registers.
//
//go:noinline
func splitRowsLeftRight(rows, aside []int32, cells []uint16, k int, last uint16) int {
	stay, gone := 0, 0
	for _, m := range rows {
		rows[stay], aside[gone] = m, m
		right := oneIfGreater(cells[int(m)*k], last)
		stay, gone = stay+1-right, gone+right
	}
	copy(rows[stay:], aside[:gone])
	return stay
}
