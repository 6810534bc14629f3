package nats

import (
	"context"
	"errors"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// errAtSegment ends a pull at a message whose rows are in a segment. They may take the caller longer than a consumer lasts.
var errAtSegment = errors.New("the next rows are in a segment")

// segmentName returns the name of the segment to which a message refers.
func (p *partition) segmentName(m storedMessage) string {
	return p.name().folder() + m.SegmentID().String()
}

// loadBatch returns batch i of a message's segment, in a buffer from mem that the caller releases. The error is tidemill.ErrCorrupt if
// the batch is damaged or the segment is missing.
func (p *partition) loadBatch(ctx context.Context, m storedMessage, i int, mem memory.Allocator) (*memory.Buffer, error) {
	c := m.Reference.Contents
	buf := memory.NewBufferWithAllocator(mem.Allocate(int(c[i].Bytes)), mem)
	err := p.t.s.readSegment(ctx, p.segmentName(m), buf.Bytes(), c.Position(i))
	switch {
	case err == nil:
		err = c.Check(i, buf.Bytes())
	case errors.Is(err, tidemill.ErrNotFound):
		err = p.missingSegmentError(ctx, m)
	case !errors.Is(err, tidemill.ErrCorrupt) && ctx.Err() == nil:
		err = fmt.Errorf("%w: %v", tidemill.ErrUnavailable, err) // no other kind may make a reader give up
	}
	if err != nil {
		buf.Release()
		return nil, fmt.Errorf("%v: %s: %w", p, p.segmentName(m), err)
	}
	return buf, nil
}

// missingSegmentError tells a segment that was lost from one whose message has been purged meanwhile.
func (p *partition) missingSegmentError(ctx context.Context, m storedMessage) error {
	b, err := p.bounds(ctx)
	switch {
	case err != nil:
		return err
	case b.firstOffset > m.First:
		return p.droppedRowsError(m.First, b.firstOffset)
	}
	return fmt.Errorf("%w: the object store lacks this segment", tidemill.ErrCorrupt)
}

// decodeBatch returns the rows of batch i of a message's segment, as frame.TopicDecoder.Rows does.
func (p *partition) decodeBatch(ctx context.Context, d frame.TopicDecoder, m storedMessage, i int, mem memory.Allocator) (arrow.RecordBatch, error) {
	buf, err := p.loadBatch(ctx, m, i, mem)
	if err != nil {
		return nil, err
	}
	defer buf.Release()
	return d.Rows(ctx, frame.Frame{Rows: m.Reference.Contents[i].Rows, Fingerprint: m.Fingerprint, Body: buf.Bytes(), Owner: buf})
}

// queueSegment queues the rest of r.segment batch by batch, as the caller makes room. After an error it can be called again.
func (r *reader) queueSegment(ctx context.Context) error {
	m := *r.segment
	r.p.recordLogEnd(m.seq, m.Next())
	next, isReported := m.First, false
	for i, batch := range m.Reference.Contents {
		first := next
		if next += batch.Rows; next <= r.expect {
			continue
		}
		if err := r.waitForBufferSpace(ctx); err != nil {
			return err
		}
		mem := memory.DefaultAllocator
		if r.reuses.Load() {
			mem = rows.Reused
		}
		rec, err := r.p.decodeBatch(ctx, r.decoders, m, i, mem)
		switch {
		case errors.Is(err, tidemill.ErrCorrupt):
			if !isReported { // the keeper records the loss; if it does not get the request, it finds the damage when it starts
				_, _ = r.p.t.s.askKeeper(ctx, checkSegmentSubject, checkSegmentRequest{r.p.name(), m.seq})
			}
			isReported = true
			r.queueLostRows(next, err.Error())
		case err != nil:
			return err
		default:
			r.queueRows(rows.RowsOfOneAppend{First: first, Rows: rec, Appended: m.time, Write: batch.Write}, int(batch.Bytes))
		}
	}
	r.segment, r.nextSeq, r.meanMessageBytes = nil, m.seq+1, 0
	return r.peekAtNextSegment(ctx)
}

// peekAtNextSegment sets r.segment if the next message is known to exist and refers to a segment too. That saves a consumer.
func (r *reader) peekAtNextSegment(ctx context.Context) error {
	if r.expect >= min(r.limit.Load(), r.p.highestNext.Load()) {
		return nil
	}
	if m, err := r.p.firstMessageFromSeq(ctx, r.nextSeq); err == nil && m.Reference != nil && m.First == r.expect {
		r.segment, r.nextSeq = &m, m.seq
	}
	return ctx.Err() // a pull deals with anything else
}
