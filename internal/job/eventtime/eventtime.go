// Package eventtime finds positions in a topic by the event times in its rows. The stream itself records only append
// times, which are useless for history that was loaded from files.
package eventtime

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// NewReaderForJob returns the reader of a job's event times: its time.column, or else the first column that was inferred to hold times. It returns
// nil if the job has neither.
func NewReaderForJob(s *tidemill.Spec, schema *arrow.Schema) *feature.Clock {
	names := []string{s.Time.Column, s.Train.OrderBy}
	if s.Choice != nil {
		for _, u := range s.Choice.Columns {
			if autospec.MayBeEventTime(u) {
				names = append(names, u.Name)
			}
		}
	}
	by := *s
	for _, name := range names {
		by.Time.Column = name
		if name != "" && feature.SchemaWithComputedColumns(&by, schema).HasField(name) {
			return feature.NewEventTimeReader(&by, schema)
		}
	}
	return nil
}

// FirstOffsetsAt returns, for each partition, the offset of the first row whose event time is at or after the given time. If
// there is no such row, it uses the partition's end.
func FirstOffsetsAt(ctx context.Context, topic source.Topic, info source.Info, clock *feature.Clock, at time.Time) (tidemill.Cut, error) {
	cut := info.Next.Clone()
	for p := range cut {
		_, err := scanEventTimes(ctx, topic, info, p, clock, at, func(offset int64, older bool) bool {
			if !older {
				cut[p] = offset
			}
			return older
		})
		if err != nil {
			return nil, err
		}
	}
	return cut, nil
}

// newerPerOlder limits how far Split advances a partition's offset to get past rows that are too old: it skips fewer
// than this many newer rows for each older row.
const newerPerOlder = 100

// Split returns a cut, that is, an offset for each partition, after which the rows have an event time at or after the
// given time. Up to 1 % of these rows may be older, so that one wrong timestamp cannot move the cut to the topic's end.
// strays is the number of such older rows.
func Split(ctx context.Context, topic source.Topic, info source.Info, clock *feature.Clock, at time.Time) (cut tidemill.Cut, strays int64, err error) {
	cut = info.First.Clone()
	for p := range cut {
		var newer, old int64 // numbers of newer and older rows after the partition's current cut
		begin, err := scanEventTimes(ctx, topic, info, p, clock, at, func(offset int64, older bool) bool {
			if !older {
				newer++
			} else if old++; newer < newerPerOlder*old {
				cut[p], newer, old = offset+1, 0, 0
			}
			return true
		})
		if err != nil {
			return nil, 0, err
		}
		cut[p], strays = max(cut[p], begin), strays+old
	}
	return cut, strays, nil
}

// scanEventTimes calls f for each row of a partition that has an event time, until f returns false. It tells f whether the row is
// older than the given time. scanEventTimes returns the offset at which it began. It skips rows that were appended more than a
// day before the given time, because they are older in any time zone.
func scanEventTimes(ctx context.Context, topic source.Topic, info source.Info, p int, clock *feature.Clock, at time.Time, f func(offset int64, older bool) bool) (int64, error) {
	begin, end := info.First[p], info.Next[p]
	if since := at.Add(-24 * time.Hour); since.Unix() > 0 {
		offset, err := topic.OffsetAt(ctx, p, since)
		if err != nil {
			return 0, err
		}
		// If the requested time is in the future, all rows would be skipped. Scan them anyway, because they may be
		// dated in the future on purpose.
		if offset < end || at.Before(time.Now()) {
			begin = max(begin, min(offset, end))
		}
	}
	var times []int64
	for b, err := range source.Scan(ctx, topic, p, tidemill.Range{First: begin, Next: end}, 4096) {
		if err != nil {
			return 0, err
		}
		times = clock.Times(times, b.Rows)
		for i, ms := range times {
			if ms != feature.NoTime && !f(b.Offset(i), ms < at.UnixMilli()) {
				return begin, nil
			}
		}
	}
	return begin, nil
}
