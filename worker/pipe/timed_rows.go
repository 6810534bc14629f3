package pipe

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// This file reads the event times of a label join's source. Rows without a time are passed over, however many there are, so
// they have no effect on the other rows.

// maxSearchRows is the largest number of rows that one step of a search for times reads.
const maxSearchRows = 16 * chunkRows

// partitionTimes holds the times at both ends of a source partition, up to the offset next.
type partitionTimes struct {
	next        int64
	first, last []int64
}

// eventTimes returns the event times of the source rows of partition p in [from, end), with join.NoTime for a row that has none.
func (s *labelJoiner) eventTimes(ctx context.Context, p int, from, end int64) (all []int64, err error) {
	for b, err := range source.Scan(ctx, s.from, p, tidemill.Range{First: from, Next: end}, chunkRows) {
		if err != nil {
			return nil, err
		}
		_, times, err := s.join.KeysAndTimes(b.Rows, s.l.RowTime, s.l.RowTime)
		if err != nil {
			return nil, err
		}
		all = append(all, times...)
	}
	return all, nil
}

func isNoTime(t int64) bool { return t == join.NoTime }

// firstTimes returns the first n times that the rows of partition p in [from, end) have.
func (s *labelJoiner) firstTimes(ctx context.Context, p int, from, end int64, n int) (all []int64, err error) {
	for step := int64(n); from < end && len(all) < n; step = min(2*step, maxSearchRows) {
		times, err := s.eventTimes(ctx, p, from, min(end, from+step))
		if err != nil {
			return nil, err
		}
		all = append(all, slices.DeleteFunc(times, isNoTime)...)
		from += step
	}
	return all[:min(n, len(all))], nil
}

// lastTimes returns the last n times that the rows of partition p in [from, end) have.
func (s *labelJoiner) lastTimes(ctx context.Context, p int, from, end int64, n int) (all []int64, err error) {
	for step := int64(n); from < end && len(all) < n; step = min(2*step, maxSearchRows) {
		times, err := s.eventTimes(ctx, p, max(from, end-step), end)
		if err != nil {
			return nil, err
		}
		all = append(slices.DeleteFunc(times, isNoTime), all...)
		end -= step
	}
	return all[max(0, len(all)-n):], nil
}

// readFirstAndLastTimes passes the first and the last times of the source's partitions to the join.
func (s *labelJoiner) readFirstAndLastTimes(ctx context.Context, info source.Info) error {
	var first []int64
	for p, end := range info.Next {
		if p >= len(s.seen) || s.seen[p] != end {
			if err := s.readTimesOfPartition(ctx, p, info.First[p], end); err != nil {
				return err
			}
		}
		first = append(first, s.times[p].first...)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.join.BeginWith(first)
	return nil
}

// readTimesOfPartition updates the times at both ends of a partition, which has the offsets [first, end).
func (s *labelJoiner) readTimesOfPartition(ctx context.Context, p int, first, end int64) error {
	n := join.ClockRows
	if s.bounded {
		n = join.LastEventsOfBounded
	}
	was := s.times[p]
	first = max(first, was.next)
	tail, err := s.lastTimes(ctx, p, first, end, n)
	if err != nil {
		return err
	}
	if p < len(s.offsets) {
		first = max(first, s.offsets[p])
	}
	head, err := s.firstTimes(ctx, p, first, end, join.ClockRows-len(was.first))
	if err != nil {
		return err
	}
	head, tail = slices.Concat(was.first, head), slices.Concat(was.last, tail)
	tail = tail[max(0, len(tail)-n):]
	s.times[p] = partitionTimes{next: end, first: head, last: tail}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.join.AddLatestEventTimes(p, tail)
	return nil
}
