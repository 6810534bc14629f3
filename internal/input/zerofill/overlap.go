package zerofill

import (
	"math"

	"github.com/apache/arrow-go/v18/arrow"
)

// writtenRows records, by series and time step, the rows that were written before a restart, so that they are not written twice.
type writtenRows map[seriesTimeStep]*writtenTimeStep

// writtenTimeStep records the rows that were written before a restart for one time step of one series.
type writtenTimeStep struct {
	rowCountByLabel map[uint64]int // number of rows with each label; the key is math.Float64bits of the label
	lastRow         row            // the row that was written last; the Arrow batch that it points to may have been released
}

// A seriesTimeStep identifies one time step of one series.
type seriesTimeStep struct {
	seriesID uint64
	step     int64
}

// has reports whether any row was written for a step of a series.
func (w writtenRows) has(id uint64, step int64) bool { return w[seriesTimeStep{id, step}] != nil }

// take reports whether a row with r's series, step and label was written before the restart. If so it removes one such row from w, so that
// each matches only once.
func (w writtenRows) take(r row) bool {
	written, label := w[seriesTimeStep{r.id, r.step}], math.Float64bits(r.label)
	if written == nil || written.rowCountByLabel[label] == 0 {
		return false
	}
	written.rowCountByLabel[label]--
	return true
}

// BeginOverlap records rows that were written before a restart but after the last saved Progress, so that f does not write them again. It
// may be called several times. The caller then replays the input since that Progress through Add, and calls EndOverlap.
func (f *Filler) BeginOverlap(written arrow.RecordBatch) error {
	if f.overlap == nil {
		f.overlap = writtenRows{}
	}
	return f.each(written, func(r row) {
		at := seriesTimeStep{r.id, r.step}
		if f.overlap[at] == nil {
			f.overlap[at] = &writtenTimeStep{rowCountByLabel: map[uint64]int{}}
		}
		f.overlap[at].rowCountByLabel[math.Float64bits(r.label)]++
		f.overlap[at].lastRow = r
	})
}

// EndOverlap ends the replay after a restart. It marks as complete the time steps that were written before the restart. Call it once f has
// received all the input that was read before the restart.
func (f *Filler) EndOverlap() error {
	closed, last := f.Closed, f.lastStep()
	for at := range f.overlap {
		// Skip the steps after last, the newest step with a label. A row that was written for such a step has a wrong time, far in the
		// future, so it is no evidence that the step was complete.
		if at.step <= last {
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
