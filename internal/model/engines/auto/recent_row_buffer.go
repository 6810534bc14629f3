package auto

import "slices"

// recentRowBuffer is a ring buffer of the most recent rows, in merge order. Trees are grown from these rows.
type recentRowBuffer struct {
	plan     *paramLayout
	capacity int   // maximum number of rows in the buffer
	seen     int64 // total number of rows ever added

	numbers  []float32 // dense numbers, [capacity × numbers]
	codes    []uint32  // category codes, [capacity × treeGroups]
	averages []float32 // label averages at the time each row arrived, [capacity × classes × treeGroups]
	labels   []float32 // label of each row
	weights  []float32 // weight of each row, relative to the average row
}

// The ring buffer holds as many rows as fit in keptBytes, but at least leastKept and at most mostKept.
const (
	mostKept  = 9 << 12
	leastKept = 9 << 6
	keptBytes = 8 << 20
)

func newRecentRowBuffer(p *paramLayout) *recentRowBuffer {
	r := &recentRowBuffer{plan: p}
	r.capacity = min(max(keptBytes/r.bytesPerRow(), leastKept), mostKept)
	return r
}

// bytesPerRow returns the size of one row.
func (r *recentRowBuffer) bytesPerRow() int {
	return 4 * (r.plan.numbers + (1+r.plan.classes)*len(r.plan.treeGroups) + 2)
}

// trainingRowCount returns the number of rows from which trees are grown. The rest of the buffer takes the rows that arrive
// during growth.
func (r *recentRowBuffer) trainingRowCount() int { return r.capacity / 9 * 8 }

// reserve grows the buffer to hold n rows in total, up to its capacity.
func (r *recentRowBuffer) reserve(n int64) {
	have, p := len(r.labels), r.plan
	if n <= int64(have) || have == r.capacity {
		return
	}
	to := min(r.capacity, max(2*have, int(min(n, int64(r.capacity)))))
	r.numbers = append(make([]float32, 0, to*p.numbers), r.numbers...)[:to*p.numbers]
	r.codes = append(make([]uint32, 0, to*len(p.treeGroups)), r.codes...)[:to*len(p.treeGroups)]
	r.averages = append(make([]float32, 0, to*p.classes*len(p.treeGroups)), r.averages...)[:to*p.classes*len(p.treeGroups)]
	r.labels = append(make([]float32, 0, to), r.labels...)[:to]
	r.weights = append(make([]float32, 0, to), r.weights...)[:to]
}

// add appends the rows of a batch.
func (r *recentRowBuffer) add(d *stateUpdate) {
	p, groups := r.plan, len(r.plan.treeGroups)
	r.reserve(r.seen + int64(d.rows))
	for i := range d.rows {
		at := int(r.seen % int64(r.capacity))
		copy(r.numbers[at*p.numbers:], d.numbers[i*p.numbers:(i+1)*p.numbers])
		copy(r.codes[at*groups:], d.codes[i*groups:(i+1)*groups])
		for k := range p.classes {
			copy(r.averages[(at*p.classes+k)*groups:], d.heads[k].averages[i*groups:(i+1)*groups])
		}
		r.labels[at], r.weights[at] = d.labels[i], float32(d.weights[i])
		r.seen++
	}
}

// encodeOrDecode reads or writes the retained rows, oldest first.
func (r *recentRowBuffer) encodeOrDecode(c *codec) {
	c.int64(&r.seen)
	n := int(min(r.seen, int64(r.capacity)))
	c.boundedCount(&n, r.capacity)
	if c.err != nil {
		return
	}
	if !c.writing {
		if r.seen < int64(n) || len(c.data) < 8*n {
			c.err = corruptError("the row count exceeds the stored rows")
			return
		}
		r.reserve(int64(n))
		if r.seen > int64(n) {
			r.reserve(int64(r.capacity))
		}
	}
	p, groups := r.plan, len(r.plan.treeGroups)
	if c.writing {
		c.data = slices.Grow(c.data, n*r.bytesPerRow())
	}
	for i := r.seen - int64(n); i < r.seen; i++ {
		at := int(i % int64(r.capacity))
		c.floats32(r.numbers[at*p.numbers : (at+1)*p.numbers])
		c.uint32s(r.codes[at*groups : (at+1)*groups])
		c.floats32(r.averages[at*p.classes*groups : (at+1)*p.classes*groups])
		c.float32(&r.labels[at])
		c.float32(&r.weights[at])
	}
}
