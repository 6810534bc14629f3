package duplicates

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A sample counts how often distinct rows occur, in bounded memory. It selects rows by their hash, so it counts all copies of a row or
// none. Whenever it is full, it halves the share of the hashes that it selects, and drops the other rows.
type sample struct {
	schema           *arrow.Schema
	maxDistinctRows  int
	rowsByHash       map[uint64]*distinctRow // the selected rows; a row's hash is the sum of the hashes of its values
	hashSamplingMask uint64                  // a row is selected if these bits of its hash are 0
	rowsRead         int                     // number of rows that were added, selected or not
	previousRowHash  uint64                  // hash of the row that was added last

	rowFreeList     []*distinctRow // allocated entries that new rows can use
	columnReader    feature.Reader
	batchCellHashes []uint64 // hash of each value in the current batch, column by column
}

// distinctRow describes the occurrences of one row. All occurrences after the first are called copies.
type distinctRow struct {
	cellHashes           []uint64
	occurrences          int
	firstPredecessorHash uint64 // hash of the row before the first occurrence
	// repeatsAfterSamePredecessor is true if the row has occurred again right after the same row that preceded its first occurrence. That suggests
	// that a sequence of rows was sent twice.
	repeatsAfterSamePredecessor bool
}

func newSample(schema *arrow.Schema, capacity int) *sample {
	return &sample{schema: schema, maxDistinctRows: capacity, rowsByHash: map[uint64]*distinctRow{}}
}

// rate returns the fraction of all distinct rows that the sample keeps.
func (s *sample) rate() float64 { return 1 / float64(s.hashSamplingMask+1) }

// add adds the rows of a batch. Columns beyond the schema's last are ignored.
func (s *sample) add(rec arrow.RecordBatch) {
	n := int(rec.NumRows())
	for i, h := range s.hashRows(rec) {
		previous := s.previousRowHash
		s.previousRowHash = h
		if h&s.hashSamplingMask != 0 {
			continue
		}
		if r := s.rowsByHash[h]; r != nil {
			r.occurrences++
			r.repeatsAfterSamePredecessor = r.repeatsAfterSamePredecessor || r.firstPredecessorHash == previous
			continue
		}
		r := s.takeUnusedRow()
		*r = distinctRow{cellHashes: r.cellHashes, occurrences: 1, firstPredecessorHash: previous}
		for k := range r.cellHashes {
			r.cellHashes[k] = s.batchCellHashes[k*n+i]
		}
		s.rowsByHash[h] = r
		if len(s.rowsByHash) > s.maxDistinctRows {
			s.dropHalf()
		}
	}
	s.rowsRead += n
}

// takeUnusedRow removes an entry from the free list and returns it. If the list is empty, it first allocates a block of entries.
func (s *sample) takeUnusedRow() *distinctRow {
	const block = 256
	if len(s.rowFreeList) == 0 {
		columns := s.schema.NumFields()
		entries, cells := make([]distinctRow, block), make([]uint64, block*columns)
		for i := range entries {
			entries[i].cellHashes = cells[i*columns:][:columns]
			s.rowFreeList = append(s.rowFreeList, &entries[i])
		}
	}
	last := len(s.rowFreeList) - 1
	r := s.rowFreeList[last]
	s.rowFreeList = s.rowFreeList[:last]
	return r
}

// dropHalf halves the sampling rate, and removes the rows whose hashes are no longer selected.
func (s *sample) dropHalf() {
	s.hashSamplingMask = s.hashSamplingMask<<1 | 1
	for h, r := range s.rowsByHash {
		if h&s.hashSamplingMask != 0 {
			delete(s.rowsByHash, h)
			s.rowFreeList = append(s.rowFreeList, r)
		}
	}
}

// hashRows returns the hash of each row of a batch. It also stores the hash of each single value in s.batchCellHashes.
func (s *sample) hashRows(rec arrow.RecordBatch) []uint64 {
	n, columns := int(rec.NumRows()), s.schema.NumFields()
	if len(s.batchCellHashes) < n*columns {
		s.batchCellHashes = make([]uint64, n*columns)
	}
	sums := make([]uint64, n)
	var text []byte
	for k := range columns {
		seed, hashes := tidemill.Mix(uint64(k)+1), s.batchCellHashes[k*n:][:n]
		if k >= int(rec.NumCols()) {
			clear(hashes)
		} else if col := rec.Column(k); !feature.Keyed(col.DataType()) || s.columnReader.Keys(hashes, seed, col) != nil {
			for i := range hashes {
				text = rows.AppendJSONValue(text[:0], col, i)
				hashes[i] = xxh3.HashSeed(text, seed)
			}
		}
		for i, h := range hashes {
			sums[i] += h
		}
	}
	return sums
}
