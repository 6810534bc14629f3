package zerofill

import (
	"math"

	"github.com/apache/arrow-go/v18/arrow"
)

// A Filler can also continue another one that has gone on after its Progress was recorded. It gets the further output through
// BeginOverlap, and then the further input through Add. It writes only what the other one has not, wherever that one paused.

// writtenRows describes the rows that an earlier Filler has written, by their series and step.
type writtenRows map[seriesStep]*writtenStep

type writtenStep struct {
	counts map[uint64]int // number of rows, by the bits of their label
	last   row            // without its ref
}

type seriesStep struct {
	id   uint64
	step int64
}

// has reports whether any row was written for a step of a series.
func (w writtenRows) has(id uint64, step int64) bool { return w[seriesStep{id, step}] != nil }

// take reports whether a row of the input was written. Each written row stands for only one row of the input.
func (w writtenRows) take(r row) bool {
	written, label := w[seriesStep{r.id, r.step}], math.Float64bits(r.label)
	if written == nil || written.counts[label] == 0 {
		return false
	}
	written.counts[label]--
	return true
}

// BeginOverlap takes rows that must not be written again. It may be called several times.
func (f *Filler) BeginOverlap(written arrow.RecordBatch) error {
	if f.overlap == nil {
		f.overlap = writtenRows{}
	}
	return f.each(written, func(r row) {
		at := seriesStep{r.id, r.step}
		if f.overlap[at] == nil {
			f.overlap[at] = &writtenStep{counts: map[uint64]int{}}
		}
		f.overlap[at].counts[math.Float64bits(r.label)]++
		f.overlap[at].last = r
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
