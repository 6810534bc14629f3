package topics

import (
	"context"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// TopicChanges are changes to a topic.
type TopicChanges struct {
	Partitions int          // new number of partitions; 0 leaves it unchanged
	Keep       *source.Keep // new retention limits; nil leaves them unchanged
}

// Apply makes the changes to a topic of stream.
func (s TopicChanges) Apply(ctx context.Context, stream source.Stream, topic string) error {
	if err := source.CheckName("topic", topic); err != nil {
		return err
	}
	keeper, ok := stream.(source.StreamWithRetention)
	switch {
	case s.Keep == nil:
	case !ok:
		return fmt.Errorf("the retention of topic %q cannot be set through this node: %w", topic, tidemill.ErrDenied)
	case s.Keep.Age < 0 || s.Keep.Bytes < 0: // validate this before the partitions are changed
		return tidemill.Invalid("a retention limit is negative", "use 0 for no limit")
	}
	t, err := stream.Open(ctx, topic)
	if err != nil {
		return err
	}
	defer t.Close()
	if s.Partitions != 0 {
		err = t.Grow(ctx, s.Partitions)
	}
	if err != nil || s.Keep == nil {
		return err
	}
	return keeper.SetKeep(ctx, topic, *s.Keep)
}
