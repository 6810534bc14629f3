package rowset

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// OfTopic returns the rows of a topic up to the cut end, in the order in which a job merges its partitions. A job without a time column
// merges them in the order in which they were written.
func OfTopic(topic source.Topic, info source.Info, end tidemill.Cut, job tidemill.Spec) Set {
	job.Stream.Offsets, job.Train.Backlog = info.First, end
	return Set{info.Name, info.Schema, func(ctx context.Context, f Visitor) (err error) {
		if job.Train.OrderBy, err = merged.Column(ctx, &job, topic, info); err != nil {
			return err
		}
		return merged.Scan(ctx, topic, info, &job, info.First, end, func(b tidemill.Batch, _ order.Span) (bool, error) {
			defer b.Rows.Release()
			return true, f(b.Rows)
		})
	}}
}
