package ps

import (
	"sync"
	"unsafe"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/ps/optim"
)

// narrowDim is the largest number of weights per row for which several rows are packed into one call of the optimizer.
// A wide row fills the SIMD vectors by itself, but narrow rows must be combined to fill them.
const narrowDim = 4

// narrowGroups is the largest number of state values per weight among the optimizers that update each weight
// independently.
const narrowGroups = 2

// gradientBuffer buffers the gradients of one push for the rows of a table until apply is called.
type gradientBuffer struct {
	dim, groups int
	narrow      bool
	scale       float32
	before, k   int64

	used    bool // the lists of tables, weights and gradients may hold references
	moved   bool // an insertion has moved rows since they were looked up
	n       int  // number of buffered rows
	tables  [blockRows]*table
	rows    [blockRows]int
	weights [blockRows]*float32 // start of each row: its weights, followed by its state
	grads   [blockRows]*float32
	taken   [takenWords]uint64 // bit set with one bit for each buffered row, at the position that table.bufferedGradientBit returns

	// wide holds narrow rows packed as one wide row: first the weights of all rows, then each group of their state.
	wide [blockRows * narrowDim * (1 + narrowGroups)]float32
	g    [blockRows * narrowDim]float32
}

// takenWords is the size of the bit set gradientBuffer.taken. It is large enough that the rows of a block rarely share a slot.
const takenWords = 64

// bufferedGradientBit returns the position of a row in the bit set of rows with buffered gradients (gradientBuffer.taken), as a word index
// and a bit mask.
func (t *table) bufferedGradientBit(row int) (word int, bit uint64) {
	// the fallback id differs by shard, so equal row numbers of different shards are spread over the slots
	at := uint(row) + 67*uint(^t.fallback)
	return int(at >> 6 % takenWords), 1 << (at & 63)
}

var updatesPool = sync.Pool{New: func() any { return &gradientBuffer{} }}

// newGradientBuffer returns a buffer for gradients of tab and of the same table in other shards. It returns nil if the table
// stores its weights in a packed format, because such rows are updated one by one. The caller must release the buffer.
func newGradientBuffer(tab *table, scale float32, before, k int64) *gradientBuffer {
	if tab.format != quant.Float32 {
		return nil
	}
	u := updatesPool.Get().(*gradientBuffer)
	u.dim, u.groups, u.scale, u.before, u.k = tab.dim, tab.rule.StateLen(1), scale, before, k
	// Rows can be packed only if the optimizer's state is per weight. Some optimizers have state for the row as a
	// whole, and fading counts have a time.
	u.narrow = u.dim <= narrowDim && u.groups <= narrowGroups && tab.rule.StateLen(2) == 2*u.groups && !tab.hasFadingCounts()
	u.n, u.taken, u.moved = 0, [takenWords]uint64{}, false // a push that panicked may have left rows in the buffer
	return u
}

// release returns u to the pool. It first clears all references to tables, which could otherwise keep gigabytes alive
// after a job has dropped them.
func (u *gradientBuffer) release() {
	if u.used {
		u.used = false
		clear(u.tables[:])
		clear(u.weights[:])
		clear(u.grads[:])
	}
	updatesPool.Put(u)
}

// add buffers a gradient [dim] for the row of id, given its row number. The final result is the same as that of
// table.applyRowGradient.
func (u *gradientBuffer) add(t *table, id uint64, row int, grad []float32) {
	id, row, ok := t.rowForGradient(id, row, u.before)
	if !ok {
		return
	}
	if row >= 0 && u.has(t, row) {
		u.apply()
	}
	var r []float32
	if row < 0 {
		row = u.insert(t, id)
		r = t.row(row)
	} else {
		r = t.rowForWriting(row)
	}
	if t.layout.Uses {
		t.countRowUse(r)
	}
	if t.layout.Average {
		advanceIdleWeightAverage(t.layout.AverageOf(r), t.layout.Weight(r), t.decay, u.before-int64(t.layout.At(r)))
	}
	word, bit := t.bufferedGradientBit(row)
	u.taken[word] |= bit
	u.tables[u.n], u.rows[u.n], u.weights[u.n], u.grads[u.n] = t, row, &r[0], &grad[0]
	u.n++
}

// addFastPath is a fast path of gradientBuffer.add for rows that exist, have not moved since the lookup, and are already marked
// as changed. t.canUpdateInPlace must be true. It stops at a row that may be buffered already, and returns the number of rows handled.
func (u *gradientBuffer) addFastPath(t *table, rows []int32, weights []*float32, grads []float32) int {
	n := len(rows)
	t.recordForDelta(rows)
	if n > 0 && !u.narrow {
		u.apply()
		for i := range n {
			u.grads[i] = &grads[i*u.dim]
		}
		optim.ApplyRows(t.rule, weights, u.grads[:n], u.dim, u.scale)
		return n
	}
	for i, row := range rows {
		word, bit := t.bufferedGradientBit(int(row))
		if u.taken[word]&bit != 0 {
			return i
		}
		u.taken[word] |= bit
		at := u.n % blockRows
		u.tables[at], u.rows[at], u.weights[at], u.grads[at] = t, int(row), weights[i], &grads[i*u.dim]
		u.n++
	}
	return n
}

// insert adds a row for id to t. If that moves the table's storage, it refreshes the pointers to the buffered rows.
func (u *gradientBuffer) insert(t *table, id uint64) int {
	at := t.firstChunkAddress()
	row := t.insertInitialRow(id, tidemill.Mix(id), u.before)
	if t.firstChunkAddress() != at {
		u.moved = true
		for i, other := range u.tables[:u.n] {
			u.weights[i] = &other.row(u.rows[i])[0]
		}
	}
	return row
}

// has reports whether a gradient for a row of t is buffered.
func (u *gradientBuffer) has(t *table, row int) bool {
	if word, bit := t.bufferedGradientBit(row); u.taken[word]&bit == 0 {
		return false
	}
	for i, other := range u.rows[:u.n] {
		if other == row && u.tables[i] == t {
			return true
		}
	}
	return false
}

// apply applies the buffered gradients and empties the buffer.
func (u *gradientBuffer) apply() {
	if u.n == 0 {
		return
	}
	rule := u.tables[0].rule
	if u.narrow {
		for k := range u.dim {
			for i, g := range u.grads[:u.n] {
				u.g[i*u.dim+k] = *floatAt(g, k)
			}
		}
		u.applyToNarrowRows(rule, u.weights[:u.n], u.g[:u.n*u.dim])
	} else {
		optim.ApplyRows(rule, u.weights[:u.n], u.grads[:u.n], u.dim, u.scale)
	}
	if u.tables[0].layout.Average {
		for i, t := range u.tables[:u.n] {
			t.advanceWeightAverage(kernel.SliceFromPointer(u.weights[i], t.width), u.before, u.k)
		}
	}
	u.n, u.taken = 0, [takenWords]uint64{}
}

// applyToNarrowRows applies the gradients grads [len(rows) × dim] to narrow rows. It copies them into one wide row, which has
// the weights of all rows and then each group of their optimizer state, and copies the results back.
func (u *gradientBuffer) applyToNarrowRows(rule optim.Rule, rows []*float32, grads []float32) {
	n, dim := len(grads), u.dim
	wide := u.wide[:n*(1+u.groups)]
	if dim == 1 && u.groups == 2 { // the usual rows of a linear model are visited twice instead of six times
		weights, first, second := wide[:n], wide[n:][:n], wide[2*n:][:n]
		for i, w := range rows[:n] {
			weights[i], first[i], second[i] = *w, *floatAt(w, 1), *floatAt(w, 2)
		}
		rule.Apply(weights, wide[n:], grads, u.scale)
		for i, w := range rows[:n] {
			*w, *floatAt(w, 1), *floatAt(w, 2) = weights[i], first[i], second[i]
		}
		return
	}
	for at := range dim * (1 + u.groups) {
		to := wide[at/dim*n+at%dim:]
		for i, w := range rows {
			to[i*dim] = *floatAt(w, at)
		}
	}
	rule.Apply(wide[:n], wide[n:], grads, u.scale)
	for at := range dim * (1 + u.groups) {
		from := wide[at/dim*n+at%dim:]
		for i, w := range rows {
			*floatAt(w, at) = from[i*dim]
		}
	}
}

// floatAt returns a pointer to value i of the row that starts at first.
func floatAt(first *float32, i int) *float32 {
	return (*float32)(unsafe.Add(unsafe.Pointer(first), 4*i))
}
