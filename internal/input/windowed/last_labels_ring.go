package windowed

import "math"

// A ring is a ring buffer in one page, shared by all windows whose length is a number of rows. It holds the labels of
// the most recent rows, enough for label.delay plus the longest window:
//
//	the slot that is written next | the number of slots in use | three words for each slot, as writeStoredValue writes them
//
// A row without a label also takes a slot, because the delay counts rows.

const (
	// MaxRing is the maximum number of slots in a ring. It is limited because a worker pulls and pushes the whole page
	// with each batch.
	MaxRing  = 1024
	ringHead = 2
	// ringLasts is the page lifetime (Table.Lasts) of rings, which never expire.
	ringLasts = maxCount
	// maxRings is the page limit for a table of rings. A plan has one ring, and a snapshot may hold others from before
	// a warm start.
	maxRings = 8
)

func addToLabelRing(page []float32, size int, label float64) {
	slot := int(page[0]) % size
	writeStoredValue(page[ringHead+3*slot:], math.Float64bits(label), math.IsNaN(label))
	page[0], page[1] = float32((slot+1)%size), min(page[1]+1, float32(size))
}

// evalLabelRing computes a column's value for row i, ignoring the newest skip labels. page may be nil.
func evalLabelRing(to *outputColumn, i int, c *aggregateColumn, page []float32, size, skip int) {
	count, value, all := 0, 0.0, moments{}
	for back := skip; page != nil && back < min(skip+c.rows, int(page[1])); back++ { // visit the newest label first
		bits, null := readStoredValue(page[ringHead+3*((int(page[0])+size-1-back)%size):])
		if null {
			continue
		}
		y := math.Float64frombits(bits)
		switch count++; {
		case c.keep.keepsMoments():
			all.add(moments{count: 1, sum: doubleDouble{high: y}}, c.keep)
		case count == 1, c.keep == keepFirst:
			value = y
		case c.keep == keepMin:
			value = min(value, y)
		case c.keep == keepMax:
			value = max(value, y)
		case c.keep == keepNone:
			value += y
		}
	}
	switch to.valid[i] = count > 0 || c.kind == kindCount; {
	case c.keep.keepsMoments():
		to.setFromMoments(i, c.keep, all)
	case c.kind == kindCount:
		to.whole[i] = int64(count)
	case c.kind == kindMean && count > 0:
		to.real[i] = value / float64(count)
	default:
		to.real[i] = value
	}
}

// RowsBack returns how many rows back the plan looks, including the label delay. Only windows whose length is a number
// of rows count.
func (p *Plan) RowsBack() int64 {
	most := 0
	for i := range p.groups {
		most = max(most, p.groups[i].ring)
	}
	return int64(most)
}
