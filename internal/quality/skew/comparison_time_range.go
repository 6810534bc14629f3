package skew

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// A window may hold far more rows than a check can read. Both sides of the comparison therefore read only the rows of
// one span of event time, and so have windows that are cut off at the same time.

const (
	batchRows     = 4096
	mostOwnRows   = 50_000  // rows of the job's topic in the span
	mostEventRows = 200_000 // rows of the followed topic in the span
	edgeRows      = 31      // rows whose median time marks the end of a partition
	seekError     = 1024    // rows by which the result of Log.Seek may be too early
	// A partition is being written if its last row was appended at most activeFor before the topic's last row.
	activeFor = time.Minute
	// settleFor is how long after an append an empty partition may still be about to get its rows.
	settleFor = 5 * time.Second
)

// timeRange is a range of event time in Unix milliseconds, including both ends.
type timeRange struct{ from, to int64 }

// eventTimeWatermark returns the event time up to which all partitions that are being written have their rows.
func eventTimeWatermark(ctx context.Context, l *follow.JobTopic, plan *windowed.Plan) (ms int64, known bool, err error) {
	times, appended := make([]int64, len(l.Info.Next)), make([]time.Time, len(l.Info.Next))
	for p, next := range l.Info.Next {
		var last []int64
		for b, err := range source.Scan(ctx, l.Topic, p, tidemill.Range{First: max(l.Info.First[p], next-edgeRows), Next: next}, edgeRows) {
			if err != nil {
				return 0, false, err
			}
			last, appended[p] = append(last, plan.Times(nil, b.Rows)...), b.Appended
		}
		times[p] = medianEventTime(last)
	}
	newest := slices.MaxFunc(appended, time.Time.Compare)
	ms = math.MaxInt64
	for p, t := range times {
		if t == feature.NoTime && time.Since(newest) < settleFor && l.Info.Next.Rows() > mostOwnRows {
			return 0, false, nil
		}
		if t != feature.NoTime && newest.Sub(appended[p]) <= activeFor {
			ms, known = min(ms, t), true
		}
	}
	return ms, known, nil
}

// medianEventTime returns the median of the known times, or feature.NoTime. It reorders the slice.
func medianEventTime(times []int64) int64 {
	times = slices.DeleteFunc(times, func(t int64) bool { return t == feature.NoTime })
	if len(times) == 0 {
		return feature.NoTime
	}
	slices.Sort(times)
	return times[len(times)/2]
}

// cutAfterEventTime returns a cut after the rows up to an event time.
func cutAfterEventTime(ctx context.Context, l *follow.JobTopic, plan *windowed.Plan, ms int64) (tidemill.Cut, error) {
	if l.EventTimeReader(plan) == nil {
		return l.Info.Next, nil
	}
	cut, err := l.Seek(ctx, plan, ms+1)
	for p := range cut {
		cut[p] += seekError
	}
	return l.ClampCutToStoredRows(cut), err
}

// eventTimeAtCut returns the event time at a cut: the median over the partitions that have rows before the cut end.
func eventTimeAtCut(ctx context.Context, l *follow.JobTopic, plan *windowed.Plan, cut, end tidemill.Cut) (int64, error) {
	var times []int64
	for p := range cut {
		ms, known, err := l.MedianEventTimeAt(ctx, l.EventTimeReader(plan), p, cut[p], min(end[p], cut[p]+edgeRows))
		if err != nil {
			return 0, err
		}
		if known {
			times = append(times, ms)
		}
	}
	return medianEventTime(times), nil
}

// selectRows returns the rows that windows read and that lie in the span. The caller releases the result.
func (s timeRange) selectRows(plan *windowed.Plan, rows arrow.RecordBatch) arrow.RecordBatch {
	read := feature.DropRows(rows, plan.RowsSkippedByWindows(rows))
	defer read.Release()
	var outside []feature.BadRow
	for i, ms := range plan.Times(nil, read) {
		if ms < s.from || ms > s.to {
			outside = append(outside, feature.BadRow{Row: i})
		}
	}
	return feature.DropRows(read, outside)
}
