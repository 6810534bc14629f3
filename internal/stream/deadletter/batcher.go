package deadletter

import (
	"context"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Limits on one append to a dead-letter topic.
const (
	bundleRows  = 1024
	bundleBytes = 512 << 10 // every stream driver accepts an append of this size
)

// A Batcher appends the dead letters of one partition in batches. The key of each append includes the offset of the
// previous dead letter's row. So if two trainers send the same letters, the second append fails with
// tidemill.ErrConflict.
type Batcher struct {
	Sent int // number of letters that this bundle has appended to the topic

	to     *Writer
	prefix string // prefix of the append keys
	after  int64  // number that follows the prefix in the last append key; 0 if there is no key yet

	waiting []arrow.RecordBatch
	size    int
	last    int64 // offset of the last buffered letter's row
}

// NewBatcher returns an empty Bundle whose append keys begin with prefix. The argument after is the number in the topic's
// last key with that prefix, or 0 if there is none.
func (b *Writer) NewBatcher(prefix string, after int64) *Batcher {
	return &Batcher{to: b, prefix: prefix, after: after}
}

// Add buffers the dead letter for the row at offset, and sends the buffer once it is full. row is nil if the row's
// columns are not available.
func (b *Batcher) Add(ctx context.Context, l Letter, row arrow.RecordBatch, offset int64) error {
	if row != nil && TopicSchema(b.to.schema, row.Schema()).NumFields() > b.to.schema.NumFields() {
		if err := b.Send(ctx); err != nil { // the buffered letters have the old schema, so send them first
			return err
		}
		if err := b.to.addMissingColumns(ctx, row); err != nil {
			return err
		}
	}
	letter := Row(b.to.schema, l, row, nil)
	defer letter.Release()
	rec, err := rows.NewSchemaConverter(b.to.schema, nil).Fit(letter)
	if err != nil {
		return err
	}
	n := rows.Size(rec)
	if b.size+n > bundleBytes {
		if err := b.Send(ctx); err != nil {
			rec.Release()
			return err
		}
	}
	b.waiting, b.size, b.last = append(b.waiting, rec), b.size+n, offset
	// Send the buffer once it is full. The letter for offset 0 is sent on its own, because the key number 0 also means
	// "no key".
	if len(b.waiting) == bundleRows || offset == 0 {
		return b.Send(ctx)
	}
	return nil
}

// Send appends the buffered letters to the topic.
func (b *Batcher) Send(ctx context.Context) error {
	if len(b.waiting) == 0 {
		return nil
	}
	rec, err := rows.Concat(b.waiting, nil)
	if err != nil {
		return err
	}
	defer rec.Release()
	key := fmt.Sprintf("%s/%d..%d", b.prefix, b.after, b.last)
	if b.last == 0 {
		key = source.FormatAppendKey(b.prefix, 0)
	}
	if _, err := b.to.topic.Append(ctx, 0, rec, key); err != nil {
		return err
	}
	b.Sent, b.after = b.Sent+len(b.waiting), b.last
	b.DiscardBuffered()
	return nil
}

// DiscardBuffered discards the buffered letters.
func (b *Batcher) DiscardBuffered() {
	for _, r := range b.waiting {
		r.Release()
	}
	b.waiting, b.size = nil, 0
}
