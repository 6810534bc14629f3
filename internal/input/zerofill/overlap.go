package zerofill

import (
	"math"

	"github.com/apache/arrow-go/v18/arrow"
)

// A Filler can resume from the Progress of an earlier Filler that wrote more rows after that Progress was recorded. The caller passes
// those rows to BeginOverlap, and then passes the input since that Progress to Add again. The new Filler writes only the rows that the
// earlier one has not written, no matter where that one paused.

// writtenRows describes the rows that an earlier Filler has written, by their series and step.
type writtenRows map[seriesStep]*writtenStep

// writtenStep describes the rows that an earlier Filler has written for one step of one series.
type writtenStep struct {
	rowCountByLabelBits map[uint64]int // the key is math.Float64bits of the label
	lastRow             row            // the row that was written last; its ref is not valid
}

// A seriesStep identifies one time step of one series.
type seriesStep struct {
	seriesID uint64
	step     int64
}

// has reports whether any row was written for a step of a series.
func (w writtenRows) has(id uint64, step int64) bool { return w[seriesStep{id, step}] != nil }

// take reports whether the earlier Filler has written an input row. If so it uses that written row up, so that it matches only once.
func (w writtenRows) take(r row) bool {
	written, label := w[seriesStep{r.id, r.step}], math.Float64bits(r.label)
	if written == nil || written.rowCountByLabelBits[label] == 0 {
		return false
	}
	written.rowCountByLabelBits[label]--
	return true
}

// BeginOverlap records rows that an earlier Filler has written, so that f does not write them again. It may be called several times.
func (f *Filler) BeginOverlap(written arrow.RecordBatch) error {
	if f.overlap == nil {
		f.overlap = writtenRows{}
	}
	return f.each(written, func(r row) {
		at := seriesStep{r.id, r.step}
		if f.overlap[at] == nil {
			f.overlap[at] = &writtenStep{rowCountByLabelBits: map[uint64]int{}}
		}
		f.overlap[at].rowCountByLabelBits[math.Float64bits(r.label)]++
		f.overlap[at].lastRow = r
	})
}

// EndOverlap closes the steps that the earlier Filler had closed. Call it once f has got all the input that the earlier one had.
func (f *Filler) EndOverlap() error {
	closed, last := f.Closed, f.lastStep()
	for at := range f.overlap {
		if at.step <= last { // a later row was passed on because its time was too far ahead
			closed = max(closed, at.step)
		}
	}
	f.closeThrough(closed)
	if f.def.Sum {
		f.correctSums()
		f.correctOverlap()
	}
	f.overlap = nil
	return f.flush()
}
