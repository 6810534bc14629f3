package frame

import (
	"context"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// TopicDecoder decodes the frames of one topic, with one decoder for each of its schemas. It is not safe for concurrent
// use.
type TopicDecoder struct {
	schema        func(ctx context.Context, fingerprint uint64) (*arrow.Schema, error)
	mem           memory.Allocator
	byFingerprint map[uint64]*rows.Decoder // decoders, keyed by schema fingerprint
}

// NewTopicDecoder returns the TopicDecoder for a topic. It calls schema when it first sees a frame with a new fingerprint. If
// mem is nil, arrays are allocated on the Go heap.
func NewTopicDecoder(schema func(ctx context.Context, fingerprint uint64) (*arrow.Schema, error), mem memory.Allocator) TopicDecoder {
	return TopicDecoder{schema: schema, mem: mem, byFingerprint: map[uint64]*rows.Decoder{}}
}

// Rows decodes the rows of f, which the caller releases. The error tidemill.ErrCorrupt is permanent: the rows can never
// be read.
func (d TopicDecoder) Rows(ctx context.Context, f Frame) (arrow.RecordBatch, error) {
	if f.IsLost() {
		return nil, fmt.Errorf("the rows were lost to damage on the stream's disk: %w", tidemill.ErrCorrupt)
	}
	dec := d.byFingerprint[f.Fingerprint]
	if dec == nil {
		schema, err := d.schema(ctx, f.Fingerprint)
		if err != nil {
			return nil, err
		}
		dec = rows.NewDecoder(schema, d.mem)
		d.byFingerprint[f.Fingerprint] = dec
	}
	if f.Appends != nil {
		return rows.DecodeCompact(f.Body, dec.Schema(), f.Rows)
	}
	rec, err := dec.DecodeShared(f.Body, f.Owner)
	if err == nil && rec.NumRows() != f.Rows {
		rec.Release()
		return nil, fmt.Errorf("the message has %d rows, but its header states %d: %w", rec.NumRows(), f.Rows, tidemill.ErrCorrupt)
	}
	return rec, err
}

// Release frees the memory that the decoders hold.
func (d TopicDecoder) Release() {
	for _, dec := range d.byFingerprint {
		dec.Release()
	}
}
