package auto

import (
	"math"
	"slices"
)

// A column is passing if it has changed its value at most once, as the month does in a job's first weeks. A client with late labels may
// then send a value that the version has never seen. All pairs with that column are empty at once, which the pairs learner and the
// network have hardly experienced. So a job with a label delay and no series makes no pairs with such a column.

const (
	passingValues = 2
	// The ranges of rows in which the values occur may overlap by this share of all rows, because rows may be out of order.
	passingOverlap = 0.1
)

// constantColumn returns the index that stands for a constant in a pair. Such a pair holds the residuals of its other column.
func (p *paramLayout) constantColumn() int32 { return int32(p.columns) }

// withoutPassingColumns removes the passing columns. The constant takes the place of the first, unless the job has lagged averages, whose
// versions would find its pairs out of date.
func (r *recentRowBuffer) withoutPassingColumns(columns []int32) (lasting []int32) {
	constant := r.plan.constantColumn()
	for _, c := range columns {
		switch {
		case !r.isPassingColumn(int(c)):
			lasting = append(lasting, c)
		case !r.plan.lagged && !slices.Contains(lasting, constant):
			lasting = append(lasting, constant)
		}
	}
	return lasting
}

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
		if len(last) > passingValues || float64(covered) > (1+passingOverlap)*float64(n) {
			return false
		}
	}
	return n > 0
}
