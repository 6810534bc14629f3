package source

import (
	"context"
	"iter"

	"github.com/tidemill/tidemill"
)

// Scan returns the batches of partition p that cover the offsets in rng exactly, in order. The argument most is the
// maximum number of rows in a batch. As with Reader.Next, a batch may have no rows.
//
// Scan releases each batch after the loop's body, so the caller must retain any rows that it keeps or passes to a new
// owner. An error ends the sequence. If rng extends beyond the end of the partition, Scan waits for rows until ctx ends.
// If rng is empty, Scan does not use the topic.
func Scan(ctx context.Context, topic Topic, p int, rng tidemill.Range, most int) iter.Seq2[tidemill.Batch, error] {
	return ScanHead(ctx, topic, p, rng, rng.Next-rng.First, most)
}

// ScanHead is like Scan, but reads a sample of at most n rows from the beginning of rng. It ends with the batch that
// passes the first n offsets. That batch is clipped only to rng, so the sample can have rows even if these offsets are
// all in a gap, as the oldest offsets of a compacted topic are.
func ScanHead(ctx context.Context, topic Topic, p int, rng tidemill.Range, n int64, most int) iter.Seq2[tidemill.Batch, error] {
	end := rng.First + min(n, rng.Next-rng.First)
	return func(yield func(tidemill.Batch, error) bool) {
		if end <= rng.First {
			return
		}
		r, err := topic.Reader(ctx, p, rng.First)
		if err != nil {
			yield(tidemill.Batch{}, err)
			return
		}
		defer r.Close()
		for more := true; more && r.Position() < end; {
			b, err := r.Next(ctx, int(min(int64(most), end-r.Position())))
			if err != nil {
				yield(tidemill.Batch{}, err)
				return
			}
			if b.Range.Next > rng.Next { // the limit counts rows, so a batch overshoots where offsets have no row
				whole := b
				b = whole.Slice(tidemill.Range{First: b.Range.First, Next: rng.Next})
				whole.Rows.Release()
			}
			more = yield(b, nil)
			b.Rows.Release()
		}
	}
}
