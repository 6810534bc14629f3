package ps

import (
	"math"
	"unsafe"

	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/system/hugepage"
)

// # Table layout
//
// Table lookups are dominated by cache misses, and growth must not stall training. Row numbers must also stay stable, because snapshots and
// handovers refer to them.
//
// A row's id, weights and optimizer state therefore lie together in one cell that never moves.
//
// Rejected:
//   - Rows inside the hash table. Growth would move rows, and each empty slot would waste a whole row. A prototype with three rows of a
//     logistic model in each cache line took 30 % less time to pull and push a million rows of clicks, and 18 % more memory. It had no
//     snapshots, deltas or expiry, which would need a second form without row numbers.
//   - Linear hashing. Lines that are not yet split carry twice the load and often overflow.
//   - Doubling the whole index. It stalls for seconds at 100 million rows, and leaves half of the index empty in all shards at once.

// idFloats is the number of float32 slots that a row's id occupies in its cell.
const idFloats = 2

// A chunk of cells has at most chunkBytes bytes, unless a single cell is larger, and at most 1<<maxShift cells. The
// first chunk of a table starts with firstRows cells and grows.
const (
	chunkBytes = 1 << 20
	firstRows  = 32
	maxShift   = 12
)

// rowStore stores the rows of a table by row number. Each row is in a cell of fixed size:
//
//	id [2, as the bits of two floats] | weights [words] | the rest of the row [width-dim]
//
// The weights are packed according to format, but callers see a row as width floats.
//
// The cells are allocated in chunks of 1<<Shift cells, which contain no pointers. A row's number never changes. Its
// address does not change either once the table has outgrown its first chunk.
type rowStore struct {
	width  int // number of floats in an unpacked row
	dim    int // number of weights in a row
	format quant.Format
	words  int       // number of floats that the packed weights occupy
	stride int       // number of floats in a cell
	plain  []float32 // scratch buffer for unpacking one row
	n      int       // number of cells ever used; all row numbers are below it
	// Every chunk holds 1<<Shift cells. The exception is the single chunk of a small table, whose number of cells is in
	// the field small.
	kernel.Cells
	small int
}

// freeRowCells tracks the cells of removed rows.
type freeRowCells struct {
	dead rowSet // all cells of removed rows
	free []int  // cells that new rows may reuse
	// held lists the cells of removed rows that may be reused only after all copy-on-write images of the table are
	// released, because images read ids from cells without a lock.
	held []int
}

func newRowStore(width, dim int, format quant.Format) rowStore {
	c := rowStore{width: width, dim: dim, format: format, words: format.Words(dim)}
	c.Shift = maxShift
	c.stride = idFloats + c.words + width - dim
	c.Bytes = 4 * c.stride
	if format != quant.Float32 {
		c.plain = make([]float32, width)
	}
	for c.Shift > 0 && c.stride<<(c.Shift+2) > chunkBytes {
		c.Shift--
	}
	return c
}

// rowCell returns the cell of a row.
func (c *rowStore) rowCell(row int) []float32 {
	return unsafe.Slice((*float32)(c.address(row)), c.stride)
}

// row returns the values of a row, valid until the next call. If the row is not packed, the result aliases its cell. A
// caller that changes the values must write them back with rowStore.setRowValues.
func (c *rowStore) row(row int) []float32 {
	if c.format == quant.Float32 {
		return c.rowCell(row)[idFloats:]
	}
	c.copyRowTo(c.plain, row)
	return c.plain
}

// copyRowTo copies the values of a row to dst [width]. It is safe for concurrent readers.
func (c *rowStore) copyRowTo(dst []float32, row int) {
	cell := c.rowCell(row)[idFloats:]
	if c.format == quant.Float32 {
		copy(dst, cell)
		return
	}
	c.format.Unpack(dst[:c.dim], cell)
	copy(dst[c.dim:], cell[c.words:])
}

// setRowValues sets the values of a row. The weights must be representable in the table's format. The argument values may be
// the slice that rowStore.row returned.
func (c *rowStore) setRowValues(row int, values []float32) {
	cell := c.rowCell(row)[idFloats:]
	if c.format != quant.Float32 {
		c.format.Pack(cell[:c.words], values[:c.dim])
		copy(cell[c.words:], values[c.dim:])
	} else if &cell[0] != &values[0] {
		copy(cell, values)
	}
}

// copyWeights copies the weights of a row to dst [dim].
func (c *rowStore) copyWeights(dst []float32, row int) {
	c.format.Unpack(dst, c.rowCell(row)[idFloats:])
}

// id returns the id of a row.
func (c *rowStore) id(row int) uint64 {
	return idAt(c.address(row))
}

// address returns the address of a row's cell. row must be less than c.n.
func (c *rowStore) address(row int) unsafe.Pointer { return c.RowAddress(row) }

// idAt returns the id in a cell.
func idAt(cell unsafe.Pointer) uint64 {
	id := (*[idFloats]uint32)(cell)
	return uint64(id[0]) | uint64(id[1])<<32
}

// appendRow appends a row for id, without setting its values, and returns its number.
func (c *rowStore) appendRow(id uint64) int {
	row := c.n
	c.n++
	c.ensureRowAllocated(row)
	c.setID(row, id)
	return row
}

// setID writes id into the cell of a row.
func (c *rowStore) setID(row int, id uint64) {
	cell := c.rowCell(row)
	cell[0], cell[1] = math.Float32frombits(uint32(id)), math.Float32frombits(uint32(id>>32))
}

// firstChunkAddress returns the address of the first chunk, or nil if there is none yet. The address changes when a small table
// grows.
func (c *rowStore) firstChunkAddress() unsafe.Pointer {
	if len(c.Chunks) == 0 {
		return nil
	}
	return c.Chunks[0]
}

// ensureRowAllocated allocates the cell of row if necessary. All lower rows must already have cells.
func (c *rowStore) ensureRowAllocated(row int) {
	switch last := len(c.Chunks) - 1; {
	case row>>c.Shift > last && (last >= 0 || c.Shift == 0 || 1<<c.Shift <= firstRows):
		chunk := make([]float32, c.stride<<c.Shift)
		hugepage.Advise(chunk)
		c.Chunks = append(c.Chunks, unsafe.Pointer(&chunk[0]))
		c.small = 1 << c.Shift
	case last < 0:
		c.Chunks, c.small = []unsafe.Pointer{unsafe.Pointer(&make([]float32, c.stride*firstRows)[0])}, firstRows
	case last == 0 && row == c.small:
		// Allocate a new chunk list too, because images still read ids through the old one.
		larger := make([]float32, 2*c.small*c.stride)
		copy(larger, unsafe.Slice((*float32)(c.Chunks[0]), c.small*c.stride))
		c.Chunks, c.small = []unsafe.Pointer{unsafe.Pointer(&larger[0])}, 2*c.small
	}
}
