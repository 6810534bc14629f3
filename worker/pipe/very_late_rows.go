package pipe

import (
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// This file handles a row that arrives after the exact windows have dropped rows of its frame. The pipe rereads its source, and then
// drops nothing until it has read as many rows again, so the cost stays linear for unsorted rows. If it cannot, it leaves the row out.
// It pauses if its first rows are far from sorted.

const (
	// maxRereadRows is the largest number of rows that a pipe rereads without need for all of them.
	maxRereadRows = 1 << 24
	// A pipe pauses once it has left out more than minLateRowsToPause rows, and more than 1 % of all.
	minLateRowsToPause = 1000
)

// addToWindows adds the rows that follow w.cut to the windows, and returns them with their columns. The caller releases the result.
func (w *windowedTopic) addToWindows(ctx context.Context, b tidemill.Batch) (arrow.RecordBatch, error) {
	set := w.windows
	rows, late, err := set.addColumns(b)
	if err != nil || late == 0 {
		return rows, err
	}
	read := w.cut.Rows() - set.origin.Rows()
	info, err := w.Info(ctx)
	switch {
	case err != nil:
	case w.canReread(info.First, read):
		rows.Release()
		w.rereadAt = 2 * (read + b.Rows.NumRows())
		if err = set.rereadAll(ctx, w.uncounted, info, w.cut, w.rereadAt+maxSpanRows); err == nil {
			err = set.restoreModels(ctx, w.uncounted, info, w.cut) // they have had b too
		}
		if err != nil {
			return nil, err
		}
		return w.addToWindows(ctx, b)
	case w.lateRows > max(minLateRowsToPause, read/100):
		err = tidemill.Invalid("%d rows were left out, because they arrived after the earlier rows of their windows had been dropped",
			"cancel the pipe, and submit it with a time.max_out_of_order that covers their delay; or resume it to leave out more", w.lateRows)
	default:
		w.lateRows += int64(late)
		return rows, nil
	}
	rows.Release()
	return nil, err
}

// checkTimeOrder applies the check of submit to the pipe's first rows, which may have arrived only after it.
func (w *windowedTopic) checkTimeOrder(rows arrow.RecordBatch) error {
	in := &w.windows.q.rec.Reads.Stream
	if w.sorted == nil || w.cut.Rows()-tidemill.Cut(in.Offsets).Rows() >= windowed.OrderCheckRows {
		w.sorted = nil
		return nil
	}
	w.sorted.Patient = true
	err := w.sorted.Add(in.Topic, rows)
	if unsorted, ok := errors.AsType[*tidemill.InputError](err); ok {
		unsorted.Remedy = "cancel and delete the pipe, and delete its topic. Then " + unsorted.Remedy
	}
	return err
}

// canReread reports whether the windows can be rebuilt from the given number of rows, of which the source has those from first on. Joined
// tables lack the history for old rows.
func (w *windowedTopic) canReread(first tidemill.Cut, rows int64) bool {
	set := w.windows
	return rows <= maxRereadRows && rows >= w.rereadAt && len(set.q.rec.Reads.Lookups) == 0 && isAtOrBefore(first[:len(w.cut)], set.origin)
}
