package trial

import (
	"math/bits"
	"unsafe"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/ps/optim"
)

// paramTable holds parameter rows by id. Each row has its weights, followed by their optimizer state.
type paramTable struct {
	rule  optim.Rule
	dim   int
	width int

	used   int              // number of rows
	slots  []paramIndexSlot // hash table with linear probing
	chunks [][]float32      // the rows, [chunkRows × width] each
	found  []*float32       // rows of the last gather
	grads  []*float32       // their gradients
}

// paramIndexSlot is an entry of a table's index. row is 1 plus the row's number, or 0 if the slot is free.
type paramIndexSlot struct {
	id  uint64
	row int
}

// chunkRows is the number of rows that a table allocates at a time.
const chunkRows = 1024

// firstProbeSlot returns the slot at which the search for an id begins.
func (t *paramTable) firstProbeSlot(id uint64) int {
	return int(id*0x9e3779b97f4a7c15>>32) & (len(t.slots) - 1)
}

// find returns the slot that holds an id, or the free slot where it belongs.
func (t *paramTable) find(id uint64) *paramIndexSlot {
	for at := t.firstProbeSlot(id); ; at = (at + 1) & (len(t.slots) - 1) {
		if s := &t.slots[at]; s.row == 0 || s.id == id {
			return s
		}
	}
}

// reserve enlarges the index for n more rows. At most half of the slots are used.
func (t *paramTable) reserve(n int) {
	if 2*(t.used+n) < len(t.slots) {
		return
	}
	old := t.slots
	t.slots = make([]paramIndexSlot, 2<<bits.Len(uint(t.used+n)))
	clear(t.slots) // a new page that is read before it is written causes two page faults
	for _, s := range old {
		if s.row != 0 {
			*t.find(s.id) = s
		}
	}
}

// findOrInsert returns the row of an id, which it inserts if necessary. The index must have a free slot.
func (t *paramTable) findOrInsert(id uint64) []float32 {
	s := t.find(id)
	fresh := s.row == 0
	if fresh {
		if t.used%chunkRows == 0 {
			t.chunks = append(t.chunks, make([]float32, chunkRows*t.width))
		}
		t.used++
		*s = paramIndexSlot{id, t.used}
	}
	row := t.chunks[(s.row-1)/chunkRows][(s.row-1)%chunkRows*t.width:][:t.width]
	if fresh {
		t.rule.Init(row[t.dim:], row[:t.dim])
	}
	return row
}

// gather writes the weights of ids to dst, and remembers their rows for apply. A new id starts with weights of 0.
func (t *paramTable) gather(dst []float32, ids []uint64) []float32 {
	t.reserve(len(ids))
	dst, t.found = engine.Sized(dst, len(ids)*t.dim), engine.Sized(t.found, len(ids))
	var next [64]unsafe.Pointer
	for from := 0; from < len(ids); from += len(next) { // prefetch a block's slots, and then its rows
		some := ids[from:min(len(ids), from+len(next))]
		for k, id := range some {
			next[k] = unsafe.Pointer(&t.slots[t.firstProbeSlot(id)])
		}
		kernel.Prefetch(next[:len(some)], 1)
		for k, id := range some {
			row := t.findOrInsert(id)
			t.found[from+k], next[k] = &row[0], unsafe.Pointer(&row[0])
		}
		kernel.Prefetch(next[:len(some)], 1)
		for k, row := range t.found[from : from+len(some)] {
			copy(dst[(from+k)*t.dim:], kernel.SliceFromPointer(row, t.dim))
		}
	}
	return dst
}

// applyGradients updates the rows of the last gather with the gradients that res has for the given table.
func (t *paramTable) applyGradients(res *engine.Result, table int) {
	rows := t.found[:0]
	t.grads = t.grads[:0]
	for u, row := range t.found {
		if !res.Omits(table, u) {
			rows, t.grads = append(rows, row), append(t.grads, &res.RowGrads[table][u*t.dim])
		}
	}
	engine.ApplyRowGradients(t.rule, rows, t.grads, t.dim, 1)
}
