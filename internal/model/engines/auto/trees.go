package auto

import "math"

// # Stored form: trees
//
// With trees, a delta has five scores per row instead of four, or six if a column holds text. Each mix has as many additional inputs. With
// five parts, the online mix takes 6 + 21 f64, and the served mix takes 5 + 15 f64 in the whole state and 5 f64 in the public state.
//
// T is the number of sparse fields that trees use. These are all sparse fields except the second readings of numeric columns, which have
// the column's name followed by =.
//
//	field           where                           type          meaning
//	number          end of the public part          u64           identifies the trees: the FNV-1a hash of their bytes, or 0 if there are
//	                                                              none yet
//	size                                            u64           size of the trees that follow, in bytes; 0 if the reader already has
//	                                                              them
//	trees, K times                                  u64           number of trees of the class, at most 1,000; if it is 0, nothing
//	                                                              follows for the class
//	                                                2 f64         base score to which the leaves are added; learning rate of the leaves
//	                trees · 63 times                f32, u16      splits, level by level: threshold and column index, numeric columns
//	                                                              first. A row goes right if its value is greater than the threshold. A
//	                                                              missing value goes right, or left if N + T is added to the column index
//	                trees · 64 times                f32           leaf values
//	                T times                         u64 n, n u32  categories in the order of their ranks; n is 0 if the trees use the
//	                                                              label average instead
//	lean            whole, after a class's solvers  f64           share of the served mix that the public part has moved to the trees; 0
//	                                                              except at the end of a job
//	categories      delta, after gains              rows · T u32  the two halves of each category's id, combined
//	final           delta, after categories         u64           1 for the last batch of a partition in a job that ends
//	averages        delta, after a class's scores   rows · T f32  label averages of the categories
//
// A snapshot stores the trees' training rows separately from this state, in the aux entry recent:
//
//	field              type                            meaning
//	format             u64                             5
//	due, steps, begun  u64 each                        row at which trees are next built; number of builds so far; number of rows before
//	                                                   the build in progress, or 0
//	made, ended        u64 each                        number of rows before the current trees were built, or 0; number of partitions
//	                                                   whose last batch has arrived
//	echo, K times      3 f64                           statistics of the trees' residuals: mean of the latest ones; decaying sum of each
//	                                                   residual times that mean; decaying sum of squares
//	seen, n            u64 each                        total number of rows seen; number of rows that follow, oldest first
//	row, n times       N f32, T u32, K · T f32, 2 f32  numbers, categories, label averages at the time of the row's arrival, label,
//	                                                   weight

// Sizes of trees and forests.
const (
	mostTrees = 1000 // maximum number of trees per class in a decoded state
	depth     = 6
	splits    = 1<<depth - 1
	leaves    = 1 << depth
	// maxCategories is the maximum number of categories that trees distinguish in a column. For columns with more, they
	// use the label average.
	maxCategories = 64
)

// forest holds the boosted trees of one class. It is immutable once built.
type forest struct {
	base   float64         // initial score, to which the leaf values are added
	rate   float64         // learning rate included in the leaf values
	splits []splitNode     // splits of all trees, [trees × splits], each tree in level order
	leaves []float32       // leaf values, [trees × leaves]
	ranks  []categoryRanks // category ranks for each of the plan's treeGroups
}

// splitNode is an inner node of a tree. A row goes right if its value in splitNode.column is greater than the threshold
// splitNode.at.
type splitNode struct {
	at     sortableFloat
	column uint16 // index into the tree inputs: dense numbers first, then the plan's treeGroups
}

// A sortableFloat is a float32 mapped to an integer with the same ordering, so that values can be compared without a branch.
type sortableFloat int32

func toSortableFloat(x float32) sortableFloat {
	b := int32(math.Float32bits(x))
	if b == math.MinInt32 { // both zeros get the same order
		b = 0
	}
	return sortableFloat(b ^ int32(uint32(b>>31)>>1))
}

func (o sortableFloat) float() float32 {
	return math.Float32frombits(uint32(o ^ sortableFloat(uint32(o>>31)>>1)))
}

// oneIfSortableGreater returns 1 if a > b, and 0 otherwise.
func oneIfSortableGreater(a, b sortableFloat) int { return int(uint64(int64(b)-int64(a)) >> 63) }

// categoryRanks orders the categories of a column (see rankCategories). It is empty if the column has more than maxCategories.
type categoryRanks struct {
	codes []uint32 // category codes, by ascending rank
	slots [4 * maxCategories]rankSlot
}

// treeCode returns the code by which the trees know a category's id.
func treeCode(id uint64) uint32 { return uint32(id>>32 ^ id) }

// firstHashSlot returns the hash slot at which the search for a code begins.
func firstHashSlot(code uint32) uint32 { return code * 0x9e3779b9 >> 24 }

// rankSlot is an entry of a hash table. rank is the code's rank plus 1, or 0 in an empty slot.
type rankSlot struct {
	code uint32
	rank uint8
}

// newCategoryRanks ranks the categories in the order given. year has the codes of the column's calendar, if any.
func newCategoryRanks(codes, year []uint32) categoryRanks {
	r := categoryRanks{codes: codes}
	for rank, code := range codes {
		r.add(code, rank)
	}
	r.addNearestRanks(year)
	return r
}

func (r *categoryRanks) add(code uint32, rank int) {
	at := firstHashSlot(code)
	for r.slots[at].rank != 0 {
		at = (at + 1) % uint32(len(r.slots))
	}
	r.slots[at] = rankSlot{code, uint8(rank + 1)}
}

// rankOf returns the rank of a category. An unknown category, other than a week or a month, gets the middle rank.
func (r *categoryRanks) rankOf(code uint32) float32 {
	for at := firstHashSlot(code); r.slots[at].rank != 0; at = (at + 1) % uint32(len(r.slots)) {
		if slot := r.slots[at]; slot.code == code {
			return float32(slot.rank - 1)
		}
	}
	return float32(len(r.codes) / 2)
}

// missing represents a missing number. It is greater than all other values.
var missing = float32(math.Inf(1))

// missingOrder is toSortableFloat(missing), which is also the bit pattern of missing.
const missingOrder = 0x7f800000

// treeInputRow holds the data of a row that the trees of one class use: the dense numbers, and the category codes and
// label averages of the plan's treeGroups.
type treeInputRow struct {
	numbers  []float32
	codes    []uint32
	averages []float32
}

// treeInputCount returns the number of values per row that trees can split on.
func (p *paramLayout) treeInputCount() int { return 2 * (p.numbers + len(p.treeGroups)) }

// fillTreeInputs writes a row's tree inputs to v: the dense numbers, then the category rank or label average of each sparse
// field. A second copy of all values follows, in which missing values sort lowest instead of highest.
func (f *forest) fillTreeInputs(v []sortableFloat, row treeInputRow) {
	for j, x := range row.numbers {
		o := toSortableFloat(x)
		if math.Float32bits(x)&missingOrder == missingOrder { // NaN or infinite
			o = missingOrder
		}
		v[j] = o
	}
	groups := v[len(row.numbers):]
	for g := range f.ranks {
		if r := &f.ranks[g]; len(r.codes) > 0 {
			groups[g] = toSortableFloat(r.rankOf(row.codes[g]))
		} else {
			groups[g] = toSortableFloat(row.averages[g])
		}
	}
	low := v[len(v)/2:]
	for j, x := range v[:len(low)] {
		if x == missingOrder {
			x = math.MinInt32
		}
		low[j] = x
	}
}

func (f *forest) trees() int { return len(f.leaves) / leaves }

// findLeaves writes a row's leaf in each tree to dst.
func (f *forest) findLeaves(dst []uint8, v []sortableFloat) { findLeaves(dst, f.splits, v) }

// score returns the forest's score for a row, given the row's leaf in each tree.
func (f *forest) score(fallen []uint8) float64 {
	sum := f.base
	for t, leaf := range fallen {
		sum += float64(f.leaves[t*leaves+int(leaf)])
	}
	return sum
}

// encodeOrDecode reads or writes a forest for plan p. A forest without trees is encoded as just the count 0.
func (f *forest) encodeOrDecode(p *paramLayout, c *codec) {
	trees := f.trees()
	c.boundedCount(&trees, mostTrees)
	if trees == 0 || c.err != nil {
		return
	}
	if !c.writing {
		f.splits, f.leaves, f.ranks = make([]splitNode, trees*splits), make([]float32, trees*leaves), make([]categoryRanks, len(p.treeGroups))
	}
	c.float(&f.base)
	c.float(&f.rate)
	if c.err == nil && !(f.rate > 0 && f.rate <= 1) {
		c.err = corruptError("the learning rate of the trees is not between 0 and 1")
	}
	for i := range f.splits {
		s := &f.splits[i]
		at := s.at.float()
		c.float32(&at)
		s.at = toSortableFloat(at)
		c.word16(&s.column)
		if int(s.column) >= p.treeInputCount() {
			c.err = corruptError("a tree splits on a column that does not exist")
			return
		}
	}
	c.floats32(f.leaves)
	for g := range f.ranks {
		codes := f.ranks[g].codes
		n := len(codes)
		c.boundedCount(&n, maxCategories)
		if !c.writing {
			codes = make([]uint32, n)
		}
		for i := range codes {
			c.word32(&codes[i])
		}
		if !c.writing && c.err == nil {
			f.ranks[g] = newCategoryRanks(codes, p.treeCalendar(g))
		}
	}
}
