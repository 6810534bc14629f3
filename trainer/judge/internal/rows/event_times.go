package rows

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// EventTimesOfBatch returns the event time of each row of b in Unix milliseconds, or feature.NoTime. It is empty if the job has no time column.
func (r *Reader) EventTimesOfBatch(b tidemill.Batch) []int64 {
	return r.plan.Times(nil, b.Rows)
}

// ReadEventTimes returns the event times of the rows in one range per partition, as far as the topic still has them. It computes no windows.
func (r *Reader) ReadEventTimes(ctx context.Context, ranges []tidemill.Range) ([]int64, error) {
	if r.plan == nil || r.Spec.Time.Column == "" {
		return nil, nil
	}
	return r.readEventTimes(ctx, ranges)
}

// readEventTimes returns the event times of the rows in one range per partition. r.clock must be set; its time column may be
// named by the job or inferred.
func (r *Reader) readEventTimes(ctx context.Context, ranges []tidemill.Range) (times []int64, err error) {
	topic, info, err := r.openTopic(ctx)
	if err != nil {
		return nil, err
	}
	defer topic.Close()
	for p, rng := range ranges {
		held := tidemill.Range{First: max(rng.First, PartitionOffsetInCut(info.First, p)), Next: min(rng.Next, PartitionOffsetInCut(info.Next, p))}
		for b, err := range source.Scan(ctx, topic, p, held, r.cfg.Batch) {
			if err != nil {
				return nil, err
			}
			times = append(times, r.clock.Times(nil, b.Rows)...)
		}
	}
	return times, nil
}
