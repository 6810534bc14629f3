package source

import (
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// places is in how many places of a topic Sample reads.
const places = 8

// Sample calls f with up to most rows of a topic, the same number from each partition and from several places of each, in the
// order of their offsets. f keeps no record without retaining it.
func Sample(ctx context.Context, topic Topic, info Info, most int64, f func(partition int, rec arrow.RecordBatch)) error {
	left, partitions := most, int64(info.Partitions)
	for p := range info.Partitions {
		first, next := info.First[p], info.Next[p]
		want := min(left/(partitions-int64(p)), next-first)
		left -= want
		if want <= 0 {
			continue
		}
		places := max(1, places/partitions)
		if want == next-first || want < 2*places {
			places = 1
		}
		for k := range places {
			// Of equal parts of the partition the first rows.
			from := first + (next-first)*k/places
			err := ReadRange(ctx, topic, p, tidemill.Range{First: from, Next: from + want/places}, f)
			if err != nil && !errors.Is(err, tidemill.ErrNotFound) { // those dropped meanwhile are nobody's sample
				return err
			}
		}
	}
	return nil
}

// ReadRange calls f with the rows of a partition in a range, as Sample does.
func ReadRange(ctx context.Context, topic Topic, p int, rng tidemill.Range, f func(partition int, rec arrow.RecordBatch)) error {
	r, err := topic.Reader(ctx, p, rng.First)
	if err != nil {
		return err
	}
	defer r.Close()
	for r.Position() < rng.Next {
		b, err := r.Next(ctx, int(rng.Next-r.Position()))
		if err != nil {
			return err
		}
		f(p, b.Rows)
		b.Rows.Release()
	}
	return nil
}
