package auto

import (
	"math"
	"runtime"
)

// How trees are grown.
const (
	mostEdges = 254 // of a column's bins
	noValue   = 255 // the bin of a missing value
	leastRows = 5.0 // of a node, in a regression
	leastInfo = 0.3 // information of a node, for a class
)

// boosting is the rows that trees of one class are grown of, a byte for each column.
type boosting struct {
	n, columns int
	bins       []uint8     // [n × columns]
	edges      [][]float32 // of the bins, by column
	targets    []float32   // labels, a regression's in deviations
	weights    []float32
	scores     []float32 // of the trees so far
	regression bool
	rate       float64 // the share of a leaf's Newton step that is taken
	effort
}

// fill writes a column's bins: how many edges lie below each value, or noValue.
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
		for half := first; half > 0; half >>= 1 { // the edges before low lie below x
			low += half & -greater(value, all[uint8(low+half-1)])
		}
		if x == missing {
			low = noValue
		}
		b.bins[i*b.columns+j] = uint8(low)
	}
}

// ridge is the information that draws a leaf to 0.
func (b *boosting) ridge() float64 {
	if b.regression {
		return 1
	}
	return 0.5
}

// miss returns the gradient and the information of a row.
func (b *boosting) miss(i int) (g, h float32) {
	w := b.weights[i]
	if b.regression {
		return w * (b.targets[i] - b.scores[i]), w
	}
	q := logistic(b.scores[i])
	return w * (b.targets[i] - q), w * max(q*(1-q), 1e-4)
}

// logistic returns 1/(1+e⁻ˣ) within 10⁻⁶. The conversions keep its bits the same on every processor.
func logistic(x float32) float32 {
	x = min(max(x, -30), 30) * -math.Log2E
	whole := float32(math.Floor(float64(x)))
	r := float32(x-whole) * math.Ln2
	e := 1 + float32(r*(1+float32(r*(1./2+float32(r*(1./6+float32(r*(1./24+float32(r*(1./120+float32(r*(1./720))))))))))))
	return 1 / (1 + float32(e*math.Float32frombits(uint32(int32(whole)+127)<<23)))
}

// settle computes the leaves of a tree from all rows, and adds them to their scores.
func (b *boosting) settle(leaf []float32, fallen []uint8) {
	var sums, infos [leaves]float64
	for i, at := range fallen {
		g, h := b.miss(i)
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

// pair is a sum of gradients and one of information.
type pair [2]float32

// tried is a column as one tree sees it: neighbouring bins are joined to cells, so that a node has few to compare. Each tree joins
// them from another bin on, and puts missing values at either end, so all trees together can split anywhere.
type tried struct {
	column       int
	first, cells int // among the cells of all of the tree's columns
	join, shift  int // bin b is in cell (b + shift) / join, counted from the first of values
	low          int // 1 where missing values have the first cell, 0 where they have the last
	cell         [noValue + 1]uint16
}

// lay joins the bins between so many edges to about most cells.
func (c *tried) lay(edges, most int, random uint64) {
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

// cut is a split by bins: a row goes right if its bin plus low, in which noValue wraps to 0, is greater than last.
type cut struct {
	column    uint16
	low, last uint8
}

// sapling is the memory in which one tree after the other grows.
type sapling struct {
	*boosting
	random  uint64
	places  []uint16 // all columns, the tree's first
	tried   []tried
	width   int      // cells of all tried columns
	cells   []uint16 // [rows of the tree × tried]
	misses  []pair   // by row of the tree
	rows    []int32  // of the tree, those of a node together
	aside   []int32
	drawn   []int32   // of all rows, those of the tree, then the others
	tallies [2][]pair // of this level and the one before, [nodes × width]
	cuts    [splits]cut
}

func (s *sapling) draw() uint64 {
	s.random ^= s.random >> 12
	s.random ^= s.random << 25
	s.random ^= s.random >> 27
	return s.random * 0x2545f4914f6cdd1d
}

// grow grows the trees of f one after the other, each on some of the rows and of the columns. seed says which.
func (b *boosting) grow(f *forest, seed uint64) {
	k := b.effort.tried
	s := &sapling{
		boosting: b, random: seed*2 + 88172645463325252, places: make([]uint16, b.columns), tried: make([]tried, k),
		cells: make([]uint16, b.n*k), misses: make([]pair, b.n), rows: make([]int32, b.n), aside: make([]int32, b.n), drawn: make([]int32, b.n),
	}
	for j := range s.places {
		s.places[j] = uint16(j)
	}
	for t := range len(f.leaves) / leaves {
		s.chooseColumns()
		m := s.chooseRows()
		ends := s.branch(f.splits[t*splits:(t+1)*splits], m)
		leaf := f.leaves[t*leaves : (t+1)*leaves]
		for o := range leaf {
			var g, h float64
			for _, m := range s.rows[ends[o]:ends[o+1]] {
				g += float64(s.misses[m][0])
				h += float64(s.misses[m][1])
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

// chooseColumns draws the columns of the next tree.
func (s *sapling) chooseColumns() {
	s.width = 0
	for a := range s.tried {
		at := a + int(s.draw()>>33%uint64(s.columns-a))
		s.places[a], s.places[at] = s.places[at], s.places[a]
		c := &s.tried[a]
		c.column, c.first = int(s.places[a]), s.width
		c.lay(len(s.edges[c.column]), s.mostCells, s.draw())
		s.width += c.cells
	}
	for i := range s.tallies {
		s.tallies[i] = grow(s.tallies[i], leaves/2*s.width)
	}
}

// chooseRows draws the rows of the next tree and returns how many they are.
func (s *sapling) chooseRows() int {
	m, others, k := 0, s.n, len(s.tried)
	for i := range s.n {
		out := greater(order(s.draw()>>56), order(s.share-1))
		s.drawn[m], s.drawn[others-1] = int32(i), int32(i)
		m, others = m+1-out, others-out
	}
	for r, i := range s.drawn[:m] {
		g, h := s.miss(int(i))
		s.misses[r], s.rows[r] = pair{g, h}, int32(r)
		to, from := s.cells[r*k:][:k], s.bins[int(i)*s.columns:][:s.columns]
		for a := range to {
			c := &s.tried[a]
			to[a] = c.cell[from[c.column]]
		}
	}
	return m
}

// branch finds the splits of a tree of m rows, level by level. Leaf o then has rows[ends[o]:ends[o+1]].
func (s *sapling) branch(tree []split, m int) (ends [leaves + 1]int) {
	ends[1] = m
	least, w := float32(leastInfo), s.width
	if s.regression {
		least = leastRows
	}
	for level := range depth {
		runtime.Gosched() // answers do not wait for trees
		nodes := 1 << level
		now, before := s.tallies[level&1], s.tallies[1-level&1]
		var after [leaves + 1]int
		for o := range nodes {
			node, lot, own := nodes-1+o, s.rows[ends[o]:ends[o+1]], now[o*w:][:w]
			tree[node], s.cuts[node] = split{at: math.MaxInt32}, cut{last: noValue} // all go left
			after[2*o+1], after[2*o+2] = ends[o+1], ends[o+1]
			switch {
			case level == 0:
				count(own, lot, s.cells, len(s.tried), s.misses)
			case s.cuts[(node-1)/2].last == noValue:
				continue
			case o&1 == 0: // of two children only the one with fewer rows is counted: the other has the rest of their parent's
				less := o + greater(order(len(lot)), order(ends[o+2]-ends[o+1]))
				count(now[less*w:][:w], s.rows[ends[less]:ends[less+1]], s.cells, len(s.tried), s.misses)
				subtract(now[(less^1)*w:][:w], before[o/2*w:][:w], now[less*w:][:w])
			}
			a, last := best(own, s.tried, least, float32(s.ridge()))
			if a < 0 {
				continue
			}
			tree[node], s.cuts[node] = s.splitAt(&s.tried[a], last)
			after[2*o+1] = ends[o] + part(lot, s.aside, s.cells[a:], len(s.tried), uint16(s.tried[a].first+last))
		}
		ends = after
	}
	return ends
}

// splitAt returns the split behind a column's cell, by values and by bins.
func (s *sapling) splitAt(c *tried, last int) (split, cut) {
	edges := s.edges[c.column]
	bin := max(-1, min((last-c.low+1)*c.join-c.shift-1, len(edges))) // the last one that goes left
	at := orderOf(math.MaxFloat32)
	switch {
	case bin < 0:
		at = orderOf(-missing)
	case bin < len(edges):
		at = orderOf(edges[bin])
	}
	return split{at, uint16(c.column + c.low*s.columns)}, cut{uint16(c.column), uint8(c.low), uint8(bin + c.low)}
}

// count writes the tallies of rows, each of which has k cells.
func count(own []pair, rows []int32, cells []uint16, k int, misses []pair) {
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

// subtract writes to own what one child has left of its parent.
func subtract(own, parent, other []pair) {
	parent, other = parent[:len(own)], other[:len(own)]
	for i := range own {
		own[i][0], own[i][1] = parent[i][0]-other[i][0], parent[i][1]-other[i][1]
	}
}

// best returns the place of the column, and its last cell that goes left, that explain a node's rows best; -1 where none does. Each side
// needs least information.
func best(own []pair, columns []tried, least, ridge float32) (column, last int) {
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
			// The gain is g²/left + (sum-g)²/right. It is divided only where it is the greatest.
			left, right := h+ridge, info-h+ridge
			if gain := g*g*right + (sum-g)*(sum-g)*left; gain > most*left*right {
				most, column, last = gain/(left*right), a, cell
			}
		}
	}
	if column < 0 {
		return -1, 0
	}
	// Where empty cells follow, the split lies in their middle.
	cells, from := own[columns[column].first:][:columns[column].cells-1], last
	for from > 0 && cells[from][1] < nothing {
		from--
	}
	for last+1 < len(cells) && cells[last+1][1] < nothing {
		last++
	}
	return column, (from + last) / 2
}

// nothing is less information than a row has.
const nothing = 5e-5

// above is 1 where a > b, else 0.
func above(a, b uint16) int { return int(uint(int(b)-int(a)) >> 63) }

// part puts the rows that go left in front and returns how many they are. Both sides keep their order. cells begins with the column's cell of
// the first row, and has one every k.
func part(rows, aside []int32, cells []uint16, k int, last uint16) int {
	stay, gone := 0, 0
	for _, m := range rows {
		rows[stay], aside[gone] = m, m
		right := above(cells[int(m)*k], last)
		stay, gone = stay+1-right, gone+right
	}
	copy(rows[stay:], aside[:gone])
	return stay
}
