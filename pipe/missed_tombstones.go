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

// tombstoneWatch detects that a pipe which copies a compacted topic has left records unread for longer than the topic keeps
// tombstones. The copy may then keep rows that were deleted. It remembers an earlier end of the topic: once the pipe has reached
// that end, it has read everything written up to observedAt.
type tombstoneWatch struct {
	topicEndOffsets tidemill.Cut // the topic's end at the time observedAt; nil before the first check
	observedAt      time.Time
}

// step returns the new Record.ReadThrough, and whether tombstones may have expired. through is its present value, cut the pipe's
// position, and ends the topic's end.
func (w *tombstoneWatch) step(now, through time.Time, cut, ends tidemill.Cut, retention time.Duration) (_ time.Time, missed bool) {
	reached := func(c tidemill.Cut) bool { return cut.Max(c).Rows() == cut.Rows() }
	unread, changed := now.Sub(through), !reached(ends)
	if w.topicEndOffsets != nil {
		unread -= 3 * growEvery                                     // even if the pipe keeps up, through lags by up to two checks
		changed = changed || !slices.Equal(ends, w.topicEndOffsets) // the pipe may just have caught up after an outage
	}
	missed = changed && !through.IsZero() && unread > retention
	switch {
	case reached(ends):
		through = now
	case w.topicEndOffsets == nil:
	case reached(w.topicEndOffsets):
		through = w.observedAt
	default:
		return through, missed
	}
	w.topicEndOffsets, w.observedAt = ends, now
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
