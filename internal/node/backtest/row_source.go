package backtest

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// An AppendCounter returns the number of rows that were appended to a topic before a time.
type AppendCounter func(ctx context.Context, t time.Time) (int64, error)

// TopicSource returns the rows that a topic holds now, from all partitions, in the order of a job (see rowset.OfTopic).
// The caller closes the topic after the backtest.
func TopicSource(ctx context.Context, topic source.Topic, job tidemill.Spec) (rowset.Set, AppendCounter, error) {
	info, err := topic.Info(ctx)
	if err != nil {
		return rowset.Set{}, nil, err
	}
	appended := func(ctx context.Context, t time.Time) (n int64, err error) {
		end := info.First.Clone()
		for p := range end {
			at, err := topic.OffsetAt(ctx, p, t)
			if err != nil {
				return 0, err
			}
			end[p] = max(end[p], min(at, info.Next[p]))
		}
		// The rows are counted, since an offset in Kafka may hold a delete or a transaction's marker instead.
		err = rowset.OfTopic(topic, info, end, tidemill.Spec{}).Scan(ctx, func(rec arrow.RecordBatch) error { n += rec.NumRows(); return nil })
		return n, err
	}
	return rowset.OfTopic(topic, info, info.Next, job), appended, nil
}
