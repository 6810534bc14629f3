package rows

import (
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

// RowsOfOneAppend holds the contiguous rows that one append stored in a partition. If Rows is nil, it stands for rows that the
// log has lost.
type RowsOfOneAppend struct {
	First    int64             // offset of row 0
	Rows     arrow.RecordBatch // the rows, at least one; nil if they are lost
	Lost     int64             // number of lost rows, if Rows is nil
	Why      string            // reason why the rows were lost, as one clause
	Appended time.Time
	Write    string // value of the message's source.WriteHeader, or "" if it has none
	// Parts replaces Write if the message holds several appends that have a source.Write. It covers all rows, in order.
	Parts []PartOfMessage
}

// PartOfMessage describes one of the appends that share a message.
type PartOfMessage struct {
	Rows  int64
	Write string // as in RowsOfOneAppend
}

// Next is the offset after the piece.
func (p RowsOfOneAppend) Next() int64 {
	if p.Rows == nil {
		return p.First + p.Lost
	}
	return p.First + p.Rows.NumRows()
}

// BatchCursor divides the pieces of a partition into batches. It keeps the current piece decoded, so a batch of one row
// costs only a slice. It is not safe for concurrent use.
type BatchCursor struct {
	partition int
	pos       int64
	mem       memory.Allocator
	cur       RowsOfOneAppend // the piece being read; it may end before the cursor's position
	fitter    *SchemaConverter
	parts     []arrow.RecordBatch
	stamps    writeStampTracker // records which pieces the rows of the last batch came from
	// uncopied is the number of rows of one piece with which a batch ends; 0 if there is no such number.
	uncopied int64
}

// NewBatchCursor returns a BatchCursor at offset pos. If mem is nil, arrays are allocated on the Go heap.
func NewBatchCursor(partition int, pos int64, mem memory.Allocator) *BatchCursor {
	return &BatchCursor{partition: partition, pos: pos, mem: mem}
}

// AvoidCopies implements source.CopyAvoidingReader.
func (c *BatchCursor) AvoidCopies(rows int) { c.uncopied = int64(rows) }

// Position is the offset of the next row.
func (c *BatchCursor) Position() int64 { return c.pos }

// Rest returns the number of unread rows in the current piece.
func (c *BatchCursor) Rest() int { return int(max(0, c.cur.Next()-c.pos)) }

// Next returns up to limit rows from the pieces that are available without waiting. ok is false if no row is available.
//
// fetch(pos) returns the piece that contains pos and passes its ownership to the cursor, or returns false if it would
// have to wait. schema is called after the last fetch.
//
// Small pieces are concatenated, which copies them. Once the batch has half of limit rows, it ends with the current
// piece. Lost rows come in separate batches, which list them as bad records.
func (c *BatchCursor) Next(limit int, fetch func(pos int64) (RowsOfOneAppend, bool), schema func() *arrow.Schema) (b tidemill.Batch, ok bool, err error) {
	limit = max(1, limit)
	c.parts = c.parts[:0]
	defer func() {
		for i, p := range c.parts {
			p.Release()
			c.parts[i] = nil
		}
	}()
	first, pos, appended := c.pos, c.pos, time.Time{}
	for want := int64(limit); want > 0; {
		if pos >= c.cur.Next() {
			if pos > first && 2*want <= int64(limit) {
				break
			}
			p, ok := fetch(pos)
			if !ok {
				break
			}
			c.releaseCurrent()
			c.cur = p
		}
		n := min(want, c.cur.Next()-pos)
		if pos == first {
			c.stamps.reset()
		}
		if c.cur.Rows == nil {
			if pos > first {
				break
			}
			c.pos = pos + n
			return c.lostRowsBatch(tidemill.Range{First: first, Next: c.pos}, schema()), true, nil
		}
		if n == c.cur.Rows.NumRows() { // the batch takes the whole piece, so no slice is needed
			c.cur.Rows.Retain()
			c.parts = append(c.parts, c.cur.Rows)
		} else {
			c.parts = append(c.parts, c.cur.Rows.NewSlice(pos-c.cur.First, pos-c.cur.First+n))
		}
		c.stamps.add(c.cur, pos, n)
		appended = c.cur.Appended
		pos, want = pos+n, want-n
		if c.uncopied > 0 && n >= c.uncopied {
			break
		}
	}
	if len(c.parts) == 0 {
		return b, false, nil
	}
	target := schema()
	if c.fitter == nil || c.fitter.Schema() != target {
		c.fitter = NewSchemaConverter(target, c.mem)
	}
	for i, p := range c.parts {
		if p.Schema() == target {
			continue
		}
		fit, err := c.fitter.Fit(p)
		if err != nil {
			return b, false, err
		}
		p.Release()
		c.parts[i] = fit
	}
	rec, err := Concat(c.parts, c.mem)
	if err != nil {
		return b, false, err
	}
	c.pos = pos
	if c.Rest() == 0 {
		c.releaseCurrent()
	}
	return tidemill.Batch{
		Partition: c.partition,
		Range:     tidemill.Range{First: first, Next: pos},
		Rows:      rec,
		Appended:  appended,
	}, true, nil
}

// lostRowsBatch returns a batch that lists the offsets in rng as bad records. The cursor's current RowsOfOneAppend must stand for rows
// that the log has lost.
func (c *BatchCursor) lostRowsBatch(rng tidemill.Range, schema *arrow.Schema) tidemill.Batch {
	none := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer none.Release()
	b := tidemill.Batch{Partition: c.partition, Range: rng, Rows: none.NewRecordBatch(), Offsets: []int64{}, Appended: c.cur.Appended}
	for at := rng.First; at < rng.Next; at++ {
		b.Bad = append(b.Bad, tidemill.BadRecord{Offset: at, Reason: c.cur.Why})
	}
	return b
}

func (c *BatchCursor) releaseCurrent() {
	if c.cur.Rows != nil {
		c.cur.Rows.Release()
	}
	c.cur = RowsOfOneAppend{}
}

// Close releases the current piece.
func (c *BatchCursor) Close() { c.releaseCurrent() }
