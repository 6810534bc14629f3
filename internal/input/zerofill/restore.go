package zerofill

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/series"
)

// A Filler continues another one if it gets that one's Progress, then its output through RestoreSeries, and then its
// latest input through RestoreHeld.

// RestoreSeries learns the series from rows that an earlier Filler wrote. It ignores those after the step Closed.
func (f *Filler) RestoreSeries(written arrow.RecordBatch) error {
	return f.each(written, func(r row) {
		if r.step != noStep && r.step <= f.Closed {
			f.record(r)
		}
	})
}

// RestoreHeld holds those rows of an earlier Filler's input that it had not written. now is as for Add.
func (f *Filler) RestoreHeld(input arrow.RecordBatch, now int64) error {
	tomorrow := f.stepAt(now + series.DayMillis)
	return f.each(input, func(r row) {
		if r.step > f.Closed && !f.isTooFarAhead(r.step, tomorrow) {
			f.hold(r)
		}
	})
}
