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

// An Event is the newest event of a topic. The zero value means that none is known.
type Event struct{ Time, Appended time.Time }

// NewestEvent returns the newest event that a version or the pages of its windows have seen. It ignores a few times that lie in the
// future. appended is the append time of the last row in the pages, or zero.
func NewestEvent(s *tidemill.Spec, v tidemill.Version, pages []*windowed.Pages, appended, now time.Time) Event {
	const clockSkew = time.Hour
	var newest int64
	for _, p := range pages {
		if ms, ok := p.NewestTime(now.Add(clockSkew).UnixMilli()); ok {
			newest = max(newest, ms, v.Watermark)
		}
	}
	if newest == 0 && v.Watermark > 0 { // pages from a snapshot do not know their newest event
		newest = v.Watermark + s.Time.MaxOutOfOrder.Milliseconds()
	}
	if newest == 0 {
		return Event{}
	}
	return Event{Time: time.UnixMilli(newest), Appended: cmp.Or(appended, v.Created)}
}

// DefaultTime returns the event time of a request, or of a pipe's row, that has none. That is the present. With task.Catalogue, the
// present is counted from the arrival of the newest event, so that the users of an old log keep their histories.
func DefaultTime(s *tidemill.Spec, now time.Time, newest func() Event) time.Time {
	if !task.Catalogue.In(s) {
		return now
	}
	e := newest()
	if e.Time.IsZero() {
		return now
	}
	return e.Time.Add(max(time.Millisecond, now.Sub(e.Appended)))
}

// BeyondData returns how long after the newest row a default time lies, if that is so long that aggregates over the given window mislead.
// Otherwise it returns 0. A pause of up to a day is taken for a quiet topic, and one of over 30 days never is.
func BeyondData(s *tidemill.Spec, at, newest time.Time, window time.Duration) time.Duration {
	const day = 24 * time.Hour
	if gap := at.Sub(newest); !newest.IsZero() && gap > s.Label.Delay.Time+min(max(window, day), 30*day) {
		return gap
	}
	return 0
}

// NewestAppendTime returns the append time of the newest row before a cut, or zero if the topic holds none.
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
