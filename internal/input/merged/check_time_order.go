package merged

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// CheckTimeOrder returns an error if the first rows after a cut are so far out of time order that the windows of s would be wrong.
// Rows that are in order within each key are accepted.
func CheckTimeOrder(ctx context.Context, s *tidemill.Spec, topic source.Topic, info source.Info, from tidemill.Cut) error {
	plan, err := windowed.Compile(s, info.Schema, nil)
	if err != nil || len(plan.Made()) == 0 {
		return nil //nolint:nilerr // the check of the spec reports the error
	}
	check := plan.NewOrderCheck()
	if check == nil {
		return nil
	}
	by, read := *s, int64(0)
	if by.Train.OrderBy, err = Column(ctx, s, topic, info); err != nil {
		return err
	}
	from = info.First.Max(from)
	by.Stream.Offsets, by.Train.Backlog = from, info.Next
	return Scan(ctx, topic, info, &by, from, info.Next, func(b tidemill.Batch, span order.Span) (bool, error) {
		defer b.Rows.Release()
		read += span.Rows
		return read < windowed.OrderCheckRows, check.Add(info.Name, b.Rows)
	})
}
