package pipe

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// tombstoneWatch notices that the copy of a compacted topic has left records unread for longer than the topic keeps tombstones.
type tombstoneWatch struct {
	ends tidemill.Cut // the topic's end at the time at; nil before the first check
	at   time.Time
}

// step returns the new Record.ReadThrough, and whether tombstones may have expired. through is its present value, cut the pipe's
// position, and ends the topic's end.
func (w *tombstoneWatch) step(now, through time.Time, cut, ends tidemill.Cut, retention time.Duration) (_ time.Time, missed bool) {
	reached := func(c tidemill.Cut) bool { return cut.Max(c).Rows() == cut.Rows() }
	unread, changed := now.Sub(through), !reached(ends)
	if w.ends != nil {
		unread -= 3 * growEvery                          // through is up to two checks behind a pipe that keeps up
		changed = changed || !slices.Equal(ends, w.ends) // the pipe may just have caught up after an outage
	}
	missed = changed && !through.IsZero() && unread > retention
	switch {
	case reached(ends):
		through = now
	case w.ends == nil:
	case reached(w.ends):
		through = w.at
	default:
		return through, missed
	}
	w.ends, w.at = ends, now
	return through, missed
}

// checkTombstones updates Record.ReadThrough and Record.MissedTombstones, if the pipe copies a compacted topic whose end is ends.
func (r *pipeRunner) checkTombstones(ctx context.Context, w *tombstoneWatch, from source.Topic, ends tidemill.Cut) error {
	topic, ok := from.(source.CompactedTopic)
	if k := r.rec.Reads.Stream.Kafka; !ok || k == nil || !k.Tombstones {
		return nil
	}
	retention, compacted, err := topic.TombstoneRetention(ctx)
	if err != nil || !compacted {
		return err
	}
	r.mu.Lock()
	cut, written := r.cut.Clone(), r.written
	r.mu.Unlock()
	before := *w
	return r.t.updateRecord(ctx, r.rec.Name, func(rec *Record) error {
		if rec.Lineage != r.rec.Lineage {
			return errGone
		}
		*w = before // the update may be repeated
		now := time.Now()
		if written == 0 { // an empty copy has no row to delete
			rec.ReadThrough = now
		}
		through, missed := w.step(now, rec.ReadThrough, cut, ends, retention)
		if missed {
			rec.MissedTombstones = fmt.Sprintf("it was paused or behind for %s, and topic %s keeps tombstones for %s (delete.retention.ms)",
				windowed.Span(now.Sub(rec.ReadThrough).Round(time.Second)), rec.Reads.Stream.Topic, windowed.Span(retention))
		}
		rec.ReadThrough = through.UTC()
		return nil
	})
}
