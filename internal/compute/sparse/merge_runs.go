package sparse

import (
	"cmp"
	"math"
	"runtime"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/system/mapped"
)

// Merge merges several runs (sorted lists of embedding rows) into one. If several runs contain an id, the last run wins. If the runs differ
// in their number format, the result holds float32 values. If all runs but one are empty, the result shares that run's memory.
func Merge(dim int, runs []Run, pause Pause) (Run, error) {
	runs = withoutEmptyRuns(runs)
	if len(runs) == 1 {
		return runs[0], nil
	}
	format, rows := mergedShape(runs)
	out, err := NewRun(dim, format, rows)
	if err != nil {
		return Run{}, err
	}
	err = mapped.Guard(func() error {
		out.rows.fillByMerging(runs, pause)
		return nil
	})
	return out, err
}

// MergeInHeap is like Merge, but the result is always on the Go heap, never in a mapped file.
func MergeInHeap(dim int, runs []Run) (Rows, error) {
	runs = withoutEmptyRuns(runs)
	if len(runs) == 1 && runs[0].file == nil {
		return runs[0].rows, nil
	}
	format, rows := mergedShape(runs)
	out := Rows{Dim: dim, Format: format}
	words, err := mapped.AllocateInHeap(out.wordsFor(rows))
	if err != nil {
		return Rows{}, err
	}
	out.divide(words, rows)
	err = mapped.Guard(func() error {
		out.fillByMerging(runs, nil)
		return nil
	})
	return out, err
}

func withoutEmptyRuns(runs []Run) []Run {
	return slices.DeleteFunc(slices.Clone(runs), func(r Run) bool { return r.Entries() == 0 })
}

// mergedShape returns the number format that the result of merging runs will have, and an upper bound on its number of rows.
func mergedShape(runs []Run) (format quant.Format, rows int) {
	for _, r := range runs {
		if rows == 0 && r.Len() > 0 {
			format = r.rows.Format
		} else if r.Len() > 0 && r.rows.Format != format {
			format = quant.Float32
		}
		rows += r.Len()
	}
	return format, rows
}

// fillByMerging merges the sorted runs into r, replacing its contents. r must have space for all their rows.
func (r *Rows) fillByMerging(runs []Run, pause Pause) {
	defer runtime.KeepAlive(runs)
	var waiting []sortedRunCursor
	for i := range runs {
		in := &runs[i].rows
		if len(in.IDs) > 0 {
			waiting = append(waiting, sortedRunCursor{currentID: in.IDs[0], runIndex: i, ids: in.IDs, rows: in})
		}
		if len(in.Gone) > 0 {
			waiting = append(waiting, sortedRunCursor{currentID: in.Gone[0], runIndex: i, ids: in.Gone})
		}
	}
	slices.SortFunc(waiting, func(a, b sortedRunCursor) int { return cmp.Compare(a.currentID, b.currentID) })
	r.IDs, r.Values = r.IDs[:0], r.Values[:0]
	if len(waiting) >= manyRuns {
		r.fillBySorting(waiting, pause)
		return
	}

	// A run's cursor enters the priority queue only when the merge reaches its first id. This keeps the queue small if the
	// runs cover consecutive ranges of ids.
	var heap cursorHeap
	last, started, rested := uint64(0), false, 0
	for len(heap)+len(waiting) > 0 {
		for len(waiting) > 0 && (len(heap) == 0 || waiting[0].currentID <= heap[0].currentID) {
			heap, waiting = heap.push(&waiting[0]), waiting[1:]
		}
		c := heap[0]
		end := c.position + 1
		if !started || c.currentID != last { // skip an id that a later run has already supplied
			next := heap.secondSmallestID()
			if len(waiting) > 0 {
				next = min(next, waiting[0].currentID)
			}
			for end < len(c.ids) && c.ids[end] < next && end-c.position < restRows {
				end++
			}
			r.appendFromCursor(c, end)
			last, started = c.ids[end-1], true
		}
		heap = heap.advance(end)
		if len(r.IDs)-rested >= restRows {
			rested = len(r.IDs)
			pause.Rest()
		}
	}
}

// appendFromCursor appends to r the rows, or the deleted ids, from the cursor's position up to the index end.
func (r *Rows) appendFromCursor(c *sortedRunCursor, end int) {
	if c.rows == nil {
		r.Gone = append(r.Gone, c.ids[c.position:end]...)
		return
	}
	r.IDs = append(r.IDs, c.ids[c.position:end]...)
	words := r.Words()
	if c.rows.Format == r.Format {
		r.Values = append(r.Values, c.rows.Values[c.position*words:end*words]...)
		return
	}
	for i := c.position; i < end; i++ {
		n := len(r.Values)
		r.Values = r.Values[:n+r.Dim]
		c.rows.Format.Unpack(r.Values[n:], c.rows.packedRow(i))
	}
}

// sortedRunCursor is a position in one of the two ascending id lists of a run: the ids of its rows, or its deleted ids.
type sortedRunCursor struct {
	currentID uint64 // a copy of ids[position]
	runIndex  int    // index of the run among those being merged
	position  int    // index into ids
	ids       []uint64
	rows      *Rows // the rows to which ids belong; nil if ids lists deleted rows
}

// cursorHeap is a min-heap of cursors, ordered by their current id. For equal ids, the cursor of the later run comes first.
type cursorHeap []*sortedRunCursor

func (h cursorHeap) less(i, j int) bool {
	return h[i].currentID < h[j].currentID || h[i].currentID == h[j].currentID && h[i].runIndex > h[j].runIndex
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
		id = min(id, c.currentID)
	}
	return id
}

// advance moves the first cursor to position to, and removes it from the heap if it is exhausted.
func (h cursorHeap) advance(to int) cursorHeap {
	if c := h[0]; to < len(c.ids) {
		c.position, c.currentID = to, c.ids[to]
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
