package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// arrowReader implements source.Reader for a topic of frames.
type arrowReader struct {
	part *partition
	a    *prefetcher
	cur  *rows.BatchCursor // the caller's read position; used only by the caller's goroutine

	// The following fields are used only by the prefetcher's goroutine.
	expect   int64 // next row offset to queue; the next frame must contain it
	decoders frame.TopicDecoder
}

// newArrowReader returns a reader that starts at the given row offset. It looks for that row from a Kafka offset on,
// which is the argument at. end is the last known end of the partition.
func newArrowReader(p *partition, offset, at, end int64) *arrowReader {
	a := p.t.s.newPrefetcher(p.t.name, p.t.id, p.p, false, at, max(offset, end))
	r := &arrowReader{part: p, a: a, cur: rows.NewBatchCursor(p.p, offset, p.t.s.cfg.Mem), expect: offset, decoders: frame.NewTopicDecoder(p.t.schemaByFingerprint, p.t.s.cfg.Mem)}
	a.decode = r.decode
	a.free = r.decoders.Release
	a.start()
	return r
}

// decode converts the frames of one fetch to batches whose ranges are row offsets.
func (r *arrowReader) decode(ctx context.Context, got fetchResult, _ int64) (out []decodedBatch, err error) {
	expect := r.expect
	for _, rec := range got.records {
		f, err := frame.Parse(rec.Value)
		if err != nil {
			// Skipping the message is safe, because producers take offsets from the index. If the message held rows,
			// the next frame reveals them as a gap.
			r.part.t.s.cfg.Logger.Warn("skipped a message that is not in Tidemill's format", "partition", r.part.String(), "offset", rec.Offset, "err", err)
			continue
		}
		if f.Next() <= expect {
			continue
		}
		if f.First > expect {
			if err := r.checkRetained(ctx, expect); err != nil {
				return releaseBatches(out, err)
			}
			out = append(out, r.handleMissingRows(expect, f.First, fmt.Sprintf("%v: offsets [%d,%d) are missing from the log", r.part, expect, f.First)))
		}
		expect = f.Next()
		b, err := r.decoders.Rows(ctx, f)
		switch {
		case errors.Is(err, tidemill.ErrCorrupt):
			out = append(out, r.handleMissingRows(f.First, expect, fmt.Sprintf("%v, Kafka's offset %d: %v", r.part, rec.Offset, err)))
		case err != nil:
			return releaseBatches(out, err)
		default:
			batch := tidemill.Batch{Partition: r.part.p, Range: tidemill.Range{First: f.First, Next: expect}, Rows: b, Appended: rec.Timestamp}
			out = append(out, decodedBatch{Batch: batch, write: valueOfWriteHeader(rec)})
		}
	}
	r.expect = expect
	return out, nil
}

// valueOfWriteHeader returns the value of a record's source.WriteHeader, or "" if it has none.
func valueOfWriteHeader(rec *kgo.Record) string {
	for _, h := range rec.Headers {
		if h.Key == source.WriteHeader {
			return string(h.Value)
		}
	}
	return ""
}

// handleMissingRows handles the rows [first, next) that are missing from the log. It logs them, and returns an empty batch that
// lists their offsets as bad records.
func (r *arrowReader) handleMissingRows(first, next int64, why string) decodedBatch {
	r.part.t.s.cfg.Logger.Warn("rows of the stream are lost", "partition", r.part.String(), "first", first, "next", next, "why", why)
	none := array.NewRecordBuilder(memory.DefaultAllocator, r.part.t.schema())
	defer none.Release()
	return decodedBatch{Batch: tidemill.Batch{
		Partition: r.part.p, Range: tidemill.Range{First: first, Next: next}, Rows: none.NewRecordBatch(), Bad: []tidemill.BadRecord{{Offset: first, Reason: why}},
	}}
}

// checkRetained returns an error if retention has deleted the row at offset.
func (r *arrowReader) checkRetained(ctx context.Context, offset int64) error {
	first, _, err := r.part.offsetBounds(ctx)
	if err == nil && first > offset {
		err = expiredOffsetError(r.part.t.name, r.part.p, offset, first)
	}
	return err
}

// Next implements source.Reader.
func (r *arrowReader) Next(ctx context.Context, limit int) (tidemill.Batch, error) {
	fetch := func(int64) (rows.RowsOfOneAppend, bool) {
		b, ok := r.a.dequeueBatch()
		if len(b.Bad) > 0 {
			b.Rows.Release()
			return rows.RowsOfOneAppend{First: b.Range.First, Lost: b.Range.Next - b.Range.First, Why: b.Bad[0].Reason}, ok
		}
		return rows.RowsOfOneAppend{First: b.Range.First, Rows: b.Rows, Appended: b.Appended, Write: b.write}, ok
	}
	for {
		b, ok, err := r.cur.Next(limit, fetch, r.part.t.schema)
		if err != nil {
			return b, fmt.Errorf("%v: %w", r.part, err)
		}
		if ok {
			return b, nil
		}
		if err := r.a.wait(ctx); err != nil {
			return tidemill.Batch{}, err
		}
	}
}

// AvoidCopies implements source.CopyAvoidingReader.
func (r *arrowReader) AvoidCopies(rows int) { r.cur.AvoidCopies(rows) }

// AppendStamps implements source.WriteStampReader.
func (r *arrowReader) AppendStamps(dst []source.WriteStamp) []source.WriteStamp {
	return r.cur.AppendStamps(dst)
}

// AppendArrivals implements source.ArrivalReader.
func (r *arrowReader) AppendArrivals(dst []int64) []int64 { return r.cur.AppendArrivals(dst) }

// Buffered implements source.Reader.
func (r *arrowReader) Buffered() (int, int64) {
	n, end := r.a.queuedRowsAndLogEnd()
	return r.cur.Rest() + n, max(end, r.cur.Position())
}

// Position implements source.Reader.
func (r *arrowReader) Position() int64 { return r.cur.Position() }

// Close implements source.Reader.
func (r *arrowReader) Close() error {
	r.a.close()
	r.cur.Close()
	return nil
}

// plainRecordReader implements source.Reader for a topic of plain records.
type plainRecordReader struct {
	p      int
	a      *prefetcher
	dec    recordDecoder // decoder of the records; used only by the prefetcher's goroutine
	format *recordFormat
	cur    decodedBatch
	last   []int64 // the timestamps of the rows that Next returned last
	pos    int64
	name   string
	// quiet is true if tombstones are skipped without being counted. That applies to compacted topics whose spec does
	// not set KafkaSpec.Deletes.
	quiet bool
}

func newPlainRecordReader(t *plainRecordTopic, p int, offset, end int64) (*plainRecordReader, error) {
	dec, err := t.s.plain.decoder(t.s.cfg.Mem)
	if err != nil {
		return nil, err
	}
	a := t.s.newPrefetcher(t.name, t.id, p, t.s.cfg.Spec.Compacted, offset, max(offset, end))
	r := &plainRecordReader{p: p, a: a, dec: dec, format: t.s.plain, pos: offset, name: t.name}
	r.quiet = t.s.cfg.Spec.Compacted && t.s.cfg.Spec.Deletes == ""
	a.decode, a.free = r.decode, dec.Release
	a.start()
	return r, nil
}

// decode converts the records in [from, got.next) to one batch, which may have no rows.
func (r *plainRecordReader) decode(ctx context.Context, got fetchResult, from int64) ([]decodedBatch, error) {
	// Fetch the schemas before decoding, so that a registry outage causes a retry instead of bad records.
	if err := r.format.fetchSchemas(ctx, got.records); err != nil {
		return nil, err
	}
	b := tidemill.Batch{Partition: r.p, Range: tidemill.Range{First: from, Next: got.next}, Offsets: make([]int64, 0, len(got.records))}
	times := make([]int64, 0, len(got.records))
	for _, rec := range got.records {
		b.Appended = rec.Timestamp
		var err error = skippedRecordError(tidemill.Deleted)
		if !isTombstone(rec) || r.format.tombstones {
			err = r.dec.Add(rec)
		} else if r.quiet {
			continue
		}
		if cause, ok := errors.AsType[skippedRecordError](err); ok {
			b.Bad = append(b.Bad, tidemill.BadRecord{Offset: rec.Offset, Cause: string(cause)})
			continue
		}
		if err != nil {
			b.Bad = append(b.Bad, tidemill.BadRecord{
				Offset: rec.Offset, Reason: fmt.Sprintf("topic %q partition %d offset %d: %v", r.name, r.p, rec.Offset, err), Raw: rec.Value,
			})
			continue
		}
		b.Offsets, times = append(b.Offsets, rec.Offset), append(times, rows.UnixNano(rec.Timestamp))
	}
	b.Rows = r.dec.Take()
	if int64(len(b.Offsets)) == b.Range.Next-b.Range.First {
		b.Offsets = nil
	}
	return []decodedBatch{{Batch: b, times: times}}, nil
}

// Next implements source.Reader.
func (r *plainRecordReader) Next(ctx context.Context, limit int) (tidemill.Batch, error) {
	for r.cur.Rows == nil {
		b, ok := r.a.dequeueBatch()
		if ok {
			r.cur = b
			break
		}
		if err := r.a.wait(ctx); err != nil {
			return tidemill.Batch{}, err
		}
	}
	b := r.cur
	limit = max(1, limit)
	if b.Rows.NumRows() <= int64(limit) {
		r.cur, r.last = decodedBatch{}, b.times
		r.pos = b.Range.Next
		return b.Batch, nil
	}
	at := b.Offset(limit)
	out := b.Slice(tidemill.Range{First: b.Range.First, Next: at})
	r.cur = decodedBatch{Batch: b.Slice(tidemill.Range{First: at, Next: b.Range.Next}), times: b.times[limit:]}
	r.last = b.times[:limit]
	b.Rows.Release()
	r.pos = at
	return out, nil
}

// AppendArrivals implements source.ArrivalReader.
func (r *plainRecordReader) AppendArrivals(dst []int64) []int64 {
	for _, t := range r.last {
		dst = append(dst, t/1e6)
	}
	return dst
}

// AppendStamps implements source.WriteStampReader.
func (r *plainRecordReader) AppendStamps(dst []source.WriteStamp) []source.WriteStamp {
	for _, t := range r.last {
		dst = append(dst, source.WriteStamp{Time: t, Of: source.OwnTime})
	}
	return dst
}

// Buffered implements source.Reader.
func (r *plainRecordReader) Buffered() (int, int64) {
	n, end := r.a.queuedRowsAndLogEnd()
	if r.cur.Rows != nil {
		n += int(r.cur.Rows.NumRows())
	}
	return n, end
}

// Position implements source.Reader.
func (r *plainRecordReader) Position() int64 { return r.pos }

// Close implements source.Reader.
func (r *plainRecordReader) Close() error {
	r.a.close()
	if r.cur.Rows != nil {
		r.cur.Rows.Release()
		r.cur = decodedBatch{}
	}
	return nil
}
