package follow

import (
	"context"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// clockRows is the number of rows whose median event time estimates the time at a position in the log.
const clockRows = 255

// BackfillSpan returns how far back in event time rows are needed for a window. Both future rows and the rows in their windows may
// be late, so the allowed lateness counts twice. A window can also extend up to one tile beyond its length.
func BackfillSpan(window, lateness time.Duration) time.Duration {
	return 2*lateness + time.Duration(window.Milliseconds()*5/4)*time.Millisecond
}

// WindowBackfillOffset returns the position from which partition p must be read so that the rows from the given offset on have complete
// windows. The result is not below the argument first. The search uses event times, because rows from files may have
// been appended at any time.
func (l *JobTopic) WindowBackfillOffset(ctx context.Context, plan *windowed.Plan, p int, first, offset int64) (int64, error) {
	s, err := l.searchBackfill(ctx, plan, p, first, offset)
	return s.from, err
}

// OldestNeededOffset is like WindowBackfillOffset, whose result may be twice as far back as the windows reach. It reads more rows to
// come within a sixteenth of that distance.
func (l *JobTopic) OldestNeededOffset(ctx context.Context, plan *windowed.Plan, p int, first, offset int64) (int64, error) {
	s, err := l.searchBackfill(ctx, plan, p, first, offset)
	for err == nil && s.tooLate-s.from > max(clockRows, (offset-s.from)/16) {
		middle := s.from + (s.tooLate-s.from)/2
		var early bool
		if early, err = s.isEarlyEnough(middle); early {
			s.from = middle
		} else {
			s.tooLate = middle
		}
	}
	return s.from, err
}

// backfillSearch is the state of a search for the first row that windows need.
type backfillSearch struct {
	from    int64 // offset from which on the rows are enough
	tooLate int64 // offset from which on they are not; at most from if the search cannot be refined
	// isEarlyEnough reports whether the rows at an offset are older than the windows.
	isEarlyEnough func(from int64) (bool, error)
}

// searchBackfill goes back from offset by doubling distances, until the rows are older than the windows.
func (l *JobTopic) searchBackfill(ctx context.Context, plan *windowed.Plan, p int, first, offset int64) (backfillSearch, error) {
	if offset <= first {
		return backfillSearch{from: offset}, nil
	}
	if !plan.Timed() {
		return backfillSearch{from: max(first, offset-plan.RowsBack())}, nil
	}
	clock := l.EventTimeReader(plan)
	now, known, err := l.MedianEventTimeAt(ctx, clock, p, max(first, offset-clockRows), offset)
	if err != nil || !known {
		return backfillSearch{from: first}, err
	}
	least := now - BackfillSpan(plan.Longest()+l.UpstreamPipeLookback(), l.spec.Time.MaxOutOfOrder).Milliseconds()
	s := backfillSearch{from: first, isEarlyEnough: func(from int64) (bool, error) {
		then, known, err := l.MedianEventTimeAt(ctx, clock, p, from, offset)
		return known && then < least, err
	}}
	for back := max(4*clockRows, plan.RowsBack()); offset-back > first; back *= 2 {
		early, err := s.isEarlyEnough(offset - back)
		if err != nil {
			return s, err
		}
		if early {
			s.from = offset - back
			break
		}
		s.tooLate = offset - back
	}
	return s, nil
}

// Seek returns a cut shortly before the rows whose event time is at least ms, in Unix milliseconds. It assumes that
// times rise within each partition, apart from a minority of rows.
func (l *JobTopic) Seek(ctx context.Context, plan *windowed.Plan, ms int64) (tidemill.Cut, error) {
	return l.seek(ctx, l.EventTimeReader(plan), ms)
}

func (l *JobTopic) seek(ctx context.Context, clock *feature.Clock, ms int64) (tidemill.Cut, error) {
	cut := l.Info.First.Clone()
	for p, end := range l.Info.Next {
		for high := end; high-cut[p] > clockRows; {
			middle := cut[p] + (high-cut[p])/2
			then, err := l.eventTimeAt(ctx, clock, topicPosition{p, middle})
			if err != nil {
				return nil, err
			}
			if then != feature.NoTime && then < ms {
				cut[p] = middle
			} else {
				high = middle
			}
		}
	}
	return cut, nil
}

// MedianEventTimeAt returns the median event time of the first rows of partition p in [from, end). clock may be nil.
func (l *JobTopic) MedianEventTimeAt(ctx context.Context, clock *feature.Clock, p int, from, end int64) (ms int64, known bool, err error) {
	if clock == nil {
		return 0, false, nil
	}
	times, err := l.eventTimesAt(ctx, clock, p, from, end)
	if len(times) == 0 {
		return 0, false, err
	}
	return times[len(times)/2], true, nil
}

// eventTimesAt returns the event times of the first rows of partition p in [from, end), in ascending order.
func (l *JobTopic) eventTimesAt(ctx context.Context, clock *feature.Clock, p int, from, end int64) (times []int64, _ error) {
	for b, err := range source.ScanFirstRows(ctx, l.Topic, p, tidemill.Range{First: from, Next: end}, clockRows, clockRows) {
		if err != nil {
			return nil, err
		}
		times = append(times, clock.Times(nil, b.Rows)...)
	}
	times = slices.DeleteFunc(times, func(t int64) bool { return t == feature.NoTime })
	slices.Sort(times)
	return times, nil
}

// TimesGoBack reports whether the event time falls by more than a duration after a cut. It compares evenly spaced places of the first
// partition that has at least the average number of rows.
func (l *JobTopic) TimesGoBack(ctx context.Context, from tidemill.Cut, by time.Duration) (bool, error) {
	const places, rowsEach = 64, 9
	clock, newest := feature.NewEventTimeReader(l.spec, l.Info.Schema), int64(feature.NoTime)
	for p, end := range l.Info.Next {
		length := end - from[p]
		if length < rowsEach || length*int64(l.Info.Partitions) < l.Info.Next.Rows()-from.Rows() {
			continue
		}
		for i := range int64(places + 1) {
			at := from[p] + (length-rowsEach)*i/places
			ms, known, err := l.MedianEventTimeAt(ctx, clock, p, at, at+rowsEach)
			if err != nil || (known && ms+by.Milliseconds() < newest) {
				return err == nil, err
			}
			if known {
				newest = max(newest, ms)
			}
		}
		break
	}
	return false, nil
}

// topicPosition is a place in a topic.
type topicPosition struct {
	partition int
	offset    int64
}

// eventTimeAt returns the event time at a place, or feature.NoTime. It remembers the result, because each read fetches whole
// messages, and all searches begin at the same places.
func (l *JobTopic) eventTimeAt(ctx context.Context, clock *feature.Clock, at topicPosition) (int64, error) {
	if ms, ok := l.probes[at]; ok {
		return ms, nil
	}
	ms, known, err := l.MedianEventTimeAt(ctx, clock, at.partition, at.offset, l.Info.Next[at.partition])
	if !known {
		return feature.NoTime, err
	}
	if l.probes == nil {
		l.probes = map[topicPosition]int64{}
	}
	l.probes[at] = ms
	return ms, nil
}

// WindowsReachGap reports whether the windows of the topic's newest rows reach back to rows that a WindowFollower has missed. gaps holds
// the follower's gaps by partition, and now describes the topic. A gap is ignored once the rows after the gap have been dropped too.
func (l *JobTopic) WindowsReachGap(ctx context.Context, plan *windowed.Plan, gaps map[int]int64, now *source.Info) (bool, error) {
	for p, after := range gaps {
		if p >= now.Partitions || after < now.First[p] {
			continue
		}
		end := now.Next[p]
		if end-after < max(1, plan.RowsBack()) {
			return true, nil
		}
		if !plan.Timed() {
			continue
		}
		clock := l.EventTimeReader(plan)
		oldest, hasOldest, err := l.MedianEventTimeAt(ctx, clock, p, after, after+1)
		if err != nil {
			return false, err
		}
		newest, hasNewest, err := l.MedianEventTimeAt(ctx, clock, p, end-1, end)
		if err != nil {
			return false, err
		}
		if !hasOldest || !hasNewest || newest-oldest < plan.Longest().Milliseconds() {
			return true, nil
		}
	}
	return false, nil
}
