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

// EventTimes holds the times of the newest event of a topic: when it happened, and when it was appended. The zero value means that no
// event is known.
type EventTimes struct{ Time, AppendTime time.Time }

// NewestEvent returns the times of the newest event that model version v has trained on, or that its windowed aggregates have counted.
//
// pages holds the state of the aggregates. An event time in pages is ignored if it is more than an hour after now. appended is the time at
// which the last counted row was appended to the topic, or zero if that time is unknown.
func NewestEvent(s *tidemill.Spec, v tidemill.Version, pages []*windowed.Pages, appended, now time.Time) EventTimes {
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
		return EventTimes{}
	}
	return EventTimes{Time: time.UnixMilli(newest), AppendTime: cmp.Or(appended, v.Created)}
}

// DefaultTime returns the event time to assume for a request or row that has none. It is usually now. For a recommender, the clock instead
// continues from the newest event: the result is that event's time plus the time since it was appended. This keeps the users' past events
// within the windows of the aggregates even if the data is old.
func DefaultTime(s *tidemill.Spec, now time.Time, newest func() EventTimes) time.Time {
	if !task.Catalogue.In(s) {
		return now
	}
	e := newest()
	if e.Time.IsZero() {
		return now
	}
	return e.Time.Add(max(time.Millisecond, now.Sub(e.AppendTime)))
}

// BeyondData detects a prediction that comes so long after the newest row that windowed aggregates would be misleading. at is the time of
// the prediction, and newest is the time of that row. BeyondData returns the gap between the two times if the gap exceeds a limit. It
// returns 0 otherwise, and also if newest is zero.
//
// The limit is the sum of the label's delay and the argument window, which is the length of the job's longest window. A window shorter than
// 1 day counts as 1 day, and a window longer than 30 days counts as 30 days.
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
