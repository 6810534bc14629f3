package duplicates

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A sample counts how often distinct rows occur. It selects rows by their hash, so it holds all copies of a row or none.
// Whenever it is full, it drops half of the hashes.
type sample struct {
	schema   *arrow.Schema
	capacity int                     // maximum number of distinct rows
	rows     map[uint64]*distinctRow // by the row's hash, which is the sum of its cells' hashes
	mask     uint64                  // a row is selected if these bits of its hash are 0
	read     int                     // number of rows that were added, selected or not
	previous uint64                  // hash of the last of them

	unused []*distinctRow // entries that are free for new rows
	reader feature.Reader
	cells  []uint64 // hashes of the cells of one batch, column by column
}

// distinctRow describes the occurrences of one row.
type distinctRow struct {
	cells   []uint64 // hash of each cell
	count   int
	trained int    // number of copies that the job trains on
	after   uint64 // hash of the row before the first occurrence
	inOrder bool   // a copy follows the same row as the first occurrence
}

func newSample(schema *arrow.Schema, capacity int) *sample {
	return &sample{schema: schema, capacity: capacity, rows: map[uint64]*distinctRow{}}
}

// rate returns the share of the distinct rows that are selected.
func (s *sample) rate() float64 { return 1 / float64(s.mask+1) }

// add adds a batch, which may have more columns than the schema, at its end. trains reports whether the job trains on a row.
func (s *sample) add(rec arrow.RecordBatch, trains func(row int) bool) {
	n := int(rec.NumRows())
	for i, h := range s.hashRows(rec) {
		previous := s.previous
		s.previous = h
		if h&s.mask != 0 {
			continue
		}
		if r := s.rows[h]; r != nil {
			r.count++
			r.inOrder = r.inOrder || r.after == previous
			if trains(i) {
				r.trained++
			}
			continue
		}
		r := s.takeUnusedRow()
		*r = distinctRow{cells: r.cells, count: 1, after: previous}
		for k := range r.cells {
			r.cells[k] = s.cells[k*n+i]
		}
		s.rows[h] = r
		if len(s.rows) > s.capacity {
			s.dropHalf()
		}
	}
	s.read += n
}

// takeUnusedRow returns an entry that is not in s.rows. Entries are allocated in blocks.
func (s *sample) takeUnusedRow() *distinctRow {
	const block = 256
	if len(s.unused) == 0 {
		columns := s.schema.NumFields()
		entries, cells := make([]distinctRow, block), make([]uint64, block*columns)
		for i := range entries {
			entries[i].cells = cells[i*columns:][:columns]
			s.unused = append(s.unused, &entries[i])
		}
	}
	last := len(s.unused) - 1
	r := s.unused[last]
	s.unused = s.unused[:last]
	return r
}

// dropHalf halves the share of the hashes that are selected.
func (s *sample) dropHalf() {
	s.mask = s.mask<<1 | 1
	for h, r := range s.rows {
		if h&s.mask != 0 {
			delete(s.rows, h)
			s.unused = append(s.unused, r)
		}
	}
}

// hashRows returns the hash of each row of a batch, and stores the hash of each cell in s.cells.
func (s *sample) hashRows(rec arrow.RecordBatch) []uint64 {
	n, columns := int(rec.NumRows()), s.schema.NumFields()
	if len(s.cells) < n*columns {
		s.cells = make([]uint64, n*columns)
	}
	sums := make([]uint64, n)
	var text []byte
	for k := range columns {
		seed, hashes := tidemill.Mix(uint64(k)+1), s.cells[k*n:][:n]
		if k >= int(rec.NumCols()) {
			clear(hashes)
		} else if col := rec.Column(k); !feature.Keyed(col.DataType()) || s.reader.Keys(hashes, seed, col) != nil {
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
