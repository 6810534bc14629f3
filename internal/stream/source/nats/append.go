package nats

import (
	"context"
	"errors"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Limits of an append that is stored in a compact frame. Larger ones are Arrow messages, which readers decode in place.
const (
	maxCompactRows  = 128
	maxCompactBytes = 32 << 10
)

// Append implements source.Topic. An empty batch stores nothing, not even its key. Rows larger than MaxAppendBytes in
// total are refused with ErrInvalid.
//
// The offset comes from the last message, and the new message is published on the condition that the last message has
// not changed. Producers in different processes therefore never take the same offset. If the acknowledgement is lost,
// Append checks whether the message at the expected sequence carries its own random number (the mark), and resends the
// message only if it does not. A repeated key is detected from the last message of its prefix, and an older key by a
// search among the prefix's messages.
func (t *topic) Append(ctx context.Context, p int, rs arrow.RecordBatch, key string) (tidemill.Range, error) {
	return t.AppendWrite(ctx, p, rs, key, source.Write{})
}

// AppendWrite implements source.WriteHeaderAppender. If w would make the message too large, the rows are stored without w.
func (t *topic) AppendWrite(ctx context.Context, p int, rs arrow.RecordBatch, key string, w source.Write) (tidemill.Range, error) {
	res := t.append(ctx, p, rs, key, w)
	return res.rows, res.err
}

// appendCall is one call of Append, with its rows encoded.
type appendCall struct {
	frame.Append
	print   uint64 // fingerprint of the schema that the rows are encoded with
	mark    uint64 // random number by which the call recognizes its message
	compact bool
	// data holds the rows in the compact encoding, or else the whole frame, whose offset and checksum are rewritten for
	// each try. It is nil if there are no rows.
	data []byte
	// lastSeq is the highest sequence that the message may get; 0 if there is no limit.
	lastSeq uint64
	done    chan appendResult // receives the result; capacity 1
}

// appendResult is the outcome of an appendCall.
type appendResult struct {
	rows     tidemill.Range
	repeated bool // true if an earlier append with the same key has stored the rows
	err      error
}

// isEvent reports whether the call does not continue an input: it has no key, or that of a request.
func (c *appendCall) isEvent() bool { return c.Key.Number < 0 || source.IsRequestPrefix(c.Key.Prefix) }

// append stores rows together with w, which may be zero.
func (t *topic) append(ctx context.Context, p int, rs arrow.RecordBatch, key string, w source.Write) appendResult {
	part, err := t.partition(p)
	if err != nil {
		return appendResult{err: err}
	}
	c := &appendCall{mark: t.s.cfg.Rand(), done: make(chan appendResult, 1)}
	if c.Key, err = source.ParseAppendKey(key); err != nil {
		return appendResult{err: err}
	}
	if w.Of != 0 || w.Index != nil {
		c.Write, err = source.EncodeWriteHeader(w, rs.NumRows())
	}
	if err == nil && rs.NumRows() > 0 {
		err = t.encode(ctx, c, rs)
	}
	if err != nil {
		return appendResult{err: fmt.Errorf("append to %v: %w", part, err)}
	}
	return part.appendInTurn(ctx, c)
}

// encode converts rows to the topic's schema, and encodes them in c.
func (t *topic) encode(ctx context.Context, c *appendCall, rs arrow.RecordBatch) error {
	fitter, print := t.currentSchemaConverter()
	fit, err := fitter.Fit(rs)
	if errors.Is(err, tidemill.ErrInvalid) {
		// Another process may have added the columns.
		if rerr := t.refresh(ctx); rerr != nil {
			return rerr
		}
		fitter, print = t.currentSchemaConverter()
		fit, err = fitter.Fit(rs)
	}
	if err != nil {
		return err
	}
	defer fit.Release()
	c.Rows, c.print = fit.NumRows(), print
	// Size counts up to 512 bytes of Arrow's metadata for each column.
	small := c.Rows <= maxCompactRows && rows.Size(fit) <= maxCompactBytes+512*int(fit.NumCols())
	if small && c.isEvent() {
		t.UseCompactMessages(ctx)
	}
	if small && t.isCompact() {
		c.data = rows.AppendCompact(nil, fit)
		if c.compact = len(c.data) <= maxCompactBytes; c.compact {
			c.mark = uint64(uint32(c.mark))
			return rows.CheckUTF8(fit)
		}
	}
	header := frame.New(frame.Frame{Rows: c.Rows, Fingerprint: print, Mark: c.mark, Key: c.Key.StoredString()})
	c.data, err = rows.AppendIPCMessageWithLimit(header, MaxAppendBytes, fit, t.s.cfg.Mem)
	return err
}
