package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/refusals"
)

// # The stored counts
//
// The key refusals of the bucket holds a JSON list of up to 256 {"topic", "cause", "appends", "rows", "last", "reason"}. It is written by
// compare-and-set.

// RefusalsKey is the bucket key of the counts of refused appends. The counts are not part of a topic's record, because a
// topic whose first append is refused has no record.
const RefusalsKey = "refusals"

var _ refusals.Store = (*Stream)(nil)

// Refusals implements refusals.Store.
func (s *Stream) Refusals(ctx context.Context) ([]refusals.Count, error) {
	list, _, err := s.loadRefusals(ctx)
	return list, err
}

// AddRefusals implements refusals.Store.
func (s *Stream) AddRefusals(ctx context.Context, counts []refusals.Count) error {
	return s.changeRefusals(ctx, func(list []refusals.Count) []refusals.Count { return refusals.Add(list, counts...) })
}

// deleteRefusals removes the counts of a topic.
func (s *Stream) deleteRefusals(ctx context.Context, topic string) error {
	return s.changeRefusals(ctx, func(list []refusals.Count) []refusals.Count {
		return slices.DeleteFunc(list, func(c refusals.Count) bool { return c.Topic == topic })
	})
}

// loadRefusals returns the counts and their revision, which is 0 if none are stored.
func (s *Stream) loadRefusals(ctx context.Context) (list []refusals.Count, rev uint64, err error) {
	b, rev, err := s.bucketValue(ctx, RefusalsKey)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, wrapError(err, "read the counts of refused appends")
	}
	if json.Unmarshal(b, &list) != nil {
		return nil, rev, fmt.Errorf("the counts of refused appends cannot be read: %w", tidemill.ErrCorrupt)
	}
	return list, rev, nil
}

// changeRefusals replaces the counts by compare-and-set. Counts that cannot be read start again from zero.
func (s *Stream) changeRefusals(ctx context.Context, change func([]refusals.Count) []refusals.Count) error {
	kv, err := s.ensureBucket(ctx)
	if err != nil {
		return err
	}
	for {
		list, rev, err := s.loadRefusals(ctx)
		if err != nil && !errors.Is(err, tidemill.ErrCorrupt) {
			return err
		}
		changed := change(slices.Clone(list))
		if slices.Equal(changed, list) {
			return nil
		}
		b, err := json.Marshal(changed)
		if err != nil {
			return fmt.Errorf("encode the counts of refused appends: %w", err)
		}
		if rev == 0 {
			_, err = kv.Create(ctx, RefusalsKey, b)
		} else {
			_, err = kv.Update(ctx, RefusalsKey, b, rev)
		}
		if !errors.Is(err, jetstream.ErrKeyExists) && !errors.Is(err, jetstream.ErrKeyRevisionMismatch) && !isConflict(err) {
			return wrapError(err, "write the counts of refused appends")
		}
	}
}
