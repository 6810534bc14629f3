package ps

import (
	"iter"
	"slices"
	"sync"
	"unsafe"

	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// frozenTable is a copy-on-write view of a table at the time of its capture. Capturing copies no rows. When a row first
// changes afterwards, the image saves its old values. The extra memory is therefore one copy of each row that training
// updates while the image is held.
type frozenTable struct {
	// cells is the table's storage at the time of the capture. It provides the number of cells and their ids, which do
	// not change. Values must be read from the table.
	rowStore
	dead rowSet // cells that had no row at the time of the capture
	t    *table
	mu   *sync.RWMutex // guards the table, and frozenTable.touched, frozenTable.at and frozenTable.kept

	touched rowSet           // rows that have changed since the capture
	at      map[uint32]int32 // maps the number of a changed row to the position of its old values in frozenTable.kept
	// kept holds the old values of changed rows, in chunks of keptRows rows. Adding a chunk copies nothing, so the cost
	// of an update does not depend on earlier updates.
	kept  [][]float32
	keeps int // number of rows whose old values are saved in frozenTable.kept
}

// keptRows is the number of rows in each chunk of frozenTable.kept.
const keptRows = 128

// freezeRows freezes the current rows. mu is the lock that guards the table, and the caller holds it. The caller must
// release the image after use.
func (t *table) freezeRows(mu *sync.RWMutex) *frozenTable {
	m := &frozenTable{rowStore: t.rowStore, dead: t.dead.clone(), t: t, mu: mu}
	t.images = append(t.images, m)
	return m
}

// release detaches the image from its table. The caller holds the table's lock. Releasing twice is harmless.
func (m *frozenTable) release() {
	m.t.images = slices.DeleteFunc(m.t.images, func(o *frozenTable) bool { return o == m })
	m.kept, m.keeps, m.at, m.touched = nil, 0, nil, rowSet{}
	if len(m.t.images) == 0 {
		m.t.free, m.t.held = append(m.t.free, m.t.held...), nil
	}
}

// saveOldRow saves the values of a row that is about to change. The caller holds the table's lock.
func (m *frozenTable) saveOldRow(row int, values []float32) {
	if row >= m.n || !m.touched.add(row) {
		return
	}
	if m.at == nil {
		m.at = map[uint32]int32{}
	}
	at := m.keeps % keptRows
	if at == 0 {
		m.kept = append(m.kept, make([]float32, keptRows*m.width))
	}
	copy(m.kept[len(m.kept)-1][at*m.width:], values)
	m.at[uint32(row)] = int32(m.keeps)
	m.keeps++
}

// oldRow returns the values that a changed row had at the time of the capture.
func (m *frozenTable) oldRow(row uint32) []float32 {
	k := int(m.at[row])
	return m.kept[k/keptRows][k%keptRows*m.width:][:m.width]
}

// Len returns the number of rows.
func (m *frozenTable) Len() int { return m.n - m.dead.len() }

// rowNumbers yields the numbers of all rows, ascending.
func (m *frozenTable) rowNumbers() iter.Seq[int] {
	return func(yield func(int) bool) {
		for row := range m.n {
			if !m.dead.has(row) && !yield(row) {
				return
			}
		}
	}
}

// Copy copies the rows with the given numbers to dst [len(rows) × width]. It takes the read lock separately for each
// group of snapshot.RowsPerCopyBatch rows, so training is blocked for only a few hundred microseconds at a time. It is safe for
// concurrent use.
func (m *frozenTable) Copy(dst []float32, rows []uint32) {
	var at [blockRows]unsafe.Pointer
	lines := (4*m.stride-1)/kernel.LineBytes + 2
	for part := range slices.Chunk(rows, snapshot.RowsPerCopyBatch(m.width)) {
		m.mu.RLock()
		for i, row := range part {
			if i%blockRows == 0 { // prefetch, because rows in id order are scattered in memory
				some := part[i:min(len(part), i+blockRows)]
				for k, row := range some {
					at[k] = m.t.address(int(row))
				}
				kernel.Prefetch(at[:len(some)], lines)
			}
			into := dst[i*m.width : (i+1)*m.width]
			if m.touched.has(int(row)) {
				copy(into, m.oldRow(row))
				continue
			}
			m.t.copyRowTo(into, int(row))
		}
		m.mu.RUnlock()
		dst = dst[len(part)*m.width:]
	}
}

// snapshotTracker tracks the differences between a table and its last snapshots: which rows have changed, and their old
// contributions to the digest. The job's lock guards it.
//
// Each row of a snapshot is either unchanged from the base or recorded as changed. The snapshot's digest is therefore
// the base's digest, minus the old digests of the changed rows, plus their new digests. The first term is stored, the
// second is accumulated here as rows change, and the snapshot writer computes the third.
type snapshotTracker struct {
	rows rowSet // rows changed since the last capture
	// was is the sum of the old digests of the changed rows. It omits the rows that are also part of the snapshot that
	// is not yet committed (snapshotTracker.tried).
	was snapshot.Digest
	// again is the sum of the digests, as of the last capture, of the changed rows that this capture (field tried) also
	// lists. The sum is added to the field was if the capture is committed, and dropped if it fails.
	again snapshot.Digest
	gone  []uint64 // ids removed since the last capture, which the last committed snapshot may still contain

	base  *baseSnapshot // the last committed snapshot; nil if unknown, in which case all rows must be written
	tried *pendingSnapshot
}

// baseSnapshot describes a table's rows in a committed snapshot.
type baseSnapshot struct {
	blobs  []snapshot.Blob
	digest snapshot.Digest // digest of all rows
}

// pendingSnapshot describes a captured snapshot that is not yet known to be committed.
type pendingSnapshot struct {
	rows  *rowSet // rows that differ from the last committed snapshot
	was   snapshot.Digest
	sum   snapshot.Digest // digest of all rows, set once the snapshot writer has read them
	gone  []uint64
	wrote *baseSnapshot // blobs written for this capture; nil if it was not written
}

func (s *snapshotTracker) recordInsertion(row int) {
	s.rows.add(row)
}

// recordChange records that a row is about to change. r holds its values before the change.
func (s *snapshotTracker) recordChange(t *table, row int, r []float32) {
	if !s.rows.add(row) || s.base == nil && s.tried == nil {
		return
	}
	d := snapshot.RowDigest(t.name, t.id(row), r)
	if s.tried != nil && s.tried.rows.has(row) {
		s.again.Add(d)
	} else {
		s.was.Add(d)
	}
}

// recordRemoval records that the row of id is about to be removed.
func (s *snapshotTracker) recordRemoval(t *table, row int, id uint64) {
	s.recordChange(t, row, t.row(row))
	s.rows.remove(row)
	if s.base != nil || s.tried != nil {
		s.gone = append(s.gone, id)
	}
}

// resetToBase records that the table's rows equal those of the committed snapshot b.
func (s *snapshotTracker) resetToBase(b *baseSnapshot) { *s = snapshotTracker{base: b} }

// dropBase drops the record of earlier snapshots, so that the next snapshot writes all rows.
func (s *snapshotTracker) dropBase() { *s = snapshotTracker{} }

// recordSnapshotOutcome records the outcome of the previous snapshot. If it was committed, the next incremental snapshot builds on it.
// Otherwise its rows must be written again.
func (s *snapshotTracker) recordSnapshotOutcome(committed bool) {
	t := s.tried
	s.tried = nil
	switch {
	case t == nil:
	case committed && t.wrote == nil:
		s.dropBase()
	case committed:
		s.base = t.wrote
		s.was.Add(s.again)
	case s.base != nil:
		s.rows.merge(t.rows)
		s.was.Add(t.was)
		s.gone = append(t.gone, s.gone...)
	}
	s.again = snapshot.Digest{}
}

// beginSnapshot moves the recorded changes into a new, uncommitted snapshot. The outcome of the previous snapshot must have been
// recorded with snapshotTracker.recordSnapshotOutcome.
func (s *snapshotTracker) beginSnapshot() *pendingSnapshot {
	s.tried = &pendingSnapshot{rows: s.rows.drain(), was: s.was, gone: s.gone}
	s.was, s.gone = snapshot.Digest{}, nil
	return s.tried
}

// frozenTableForSnapshot adapts an image for snapshot.WritePart.
type frozenTableForSnapshot struct {
	*frozenTable
	tried *pendingSnapshot
}

// captureForSnapshot captures a table for a snapshot. mu is the lock that guards the table, and the caller holds it. The outcome of
// the previous snapshot must have been recorded with snapshotTracker.recordSnapshotOutcome.
func (t *table) captureForSnapshot(mu *sync.RWMutex) (snapshot.FrozenShardTable, frozenTableForSnapshot) {
	t.since.rows.minus(&t.dead) // a failed capture may have listed rows that were removed since
	rows := frozenTableForSnapshot{t.freezeRows(mu), t.since.beginSnapshot()}
	out := snapshot.FrozenShardTable{Rows: rows}
	if b := t.since.base; b != nil {
		out.Base, out.Clean = b.blobs, b.digest
		out.Clean.Sub(rows.tried.was)
		out.Removed = rows.tried.gone
	}
	return out, rows
}

// List yields the number and id of every row. If the argument changed is true, it yields only the rows that differ from
// the last committed snapshot. It needs no lock.
func (m frozenTableForSnapshot) List(changed bool) iter.Seq2[uint32, uint64] {
	return func(yield func(uint32, uint64) bool) {
		if changed {
			for row := range m.tried.rows.rows() {
				if !yield(uint32(row), m.id(row)) {
					return
				}
			}
			return
		}
		for row := range m.rowNumbers() {
			if !yield(uint32(row), m.id(row)) {
				return
			}
		}
	}
}

// Changed reports whether a row differs from the last committed snapshot.
func (m frozenTableForSnapshot) Changed(row uint32) bool { return m.tried.rows.has(int(row)) }

// CountChanged returns the number of rows that differ from the last committed snapshot.
func (m frozenTableForSnapshot) CountChanged() int { return m.tried.rows.len() }

// Done records the digest of the rows and releases the image, which the rest of the snapshot part does not need.
func (m frozenTableForSnapshot) Done(sum snapshot.Digest) {
	m.mu.Lock()
	m.release()
	m.tried.sum = sum
	m.mu.Unlock()
}
