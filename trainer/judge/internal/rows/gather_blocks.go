package rows

import (
	"context"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	arrowrows "github.com/tidemill/tidemill/internal/stream/source/rows"
)

// gatherBlocks passes batches on, but joins the small ones of a partition until they have a block's rows, or have waited for some time.
// A loss that compares rows says nothing about a single one. It takes ownership of the batches, and returns when ctx ends.
func gatherBlocks(ctx context.Context, from <-chan tidemill.Batch, to chan<- tidemill.Batch, block int64, wait time.Duration) {
	held := map[int]tidemill.Batch{}
	send := func(partition int) {
		b := held[partition]
		delete(held, partition)
		select {
		case to <- b:
		case <-ctx.Done():
			b.Rows.Release()
		}
	}
	sendAll := func() {
		for partition := range held {
			send(partition)
		}
	}
	defer sendAll()
	var overdue <-chan time.Time
	for {
		select {
		case b := <-from:
			if first, has := held[b.Partition]; has && !joinAfter(first, &b) {
				send(b.Partition)
			}
			held[b.Partition] = b
			if b.Rows.NumRows() >= block {
				send(b.Partition)
			}
		case <-overdue:
			sendAll()
		case <-ctx.Done():
			return
		}
		if len(held) == 0 {
			overdue = nil
		} else if overdue == nil {
			overdue = time.After(wait)
		}
	}
}

// joinAfter puts the rows of first before those of b, and releases first. It reports false if their columns differ.
func joinAfter(first tidemill.Batch, b *tidemill.Batch) bool {
	if !arrowrows.Same(first.Rows.Schema(), b.Rows.Schema()) {
		return false
	}
	joined, err := arrowrows.Concat([]arrow.RecordBatch{first.Rows, b.Rows}, nil)
	if err != nil {
		return false
	}
	var offsets []int64
	for _, part := range []*tidemill.Batch{&first, b} {
		for i := range int(part.Rows.NumRows()) {
			offsets = append(offsets, part.Offset(i))
		}
		part.Rows.Release()
	}
	b.Rows, b.Offsets, b.Range.First, b.Bad = joined, offsets, first.Range.First, slices.Concat(first.Bad, b.Bad)
	return true
}
