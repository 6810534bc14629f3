package ps

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/kernel"
	"github.com/tidemill/tidemill/internal/quant"
)

// blockRows is how many rows are looked up together. Each look-up waits for memory twice, for a
// line of the index and for the row; together they wait twice in all.
const blockRows = 64

// found are the rows of up to blockRows ids of one table, of whatever shards.
type found struct {
	runs   [blockRows]run
	n      int // runs
	hashes [blockRows]uint64
	// rows are numbers that the rows may have: whoever uses one compares the id. -1: there is none,
	// or none was known before.
	rows [blockRows]int32
	// weights are where those of the rows were when they were looked up, or nil; an insertion may move them.
	weights [blockRows]*float32
}

// run are ids that follow one another and are of one shard, whose table is tab.
type run struct {
	shard     *shard
	tab       *table
	from, end int
}

// route finds the runs of ids, at least one and at most blockRows, in table t, and counts them as pulled or pushed. It
// is false when the shard of one of them is not here.
func (j *job) route(f *found, t int, ids []uint64, push bool) bool {
	v, last := uint64(len(j.shards)), ^uint64(0)
	f.n = 0
	for i, id := range ids {
		hash := tidemill.Mix(id)
		f.hashes[i%blockRows] = hash
		at := (hash >> 32) * v >> 32 // as tidemill.ShardOf
		if at == last {
			continue
		}
		s := j.shards[at]
		if s == nil {
			return false
		}
		if f.n > 0 {
			f.runs[f.n-1].end = i
		}
		f.runs[f.n] = run{shard: s, tab: s.tables[t], from: i}
		f.n++
		last = at
	}
	f.runs[f.n-1].end = len(ids)
	for _, r := range f.runs[:f.n] {
		if n := int64(r.end - r.from); push {
			r.shard.pushed += n
		} else {
			r.shard.pulled.Add(n)
		}
	}
	return true
}

// look finds the rows of ids, which were routed, and asks for their cells: the first size bytes of each.
func (f *found) look(ids []uint64, size int) {
	var lines [blockRows]*kernel.Line
	for _, r := range f.runs[:f.n] {
		kernel.ProbeLines(lines[r.from:r.end], r.tab.index.dir, f.hashes[r.from:r.end])
	}
	kernel.ProbeRows(f.rows[:len(ids)], lines[:len(ids)], f.hashes[:len(ids)])
	for _, r := range f.runs[:f.n] {
		for i := r.from; i < r.end; i++ {
			if f.rows[i] < 0 && (*line)(lines[i]).passed() > 0 {
				f.rows[i] = int32(r.tab.index.find(&r.tab.cells, ids[i], f.hashes[i]))
			}
		}
		kernel.ProbeCells(f.weights[r.from:r.end], &r.tab.Cells, f.rows[r.from:r.end], size)
	}
}

// lookKnown is look for ids that had the row numbers known, or -1, a moment ago. Those without one are not looked
// up; only the lines where they would be found are asked for.
func (f *found) lookKnown(known []int32, size int) {
	var lines [1]*kernel.Line
	for _, r := range f.runs[:f.n] {
		for i := r.from; i < r.end; i++ {
			if f.rows[i] = known[i]; uint(known[i]) >= uint(r.tab.n) {
				f.rows[i] = -1
				kernel.ProbeLines(lines[:], r.tab.index.dir, f.hashes[i:i+1])
			}
		}
		kernel.ProbeCells(f.weights[r.from:r.end], &r.tab.Cells, f.rows[r.from:r.end], size)
	}
}

// row returns the number of the row of ids[i], which is of table t, or -1.
func (f *found) row(t *table, i int, id uint64) int {
	row := int(f.rows[i])
	if row >= 0 && (t.id(row) != id || t.dead.len() > 0 && t.dead.has(row)) {
		return t.index.find(&t.cells, id, f.hashes[i])
	}
	return row
}

// readRows copies the weights of ids in table t to dst [len(ids) × dim], and their row numbers, or
// -1, to rows, unless that is nil. It is false when the shard of one of them is not here. mu is held.
func (j *job) readRows(t int, dst []float32, ids []uint64, rows []int32) bool {
	var f found
	dim := j.model.Layout.Tables[t].Dim
	for len(ids) > 0 {
		some := ids[:min(len(ids), blockRows)]
		if !j.route(&f, t, some, false) {
			return false
		}
		f.look(some, 4*(idFloats+f.runs[0].tab.words))
		for _, r := range f.runs[:f.n] {
			plain := r.tab.format == quant.Float32 && r.tab.dead.len() == 0
			for i := r.from; i < r.end; i++ {
				if plain {
					// Most rows of most tables: what the general way below would copy.
					if i += kernel.ProbeWeights(dst[i*dim:r.end*dim], dim, f.weights[i:r.end], some[i:r.end]); i == r.end {
						break
					}
				}
				row := f.row(r.tab, i, some[i])
				r.tab.read(dst[i*dim:(i+1)*dim], some[i], row)
				f.rows[i] = int32(row)
			}
		}
		ids, dst = ids[len(some):], dst[len(some)*dim:]
		if rows != nil {
			copy(rows, f.rows[:len(some)])
			rows = rows[len(some):]
		}
	}
	return true
}

// updateRows applies gradients grads [len(ids) × dim] to the rows of ids in table t, whose shards
// are all here, in the order of ids. rows, if any, are the numbers that readRows found for them, as
// long ago as may be. mu is held.
func (j *job) updateRows(t int, ids []uint64, grads []float32, rows []int32, scale float32, before, k int64) {
	if len(ids) == 0 {
		return
	}
	u := newUpdates(j.shards[tidemill.ShardOf(ids[0], len(j.shards))].tables[t], scale, before, k)
	if u != nil {
		defer u.release() // outside the loop, where a defer would allocate
	}
	var f found
	dim := j.model.Layout.Tables[t].Dim
	for len(ids) > 0 {
		some := ids[:min(len(ids), blockRows)]
		j.route(&f, t, some, true)
		size := 4 * f.runs[0].tab.stride
		if rows != nil {
			f.lookKnown(rows, size)
			rows = rows[len(some):]
		} else {
			f.look(some, size)
		}
		for _, r := range f.runs[:f.n] {
			plain := u != nil && r.tab.plain() // most of its rows need nothing but the optimizer
			for i := r.from; i < r.end; i++ {
				if plain && !u.moved {
					if i += u.addPlain(r.tab, some[i:r.end], f.rows[i:r.end], f.weights[i:r.end], grads[i*dim:]); i == r.end {
						break
					}
				}
				id, grad := some[i], grads[i*dim:(i+1)*dim]
				row := f.row(r.tab, i, id)
				if row < 0 { // an id may come twice, and have a row by now
					row = r.tab.index.find(&r.tab.cells, id, f.hashes[i])
				}
				if u != nil {
					u.add(r.tab, id, row, grad)
				} else {
					r.tab.update(id, row, grad, scale, before, k)
				}
			}
		}
		if u != nil {
			u.apply()
			u.moved = false
		}
		ids, grads = ids[len(some):], grads[len(some)*dim:]
	}
}
