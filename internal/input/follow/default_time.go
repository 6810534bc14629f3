package follow

import (
	"cmp"
	"context"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// An Event holds the times of the newest event of a topic: when it happened, and when it was appended. The zero value means that no
// event is known.
type Event struct{ Time, AppendTime time.Time }

// NewestEvent returns the newest event that a model version has trained on, or that its windowed aggregates have counted. pages holds the
// state of those aggregates; times in it that lie over an hour in the future are ignored. appended is when the last counted row was
// appended, or zero.
func NewestEvent(s *tidemill.Spec, v tidemill.Version, pages []*windowed.Pages, appended, now time.Time) Event {
	const clockSkew = time.Hour
	var newest int64
	for _, p := range pages {
		if ms, ok := p.NewestTime(now.Add(clockSkew).UnixMilli()); ok {
			newest = max(newest, ms, v.Watermark)
		}
	}
	if newest == 0 && v.Watermark > 0 { // aggregates restored from a snapshot lack their newest time, so derive it from the watermark
		newest = v.Watermark + s.Time.MaxOutOfOrder.Milliseconds()
	}
	if newest == 0 {
		return Event{}
	}
	return Event{Time: time.UnixMilli(newest), AppendTime: cmp.Or(appended, v.Created)}
}

// DefaultTime returns the event time for a request, or for a pipe's row, that has none. It is usually now. For a recommender it is the time
// of the newest event plus the time since that event was appended. Otherwise, with old data, the users' past events would all lie outside
// the windows of the aggregates.
func DefaultTime(s *tidemill.Spec, now time.Time, newest func() Event) time.Time {
	if !task.Catalogue.In(s) {
		return now
	}
	e := newest()
	if e.Time.IsZero() {
		return now
	}
	return e.Time.Add(max(time.Millisecond, now.Sub(e.AppendTime)))
}

// BeyondData returns the time from the newest row to at, if that gap is so long that aggregates over the given window would mislead.
// Otherwise it returns 0. The gap is too long if it exceeds the label's delay plus the window, where the window counts as at least
// 1 day and at most 30 days.
func BeyondData(s *tidemill.Spec, at, newest time.Time, window time.Duration) time.Duration {
	const day = 24 * time.Hour
	if gap := at.Sub(newest); !newest.IsZero() && gap > s.Label.Delay.Time+min(max(window, day), 30*day) {
		return gap
	}
	return 0
}

// NewestAppendTime returns when the newest row before the offsets in cut was appended, or zero if the topic holds no such row.
func (l *JobTopic) NewestAppendTime(ctx context.Context, cut tidemill.Cut) (newest time.Time, _ error) {
	for p, next := range cut {
		if p >= l.Info.Partitions || next <= l.Info.First[p] || next > l.Info.Next[p] {
			continue
		}
		for b, err := range source.Scan(ctx, l.Topic, p, tidemill.Range{First: next - 1, Next: next}, 1) {
			if err != nil {
				return time.Time{}, err
			}
			if b.Appended.After(newest) {
				newest = b.Appended
			}
		}
	}
	return newest, nil
}
