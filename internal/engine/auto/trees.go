package auto

import "math"

// What trees are made of.
const (
	mostTrees = 1000 // of a class, that a state may have
	depth     = 6
	splits    = 1<<depth - 1
	leaves    = 1 << depth
	// few is up to how many categories are told apart. Of columns with more, trees see the label average.
	few = 64
)

// forest is what boosted trees say of one class. It is immutable once made.
type forest struct {
	base   float64   // where scores start
	rate   float64   // that the leaves were made with
	splits []split   // [trees × splits], a tree's by level
	leaves []float32 // [trees × leaves]
	ranks  []ranks   // by the plan's groups
}

// split sends rows whose value is greater to the right.
type split struct {
	at     order
	column uint16 // numbers first, then the plan's groups
}

// order is a float32 as an integer, of which the greater number has the greater one: they are compared without a branch.
type order int32

func orderOf(x float32) order {
	if x == 0 { // also -0
		return 0
	}
	b := int32(math.Float32bits(x))
	return order(b ^ int32(uint32(b>>31)>>1))
}

func (o order) float() float32 { return math.Float32frombits(uint32(o ^ order(uint32(o>>31)>>1))) }

// greater is 1 where a > b, else 0.
func greater(a, b order) int { return int(uint64(int64(b)-int64(a)) >> 63) }

// ranks are the categories of a column in the order of their mean label; none where there are more than few.
type ranks struct {
	codes []uint32 // in that order
	slots [4 * few]uint8
}

// home is the slot at which the search for a code begins.
func home(code uint32) uint32 { return code * 0x9e3779b9 >> 24 }

func newRanks(codes []uint32) ranks {
	r := ranks{codes: codes}
	for i, code := range codes {
		at := home(code)
		for r.slots[at] != 0 {
			at = (at + 1) % uint32(len(r.slots))
		}
		r.slots[at] = uint8(i + 1)
	}
	return r
}

// of returns the rank of a category; one that was not there has the middle.
func (r *ranks) of(code uint32) float32 {
	for at := home(code); r.slots[at] != 0; at = (at + 1) % uint32(len(r.slots)) {
		if i := r.slots[at] - 1; r.codes[i] == code {
			return float32(i)
		}
	}
	return float32(len(r.codes) / 2)
}

// missing stands for a number that is none: greater than all.
var missing = float32(math.Inf(1))

// seen is what trees of a class can see of a row: numbers, and of the plan's groups categories and label averages.
type seen struct {
	numbers  []float32
	codes    []uint32
	averages []float32
}

// sees is how many values trees see of a row.
func (p *plan) sees() int { return 2 * (p.numbers + len(p.told)) }

// see writes to v what they do see: the numbers, and of each group the category's rank or the label average. Then all of it follows once
// more, with missing values as the least instead of the greatest.
func (f *forest) see(v []order, row seen) {
	for j, x := range row.numbers {
		if x-x != 0 {
			x = missing
		}
		v[j] = orderOf(x)
	}
	groups := v[len(row.numbers):]
	for g := range f.ranks {
		if r := &f.ranks[g]; len(r.codes) > 0 {
			groups[g] = orderOf(r.of(row.codes[g]))
		} else {
			groups[g] = orderOf(row.averages[g])
		}
	}
	low := v[len(v)/2:]
	for j, x := range v[:len(low)] {
		if low[j] = x; x == orderOf(missing) {
			low[j] = math.MinInt32
		}
	}
}

func (f *forest) trees() int { return len(f.leaves) / leaves }

// fall writes the leaf of each tree that a row falls into. Four trees go down side by side, since each step waits for the one before.
func (f *forest) fall(dst []uint8, v []order) {
	down := func(tree []split, at int) int { return 2*at + 1 + greater(v[tree[at].column], tree[at].at) }
	t := 0
	for ; t+4 <= len(dst); t += 4 {
		four := f.splits[t*splits:][:4*splits]
		var a, b, c, d int
		for range depth {
			a, b, c, d = down(four, a), down(four[splits:], b), down(four[2*splits:], c), down(four[3*splits:], d)
		}
		dst[t], dst[t+1], dst[t+2], dst[t+3] = uint8(a-splits), uint8(b-splits), uint8(c-splits), uint8(d-splits)
	}
	for ; t < len(dst); t++ {
		at := 0
		for range depth {
			at = down(f.splits[t*splits:], at)
		}
		dst[t] = uint8(at - splits)
	}
}

// score returns what all trees say together of a row that fell into these leaves.
func (f *forest) score(fallen []uint8) float64 {
	sum := f.base
	for t, leaf := range fallen {
		sum += float64(f.leaves[t*leaves+int(leaf)])
	}
	return sum
}

// walk reads or writes a forest of p; of one without trees that is all.
func (f *forest) walk(p *plan, c *codec) {
	trees := f.trees()
	if c.count(&trees, mostTrees); trees == 0 || c.err != nil {
		return
	}
	if !c.writing {
		f.splits, f.leaves, f.ranks = make([]split, trees*splits), make([]float32, trees*leaves), make([]ranks, len(p.told))
	}
	c.float(&f.base)
	if c.float(&f.rate); c.err == nil && !(f.rate > 0 && f.rate <= 1) {
		c.err = corrupt("the rate of trees is not between 0 and 1")
	}
	for i := range f.splits {
		s := &f.splits[i]
		at := s.at.float()
		c.float32(&at)
		s.at = orderOf(at)
		if c.word16(&s.column); int(s.column) >= p.sees() {
			c.err = corrupt("a tree sees a column that there is not")
			return
		}
	}
	c.floats32(f.leaves)
	for g := range f.ranks {
		codes := f.ranks[g].codes
		n := len(codes)
		if c.count(&n, few); !c.writing {
			codes = make([]uint32, n)
		}
		for i := range codes {
			c.word32(&codes[i])
		}
		if !c.writing && c.err == nil {
			f.ranks[g] = newRanks(codes)
		}
	}
}
