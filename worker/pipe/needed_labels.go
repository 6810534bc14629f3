package pipe

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
)

// This file finds the labels that the waiting rows of a label join still need.

// labelMarks is the number of marks that labelAges keeps for a partition, for each interval of the join.
const labelMarks = 64

// labelAges records up to which offsets all labels that were read are older than a time. It is indexed by partition.
type labelAges [][]labelMark

// A labelMark says that no label before an offset is later than a time. Both rise from each mark to the next.
type labelMark struct{ offset, latest int64 }

// add records the times of the labels of partition p that end at an offset. Marks are at least step apart, except for the last one.
func (a *labelAges) add(p int, offset int64, times []int64, step int64) {
	for len(*a) <= p {
		*a = append(*a, nil)
	}
	marks, next := (*a)[p], labelMark{offset, 0}
	n := len(marks)
	if n > 0 {
		next.latest = marks[n-1].latest
	}
	for _, t := range times {
		next.latest = max(next.latest, t)
	}
	if n > 1 && marks[n-1].latest-marks[n-2].latest <= step {
		marks = marks[:n-1]
	}
	(*a)[p] = append(marks, next)
}

// olderThan returns an offset before which all labels of partition p are older than t. It forgets the earlier marks.
func (a labelAges) olderThan(p int, t int64) int64 {
	if p >= len(a) {
		return 0
	}
	n, _ := slices.BinarySearchFunc(a[p], t, func(m labelMark, t int64) int { return cmp.Compare(m.latest, t) })
	if n == 0 {
		return 0
	}
	a[p] = a[p][n-1:]
	return a[p][0].offset
}

// oldestWaitingTime returns the earliest among the first times of the source rows from cut on, or math.MaxInt64 if no row has a time.
func (s *labelJoiner) oldestWaitingTime(ctx context.Context, cut tidemill.Cut) (int64, error) {
	info, err := s.from.Info(ctx)
	if err != nil {
		return 0, err
	}
	oldest := int64(math.MaxInt64)
	for p, at := range info.First {
		if p < len(cut) {
			at = max(at, cut[p])
		}
		times, err := s.firstTimes(ctx, p, at, info.Next[p], retainedRows)
		if err != nil {
			return 0, err
		}
		for _, t := range times {
			oldest = min(oldest, max(t, 0))
		}
	}
	return oldest, nil
}

// findFirstOffsets sets the offsets at which this process begins to read both topics, unless it has begun. cut is its position in the
// source.
func (s *labelJoiner) findFirstOffsets(ctx context.Context, cut tidemill.Cut) error {
	if s.next != nil {
		return nil
	}
	needed, first, err := s.updateNeededLabels(ctx, cut)
	if err != nil {
		return err
	}
	s.next, s.checked = make(tidemill.Cut, len(first)), cut.Clone()
	for p := range first { // an offset below the first one tells readLabels of the loss
		s.next[p] = min(needed[p], max(first[p], needed[p]-max(retainedRows, int64(historyRows/len(first)))))
	}
	return nil
}

// updateNeededLabels returns the offsets from which the source rows from cut on need the labels, and the first offsets that the label
// topic still has. An offset moves only over labels that are known to be too old, so it is below the first if needed ones may have expired.
func (s *labelJoiner) updateNeededLabels(ctx context.Context, cut tidemill.Cut) (needed, first tidemill.Cut, err error) {
	waiting, err := s.oldestWaitingTime(ctx, cut)
	if err != nil {
		return nil, nil, err
	}
	labels, err := s.topic.Info(ctx)
	if err != nil {
		return nil, nil, err
	}
	within := s.l.Within.Milliseconds()
	// Rows that have not arrived yet may have times in the past. A label is appended after its event time, unless its producer's
	// clock is ahead.
	oldest := min(waiting, time.Now().UnixMilli()-within) - 2*s.slack - labelClockSkew.Milliseconds()
	from := make(tidemill.Cut, labels.Partitions)
	for p := range from {
		if from[p], err = s.topic.OffsetAt(ctx, p, time.UnixMilli(max(0, oldest))); err != nil {
			return nil, nil, err
		}
	}
	after, err := s.topic.Info(ctx) // records may have expired meanwhile
	if err != nil {
		return nil, nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for p := range from {
		if from[p] <= after.First[p] {
			from[p] = 0
		}
		// The labels of a replay are all appended long after their event times. Those that the join has read are known by their
		// own times, and are kept for one more interval, as in its memory.
		if waiting != math.MaxInt64 {
			from[p] = max(from[p], s.ages.olderThan(p, oldest-within))
		}
	}
	s.needed = from.Max(s.needed)
	return s.needed[:len(from)].Clone(), after.First[:len(from)], nil
}

// retainLabelsForResume makes the label topic keep the labels that a process would need to resume at cut.
func (s *labelJoiner) retainLabelsForResume(ctx context.Context, cut tidemill.Cut) error {
	from, first, err := s.updateNeededLabels(ctx, cut)
	if err != nil {
		return err
	}
	for p := range from {
		from[p] -= retainedRows
	}
	return s.topic.Retain(ctx, s.name, from.Max(first))
}
