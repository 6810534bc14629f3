package ps

import "github.com/tidemill/tidemill/internal/store/wire"

// This file transfers a table's record of changes since the last snapshots together with its rows. The new owner of a
// shard can then write an incremental snapshot, as the old owner would have.

// maxSinceIDs limits the number of changed ids that are transferred while training is paused for a handover. Above the
// limit, the next snapshot writes the whole shard.
const maxSinceIDs = 1 << 19

// exportChanges exports t's record of changes since the last snapshots. It identifies rows by id, because row numbers differ
// between servers. It returns nil if there is no record, or if so many rows have changed that an incremental snapshot
// would save little. The caller holds the job's lock.
func (t *table) exportChanges() *wire.Since {
	s := &t.since
	if s.base == nil && s.tried == nil {
		return nil
	}
	// The changed rows of the last, unconfirmed snapshot matter only if that snapshot was incremental. Otherwise a
	// failed commit is followed by a full snapshot.
	again := s.tried != nil && s.base != nil
	n := s.rows.len() + len(s.gone)
	if again {
		n += s.tried.rows.len() + len(s.tried.gone)
	}
	if n > maxSinceIDs || s.rows.len() > t.rowCount()/2 {
		return nil
	}
	out := &wire.Since{Rows: t.idsOf(&s.rows), Gone: append([]uint64(nil), s.gone...), Was: s.was, Again: s.again, Base: s.base.toWire()}
	if s.tried != nil {
		out.Tried = &wire.Tried{Was: s.tried.was, Sum: s.tried.sum, Wrote: s.tried.wrote.toWire()}
	}
	if again {
		out.Tried.Rows, out.Tried.Gone = t.idsOf(s.tried.rows), append([]uint64(nil), s.tried.gone...)
	}
	return out
}

// idsOf returns the ids of the given rows, skipping removed rows.
func (t *table) idsOf(rows *rowSet) []uint64 {
	ids := make([]uint64, 0, rows.len())
	for row := range rows.rows() {
		if !t.dead.has(row) {
			ids = append(ids, t.id(row))
		}
	}
	return ids
}

func (b *baseSnapshot) toWire() *wire.Stored {
	if b == nil {
		return nil
	}
	return &wire.Stored{Blobs: b.blobs, Digest: b.digest}
}

func baseSnapshotFromWire(s *wire.Stored) *baseSnapshot {
	if s == nil {
		return nil
	}
	return &baseSnapshot{blobs: s.Blobs, digest: s.Digest}
}

// importChanges imports the previous owner's record of changes since the last snapshots. If the record names a row that t
// lacks, it changes nothing and returns false.
func (t *table) importChanges(w *wire.Since) bool {
	s := snapshotTracker{was: w.Was, again: w.Again, gone: w.Gone, base: baseSnapshotFromWire(w.Base)}
	if !t.collectRowNumbers(&s.rows, w.Rows) {
		return false
	}
	if w.Tried != nil {
		s.tried = &pendingSnapshot{rows: &rowSet{}, was: w.Tried.Was, sum: w.Tried.Sum, gone: w.Tried.Gone, wrote: baseSnapshotFromWire(w.Tried.Wrote)}
		if !t.collectRowNumbers(s.tried.rows, w.Tried.Rows) {
			return false
		}
	}
	t.since = s
	return true
}

// collectRowNumbers adds the row numbers of ids to d. It returns false if an id has no row.
func (t *table) collectRowNumbers(d *rowSet, ids []uint64) bool {
	for _, id := range ids {
		row := t.find(id)
		if row < 0 {
			return false
		}
		d.add(row)
	}
	return true
}
