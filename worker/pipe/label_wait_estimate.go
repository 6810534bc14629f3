package pipe

import (
	"context"
	"fmt"
	"strings"

	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// labelWaitEstimate is the estimated part of a topic that waits for its labels. It is zero if the topic is too short for an
// estimate.
type labelWaitEstimate struct {
	rows, bytes float64 // bytes is 0 if the topics' disk usage is unknown
}

const (
	// sampledPartitions is the approximate number of partitions whose times are sampled. Rows are spread about evenly,
	// so a sample is enough.
	sampledPartitions = 16
	// A partition must span at least 1/minSpanDivisor of the waiting time for its rate to be extrapolated.
	minSpanDivisor = 200
)

// estimateDataAwaitingLabels estimates how much data will wait once the pipe has caught up, based on the rate of the newest rows.
// It uses event times, as the join does, because rows from files may all have been appended within seconds.
func (s *labelJoiner) estimateDataAwaitingLabels(ctx context.Context, parts []diskspace.Part) (all labelWaitEstimate, err error) {
	info, err := s.from.Info(ctx)
	if err != nil {
		return labelWaitEstimate{}, err
	}
	wait := s.l.Within.Milliseconds() + s.slack
	step := max(1, info.Partitions/sampledPartitions)
	looked := 0
	for p := 0; p < info.Partitions; p += step {
		looked++
		first, end := info.First[p], info.Next[p]
		if end-first <= join.ClockRows {
			continue
		}
		last, err := s.lastTimes(ctx, p, first, end, join.ClockRows)
		if err != nil {
			return labelWaitEstimate{}, err
		}
		now, _ := join.MedianTime(last)
		// Binary search for the first row that still waits for its labels, in the range [from, behind).
		from, behind := first, end
		for behind-from > join.ClockRows {
			mid := from + (behind-from)/2
			then, err := s.medianEventTime(ctx, p, mid, end)
			if err != nil {
				return labelWaitEstimate{}, err
			}
			if then < now-wait {
				from = mid
			} else {
				behind = mid
			}
		}
		oldest, err := s.medianEventTime(ctx, p, from, end)
		if err != nil {
			return labelWaitEstimate{}, err
		}
		if now-oldest < wait/minSpanDivisor {
			continue
		}
		rows := float64(end-from) * float64(wait) / float64(now-oldest)
		all.rows += rows
		for _, part := range parts {
			if part.Topic == info.Name && part.Partition == p {
				all.bytes += rows * float64(part.Bytes) / float64(end-first)
			}
		}
	}
	share := float64(info.Partitions) / float64(max(looked, 1))
	return labelWaitEstimate{all.rows * share, all.bytes * share}, nil
}

// medianEventTime returns the median of the first times of partition p in [from, end), or 0 if no row has a time.
func (s *labelJoiner) medianEventTime(ctx context.Context, p int, from, end int64) (int64, error) {
	times, err := s.firstTimes(ctx, p, from, end, join.ClockRows)
	t, _ := join.MedianTime(times)
	return t, err
}

// diskUsageNote returns a note on the disk space that rows occupy while they wait for their labels.
func (s *submission) diskUsageNote(ctx context.Context, l *labelJoiner) (string, error) {
	var parts []diskspace.Part
	if s.pipes.cfg.Parts != nil && s.spec.Stream.Kafka == nil {
		var err error
		if parts, err = s.pipes.cfg.Parts(ctx); err != nil {
			return "", err
		}
	}
	all, err := l.estimateDataAwaitingLabels(ctx, parts)
	if err != nil {
		return "", err
	}
	var much []string
	if all.bytes >= 1 {
		much = append(much, diskspace.Size(int64(all.bytes)))
	}
	if all.rows >= 1 {
		much = append(much, fmt.Sprintf("%.0f rows", all.rows))
	}
	at := ""
	if len(much) > 0 {
		at = ": " + strings.Join(much, ", ") + " at the present rate"
	}
	where := "the log, which keeps"
	if s.spec.Stream.Kafka != nil {
		where = "Kafka, whose retention.ms and retention.bytes must cover"
	}
	return fmt.Sprintf("rows wait for their labels in %s %s of topic %s%s", where, windowed.Span(l.l.Within+s.spec.Time.MaxOutOfOrder), s.info.Name, at), nil
}
