package sparse

import (
	"cmp"
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/system/hugepage"
)

// Rows are the contents of one layer.
type Rows struct {
	Dim    int
	Format quant.Format // format in which Values are packed
	IDs    []uint64     // row ids in ascending order
	Values []float32    // packed rows, Words() words per id
	Gone   []uint64     // the deleted ids, ascending; none of them is in IDs
}

// Words returns the number of 32-bit words of one packed row.
func (r *Rows) Words() int { return r.Format.Words(r.Dim) }

// Bytes returns the size of the ids and values.
func (r *Rows) Bytes() int64 { return 8*int64(len(r.IDs)+len(r.Gone)) + 4*int64(len(r.Values)) }

// packedRow returns the words of row i.
func (r *Rows) packedRow(i int) []float32 { return r.Values[i*r.Words():][:r.Words()] }

// Unpacked returns r with its values as float32. It shares the memory of r where it can.
func (r Rows) Unpacked() Rows {
	if r.Format == quant.Float32 {
		return r
	}
	values := make([]float32, len(r.IDs)*r.Dim)
	for i := range r.IDs {
		r.Format.Unpack(values[i*r.Dim:][:r.Dim], r.packedRow(i))
	}
	r.Format, r.Values = quant.Float32, values
	return r
}

// Packed converts the unpacked rows r to format f. It returns r itself if f saves no memory, or would change a bit of
// any weight.
func (r Rows) Packed(f quant.Format) Rows {
	words := f.Words(r.Dim)
	if words >= r.Dim {
		return r
	}
	values, back := make([]float32, len(r.IDs)*words), make([]float32, r.Dim)
	for i := range r.IDs {
		row := values[i*words:][:words]
		f.Pack(row, r.packedRow(i))
		f.Unpack(back, row)
		if !sameBits(back, r.packedRow(i)) {
			return r
		}
	}
	r.Format, r.Values = f, values
	return r
}

// Differing returns r without the rows that are identical in t, and without the deletions of ids that t lacks. It
// shares the memory of r if all rows differ.
func (r Rows) Differing(t *Table) Rows {
	out := Rows{Dim: r.Dim, Format: r.Format}
	old, own := make([]float32, Batch*r.Dim), make([]float32, r.Dim)
	var keep []uint32
	for first := 0; first < len(r.IDs); first += Batch {
		ids := r.IDs[first:min(first+Batch, len(r.IDs))]
		missing := t.Lookup(old, ids)
		for i := range ids {
			r.Format.Unpack(own, r.packedRow(first+i))
			if missing>>i&1 != 0 || !sameBits(own, old[i*r.Dim:][:r.Dim]) {
				keep = append(keep, uint32(first+i))
			}
		}
	}
	out.IDs, out.Values = r.IDs, r.Values
	if len(keep) < len(r.IDs) {
		out.IDs, out.Values = make([]uint64, 0, len(keep)), make([]float32, 0, len(keep)*r.Words())
		for _, i := range keep {
			out.IDs, out.Values = append(out.IDs, r.IDs[i]), append(out.Values, r.packedRow(int(i))...)
		}
	}
	for _, id := range r.Gone {
		if t.Has(id) {
			out.Gone = append(out.Gone, id)
		}
	}
	return out
}

func sameBits(a, b []float32) bool {
	return slices.EqualFunc(a, b, func(x, y float32) bool { return math.Float32bits(x) == math.Float32bits(y) })
}

// Memory allocates large arrays, and can throttle the loops that process them.
type Memory interface {
	// Words returns n words with unspecified contents.
	Words(n int) []uint64
	// Rest is called after about a tenth of a millisecond of work, and may sleep.
	Rest()
}

// HeapAllocator implements Memory on Go's heap. Its Rest method calls the function Pause, unless that is nil.
type HeapAllocator struct{ Pause func() }

// hugeWords is the minimum array size, in words, for which huge pages are requested.
const hugeWords = 1 << 20

// Words implements Memory.
func (HeapAllocator) Words(n int) []uint64 {
	words := make([]uint64, n)
	if n >= hugeWords {
		hugepage.Advise(words)
	}
	return words
}

// Rest implements Memory.
func (h HeapAllocator) Rest() {
	if h.Pause != nil {
		h.Pause()
	}
}

// restRows is the number of rows between two calls of Memory.Rest.
const restRows = 1 << 14

// NewRows allocates n rows with unspecified contents.
func NewRows(dim int, f quant.Format, n int, mem Memory) Rows {
	r := Rows{Dim: dim, Format: f}
	if n > 0 {
		r.IDs, r.Values = mem.Words(n), asUint32s[float32](mem.Words((n*r.Words() + 1) / 2))[:n*r.Words()]
	}
	return r
}

// MergeSortedRuns merges sorted runs into one. If several runs contain an id, the last run wins. If their formats differ, the
// result is unpacked. It may share the memory of a single run.
func MergeSortedRuns(dim int, runs []Rows, mem Memory) Rows {
	runs = slices.DeleteFunc(slices.Clone(runs), func(r Rows) bool { return len(r.IDs)+len(r.Gone) == 0 })
	if len(runs) == 1 {
		return runs[0]
	}
	var waiting []sortedRunCursor
	rows, format := 0, quant.Float32
	for i := range runs {
		r := &runs[i]
		if len(r.IDs) > 0 {
			if rows == 0 {
				format = r.Format
			} else if r.Format != format {
				format = quant.Float32
			}
			rows += len(r.IDs)
			waiting = append(waiting, sortedRunCursor{id: r.IDs[0], run: i, ids: r.IDs, rows: r})
		}
		if len(r.Gone) > 0 {
			waiting = append(waiting, sortedRunCursor{id: r.Gone[0], run: i, ids: r.Gone})
		}
	}
	slices.SortFunc(waiting, func(a, b sortedRunCursor) int { return cmp.Compare(a.id, b.id) })
	out := NewRows(dim, format, rows, mem)
	out.IDs, out.Values = out.IDs[:0], out.Values[:0]

	// A run enters the heap when the merge reaches its first id, so runs that follow each other do not make the heap deeper.
	var heap cursorHeap
	last, started, rested := uint64(0), false, 0
	for len(heap)+len(waiting) > 0 {
		for len(waiting) > 0 && (len(heap) == 0 || waiting[0].id <= heap[0].id) {
			heap, waiting = heap.push(&waiting[0]), waiting[1:]
		}
		c := heap[0]
		end := c.at + 1
		if !started || c.id != last { // skip an id that a later run has already supplied
			next := heap.secondSmallestID()
			if len(waiting) > 0 {
				next = min(next, waiting[0].id)
			}
			for end < len(c.ids) && c.ids[end] < next && end-c.at < restRows {
				end++
			}
			out.appendFromCursor(c, end)
			last, started = c.ids[end-1], true
		}
		heap = heap.advance(end)
		if len(out.IDs)-rested >= restRows {
			rested = len(out.IDs)
			mem.Rest()
		}
	}
	return out
}

// appendFromCursor appends to r the rows, or the deleted ids, from the cursor's position up to the index end.
func (r *Rows) appendFromCursor(c *sortedRunCursor, end int) {
	if c.rows == nil {
		r.Gone = append(r.Gone, c.ids[c.at:end]...)
		return
	}
	r.IDs = append(r.IDs, c.ids[c.at:end]...)
	words := r.Words()
	if c.rows.Format == r.Format {
		r.Values = append(r.Values, c.rows.Values[c.at*words:end*words]...)
		return
	}
	for i := c.at; i < end; i++ {
		n := len(r.Values)
		r.Values = r.Values[:n+r.Dim]
		c.rows.Format.Unpack(r.Values[n:], c.rows.packedRow(i))
	}
}

// sortedRunCursor is a position in the rows of a run or, if rows is nil, in its deleted ids.
type sortedRunCursor struct {
	id      uint64 // the id at the cursor's position, ids[at]
	run, at int
	ids     []uint64
	rows    *Rows
}

// cursorHeap is a heap, ordered by id and then by descending run.
type cursorHeap []*sortedRunCursor

func (h cursorHeap) less(i, j int) bool {
	return h[i].id < h[j].id || h[i].id == h[j].id && h[i].run > h[j].run
}

func (h cursorHeap) push(c *sortedRunCursor) cursorHeap {
	h = append(h, c)
	for i := len(h) - 1; i > 0 && h.less(i, (i-1)/2); i = (i - 1) / 2 {
		h[i], h[(i-1)/2] = h[(i-1)/2], h[i]
	}
	return h
}

// secondSmallestID returns the smallest id among all cursors except the first.
func (h cursorHeap) secondSmallestID() uint64 {
	id := uint64(math.MaxUint64)
	for _, c := range h[1:min(3, len(h))] {
		id = min(id, c.id)
	}
	return id
}

// advance moves the first cursor to position to, and removes it from the heap if it is exhausted.
func (h cursorHeap) advance(to int) cursorHeap {
	if c := h[0]; to < len(c.ids) {
		c.at, c.id = to, c.ids[to]
	} else {
		h[0], h = h[len(h)-1], h[:len(h)-1]
	}
	for i := 0; ; {
		child := 2*i + 1
		if child+1 < len(h) && h.less(child+1, child) {
			child++
		}
		if child >= len(h) || !h.less(child, i) {
			return h
		}
		h[i], h[child], i = h[child], h[i], child
	}
}
