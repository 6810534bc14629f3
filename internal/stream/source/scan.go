package source

import (
	"context"
	"iter"
	"math"

	"github.com/tidemill/tidemill"
)

// Scan returns the batches of partition p that cover the offsets in rng exactly, in order. The argument most is the
// maximum number of rows in a batch. As with Reader.Next, a batch may have no rows.
//
// Scan releases each batch after the loop's body, so the caller must retain any rows that it keeps or passes to a new
// owner. An error ends the sequence. If rng extends beyond the end of the partition, Scan waits for rows until ctx ends.
// If rng is empty, Scan does not use the topic.
func Scan(ctx context.Context, topic Topic, p int, rng tidemill.Range, most int) iter.Seq2[tidemill.Batch, error] {
	return scan(ctx, topic, p, rng, rng.Next-rng.First, math.MaxInt, most)
}

// MaxPassed is the number of skipped or unreadable records after which a sample stops looking for more rows in one place.
const MaxPassed = 100_000

// ScanFirstRows is like Scan, but reads a sample: the first n rows of rng. Offsets without a row do not count. It gives up
// after MaxPassed records that are not rows.
func ScanFirstRows(ctx context.Context, topic Topic, p int, rng tidemill.Range, n int64, most int) iter.Seq2[tidemill.Batch, error] {
	return scan(ctx, topic, p, rng, n, MaxPassed, most)
}

func scan(ctx context.Context, topic Topic, p int, rng tidemill.Range, n int64, maxPassed, most int) iter.Seq2[tidemill.Batch, error] {
	return func(yield func(tidemill.Batch, error) bool) {
		if n <= 0 || rng.Next <= rng.First {
			return
		}
		r, err := topic.Reader(ctx, p, rng.First)
		if err != nil {
			yield(tidemill.Batch{}, err)
			return
		}
		defer r.Close()
		for left, passed, more := n, 0, true; more && left > 0 && passed < maxPassed && r.Position() < rng.Next; {
			wanted := min(left, rng.Next-r.Position())
			if prefetcher, ok := r.(PrefetchingReader); ok {
				prefetcher.LimitPrefetch(r.Position() + wanted)
			}
			b, err := r.Next(ctx, int(min(int64(most), wanted)))
			if err != nil {
				yield(tidemill.Batch{}, err)
				return
			}
			if b.Range.Next > rng.Next { // the limit counts rows, so a batch overshoots where offsets have no row
				whole := b
				b = whole.Slice(tidemill.Range{First: b.Range.First, Next: rng.Next})
				whole.Rows.Release()
			}
			left, passed = left-b.Rows.NumRows(), passed+len(b.Bad)
			more = yield(b, nil)
			b.Rows.Release()
		}
	}
}
