package auto

import (
	"math"
	"slices"
)

// A column is passing if its values follow each other and do not return, as the month does in a job's first year. A client with late
// labels mostly sends a value that the version has never seen. All pairs with that column are then empty at once, which the pairs
// learner and the network have rarely or never experienced. So a job with a label delay makes no pairs with such a column.

const (
	// A passing column has at least passingRunRows rows for each of its values.
	passingRunRows = 32
	// The ranges of rows in which its values occur may overlap by this share of all rows, because rows may be out of order.
	passingOverlap = 0.1
)

// isPassingColumn reports whether a column is passing in the buffered rows.
func (r *recentRowBuffer) isPassingColumn(column int) bool {
	p := r.plan
	n := min(r.seen, int64(r.capacity))
	group := slices.Index(p.treeGroups, column-p.numbers)
	number, isCopy := p.numberOfCopy[column-p.numbers]
	if !isCopy {
		number = column
	}
	last := map[uint32]int64{} // the newest row with each value
	var covered int64          // total length of the values' ranges
	for i := r.seen - n; i < r.seen; i++ {
		at := int(i % int64(r.capacity))
		var value uint32
		if group >= 0 {
			value = r.codes[at*len(p.treeGroups)+group]
		} else {
			value = math.Float32bits(r.numbers[at*p.numbers+number])
		}
		if before, seen := last[value]; seen {
			covered += i - before
		}
		last[value] = i
		if int64(len(last))*passingRunRows > n || float64(covered) > (1+passingOverlap)*float64(n) {
			return false
		}
	}
	return n > 0
}
