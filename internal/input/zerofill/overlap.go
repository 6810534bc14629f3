package zerofill

import (
	"math"

	"github.com/apache/arrow-go/v18/arrow"
)

// A Filler can resume from the Progress of an earlier Filler that wrote more rows after that Progress was recorded. The caller passes
// those rows to BeginOverlap, and then passes the input since that Progress to Add again. The new Filler writes only the rows that the
// earlier one has not written, no matter where that one paused.

// writtenRows records, by series and time step, the rows that were written before a restart, so that they are not written twice.
type writtenRows map[seriesStep]*writtenStep

// writtenStep records the rows that were written before a restart for one time step of one series.
type writtenStep struct {
	rowCountByLabelBits map[uint64]int // number of rows with each label; the key is math.Float64bits of the label
	lastRow             row            // the row that was written last; its reference to an Arrow batch is not valid
}

// A seriesStep identifies one time step of one series.
type seriesStep struct {
	seriesID uint64
	step     int64
}

// has reports whether any row was written for a step of a series.
func (w writtenRows) has(id uint64, step int64) bool { return w[seriesStep{id, step}] != nil }

// take reports whether a row with r's series, step and label was written before the restart. If so it removes one such row from w, so that
// each matches only once.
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

// EndOverlap ends the replay after a restart: it marks as complete the time steps that the earlier Filler had written. Call it once f has
// got all the input that the earlier one had.
func (f *Filler) EndOverlap() error {
	closed, last := f.Closed, f.lastStep()
	for at := range f.overlap {
		if at.step <= last { // a row of a later step had an implausible future time, and was written without completing its step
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
