package ps

import (
	"sync"
	"unsafe"

	"github.com/tidemill/tidemill/internal/kernel"
	"github.com/tidemill/tidemill/internal/quant"
	"github.com/tidemill/tidemill/ps/optim"
)

// narrowDim is how many weights a row has at most for several rows to be updated by one call of the
// optimizer: its vectors, which a wide row fills by itself, are filled by the rows of a block.
const narrowDim = 4

// narrowGroups is how many groups of state the optimizers have that update values one by one.
const narrowGroups = 2

// updates are gradients of one push for rows of a table, gathered until apply.
type updates struct {
	dim, groups int
	narrow      bool
	scale       float32
	before, k   int64

	moved   bool // an insertion has moved rows since they were looked up
	n       int  // rows gathered
	tables  [blockRows]*table
	rows    [blockRows]int
	weights [blockRows]*float32 // of each row, which its state follows
	grads   [blockRows]*float32
	taken   [takenWords]uint64 // a bit for each row gathered, by slot

	// Narrow rows as one wide one: the weights of all, then each group of their state.
	wide [blockRows * narrowDim * (1 + narrowGroups)]float32
	g    [blockRows * narrowDim]float32
}

// takenWords is how large the set of slots is: so many that few of a block's rows share one by chance.
const takenWords = 64

// slot returns the slot of a row, a word and a bit.
func (t *table) slot(row int) (word int, bit uint64) {
	at := uint(row) + 67*uint(^t.fallback) // which counts the shards
	return int(at >> 6 % takenWords), 1 << (at & 63)
}

var updatesPool = sync.Pool{New: func() any { return &updates{} }}

// newUpdates returns where to gather gradients for tab and its like in other shards, or nil when rows
// are updated one by one because they are packed. Whoever gets it releases it.
func newUpdates(tab *table, scale float32, before, k int64) *updates {
	if tab.format != quant.Float32 {
		return nil
	}
	u := updatesPool.Get().(*updates)
	u.dim, u.groups, u.scale, u.before, u.k = tab.dim, tab.rule.StateLen(1), scale, before, k
	// Other optimizers have state that belongs to the row as a whole.
	u.narrow = u.dim <= narrowDim && u.groups <= narrowGroups && tab.rule.StateLen(2) == 2*u.groups
	u.n, u.taken, u.moved = 0, [takenWords]uint64{}, false // a push that panicked leaves some
	return u
}

// release gives u back, without a hold on any table: that may be one of gigabytes that its job has dropped.
func (u *updates) release() {
	clear(u.tables[:])
	clear(u.weights[:])
	clear(u.grads[:])
	updatesPool.Put(u)
}

// add notes a gradient [dim] for the row of id, whose number is row, as table.update would apply it.
func (u *updates) add(t *table, id uint64, row int, grad []float32) {
	id, row, ok := t.admit(id, row, u.before)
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
		r = t.writable(row)
	}
	if t.layout.Uses {
		t.used(r)
	}
	if t.layout.Average {
		catchUp(t.layout.AverageOf(r), t.layout.Weight(r), t.decay, u.before-int64(t.layout.At(r)))
	}
	word, bit := t.slot(row)
	u.taken[word] |= bit
	u.tables[u.n], u.rows[u.n], u.weights[u.n], u.grads[u.n] = t, row, &r[0], &grad[0]
	u.n++
}

// addPlain is add for the first of ids that need nothing but the optimizer: t is plain, their rows are there, with weights
// where they were looked up, and known to have changed. It returns how many those are.
func (u *updates) addPlain(t *table, ids []uint64, rows []int32, weights []*float32, grads []float32) int {
	n := kernel.ProbeMarked(weights, ids, rows, t.since.rows.words)
	if t.news != nil {
		for _, row := range rows[:n] {
			t.news.rows.add(int(row))
		}
	}
	if n > 0 && !u.narrow {
		u.apply()
		for i := range n {
			u.grads[i] = &grads[i*u.dim]
		}
		optim.ApplyRows(t.rule, weights[:n], u.grads[:n], u.dim, u.scale)
		return n
	}
	for i, row := range rows[:n] {
		word, bit := t.slot(int(row))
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

// insert adds the row of id to t. The rows gathered are found again if that moved them.
func (u *updates) insert(t *table, id uint64) int {
	at := t.first()
	row := t.add(id, t.initial(id, u.before))
	if t.first() != at {
		u.moved = true
		for i, other := range u.tables[:u.n] {
			u.weights[i] = &other.row(u.rows[i])[0]
		}
	}
	return row
}

// has reports whether a row of t is gathered.
func (u *updates) has(t *table, row int) bool {
	if word, bit := t.slot(row); u.taken[word]&bit == 0 {
		return false
	}
	for i, other := range u.rows[:u.n] {
		if other == row && u.tables[i] == t {
			return true
		}
	}
	return false
}

// apply updates the rows gathered, and forgets them.
func (u *updates) apply() {
	if u.n == 0 {
		return
	}
	if rule := u.tables[0].rule; u.narrow {
		n := u.n * u.dim
		wide := u.wide[:n*(1+u.groups)]
		u.gather(wide, n)
		rule.Apply(wide[:n], wide[n:], u.g[:n], u.scale)
		u.scatter(wide, n)
	} else {
		optim.ApplyRows(rule, u.weights[:u.n], u.grads[:u.n], u.dim, u.scale)
	}
	if u.tables[0].layout.Average {
		for i, t := range u.tables[:u.n] {
			t.pass(kernel.From(u.weights[i], t.width), u.before, u.k)
		}
	}
	u.n, u.taken = 0, [takenWords]uint64{}
}

// gather copies the rows to wide, n values for each part of a row, and their gradients to g; scatter copies the rows back.
func (u *updates) gather(wide []float32, n int) {
	for k := range u.dim {
		for i, g := range u.grads[:u.n] {
			u.g[i*u.dim+k] = *floatAt(g, k)
		}
		for part := range 1 + u.groups {
			to, at, dim := wide[part*n+k:], part*u.dim+k, u.dim
			for i, w := range u.weights[:u.n] {
				to[i*dim] = *floatAt(w, at)
			}
		}
	}
}

func (u *updates) scatter(wide []float32, n int) {
	for k := range u.dim {
		for part := range 1 + u.groups {
			from, at, dim := wide[part*n+k:], part*u.dim+k, u.dim
			for i, w := range u.weights[:u.n] {
				*floatAt(w, at) = from[i*dim]
			}
		}
	}
}

// floatAt returns value i of the row that begins with first.
func floatAt(first *float32, i int) *float32 {
	return (*float32)(unsafe.Add(unsafe.Pointer(first), 4*i))
}
