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

// tombstoneExpiryCheck detects that a pipe has fallen so far behind a compacted topic that tombstones may have expired unread. The pipe's
// copy may then keep rows that were deleted. To measure the lag, it remembers the topic's end offsets and when it saw them.
type tombstoneExpiryCheck struct {
	topicEndOffsets tidemill.Cut // the topic's end at the time observedAt; nil before the first check
	observedAt      time.Time
}

// step performs one check of the pipe's lag. It returns a time before which the pipe has read all records. It also reports whether the lag
// exceeded retention, so that tombstones may have expired unread.
//
// The argument through is the time that the previous check returned, cut holds the pipe's offsets, and ends holds the topic's end offsets.
func (w *tombstoneExpiryCheck) step(now, through time.Time, cut, ends tidemill.Cut, retention time.Duration) (_ time.Time, missed bool) {
	reached := func(c tidemill.Cut) bool { return hasReached(cut, c) }
	unread, changed := now.Sub(through), !reached(ends)
	if w.topicEndOffsets != nil {
		// Checks run only at intervals of growEvery, so they overestimate the lag. Subtract a margin for that error.
		unread -= 3 * growEvery
		// The topic also counts as changed if it has grown since the last check, even if the pipe has caught up by now.
		changed = changed || !slices.Equal(ends, w.topicEndOffsets)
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

// checkTombstones saves in the pipe's Record the time up to which it has read a compacted topic, and a message if tombstones may have
// expired unread. ends holds the topic's end offsets. For any other source it does nothing.
func (r *pipeRunner) checkTombstones(ctx context.Context, w *tombstoneExpiryCheck, from source.Topic, ends tidemill.Cut) error {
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
		*w = before // updateRecord may retry this function, so undo the changes of an earlier attempt
		now := time.Now()
		if written == 0 { // a pipe that has written no rows cannot have missed a delete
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
