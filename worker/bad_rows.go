package worker

import (
	"cmp"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// markUndecodable marks as bad rows those records in the batch's range that the stream could not decode.
func (b *batchProcessor) markUndecodable(pieces []tidemill.Batch) {
	from := len(b.bad)
	for _, p := range pieces {
		for _, r := range p.Bad {
			b.bad = append(b.bad, snapshot.BadRow{Partition: b.loop.source, Offset: r.Offset, Cause: cmp.Or(r.Cause, tidemill.BadDecode), Reason: r.Reason})
		}
	}
	b.reportBadRows(b.bad[from:])
}

// dropBadRows removes rows from the batch and records them as bad rows.
func (b *batchProcessor) dropBadRows(bad []feature.BadRow) {
	if len(bad) == 0 {
		return
	}
	b.fillRowOffsets()
	from := len(b.bad)
	for _, r := range bad {
		b.bad = append(b.bad, snapshot.BadRow{Partition: b.loop.source, Offset: b.rowOf[r.Row], Cause: r.Cause, Reason: r.Column + ": " + r.Reason})
	}
	b.removeRows(bad)
	b.reportBadRows(b.bad[from:])
}

// fillRowOffsets fills in b.rowOf, the offset of each row, if it is not set yet.
func (b *batchProcessor) fillRowOffsets() {
	if b.rowOf == nil {
		for i := range b.rec.NumRows() {
			b.rowOf = append(b.rowOf, b.rng.First+i)
		}
	}
}

// removeRows removes rows from the batch. fillRowOffsets must have been called.
func (b *batchProcessor) removeRows(rows []feature.BadRow) {
	rec := feature.DropRows(b.rec, rows)
	b.rec.Release()
	b.rec = rec
	gone := map[int]bool{}
	for _, r := range rows {
		gone[r.Row] = true
	}
	keep := b.rowOf[:0]
	for i, off := range b.rowOf {
		if !gone[i] {
			keep = append(keep, off)
		}
	}
	b.rowOf = keep
	b.stage = rowsRead
}

// reportBadRows passes the number of skipped rows for each cause to Events.Bad.
func (b *batchProcessor) reportBadRows(bad []snapshot.BadRow) {
	f := b.loop.w.cfg.Events.Bad
	if f == nil || len(bad) == 0 {
		return
	}
	n := map[string]int{}
	for _, r := range bad {
		n[r.Cause]++
	}
	for _, cause := range tidemill.BadCauses() {
		if n[cause] > 0 {
			f(b.loop.job, cause, n[cause])
		}
	}
}
