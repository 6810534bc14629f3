package ps

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/compute/quant"
)

// # Batched lookups
//
// Ids are looked up in blocks of 64, in steps that each prefetch for the next. A block thus waits for memory twice instead of 128 times,
// and is updated (update_row_blocks.go) in one call of the optimizer.
//
// The server remembers the row numbers of each partition's last pull, and the matching push skips the lookup. The numbers are checked
// against the id in the cell, so rewinds and expiry are safe.
//
// Rejected:
//   - Sending row numbers to the worker and back. The saving is the same, and the server would have to validate them.
//   - Prefetching the next block during the current one. It gained nothing in the pull or in the push.
//   - One search for each id when the worker and the server share a process. It saves less than a tenth of a logistic job's time.

// blockRows is the number of rows that are looked up together. A single lookup has two cache misses, one for the index
// line and one for the row. In a block of lookups these misses overlap. A kernel.IndexSet holds a block.
const blockRows = 64

// rowLookupResult is the result of looking up at most blockRows ids of one table, in any shards.
type rowLookupResult struct {
	runs   [blockRows]shardIDRange
	n      int // number of elements of rowLookupResult.runs that are in use
	hashes [blockRows]uint64
	// rows holds a candidate row number for each id. The user must verify it by comparing the id. -1 means that the id
	// has no row, or that no hint was available.
	rows [blockRows]int32
	// weights points to each row's weights at the time of the lookup, or is nil. An insertion may move the rows.
	weights [blockRows]*float32
}

// shardIDRange is a range of consecutive ids that belong to the same shard. tab is that shard's table.
type shardIDRange struct {
	shard     *shard
	tab       *table
	from, end int
}

// splitByShard splits 1 to blockRows ids of table t into runs by shard, and counts them as pulled or pushed. It returns false
// if this server does not own one of their shards.
func (j *job) splitByShard(f *rowLookupResult, t int, ids []uint64, push bool) bool {
	v, last := uint64(len(j.shards)), ^uint64(0)
	f.n = 0
	for i, id := range ids {
		hash := tidemill.Mix(id)
		f.hashes[i%blockRows] = hash
		at := (hash >> 32) * v >> 32 // same formula as tidemill.ShardOf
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
		f.runs[f.n] = shardIDRange{shard: s, tab: s.tables[t], from: i}
		f.n++
		last = at
	}
	f.runs[f.n-1].end = len(ids)
	for _, r := range f.runs[:f.n] {
		n := int64(r.end - r.from)
		if push {
			r.shard.pushed += n
		} else {
			r.shard.pulled.Add(n)
		}
	}
	return true
}

// missingBit returns 1 for the row number -1, and 0 for the number of a row. The CPU cannot predict which ids have a row, so
// the loops over a block compute with this bit instead of branching on it.
func missingBit(row int32) uint32 { return uint32(row) >> 31 }

// prefetchCandidates finds the candidate rows of ids, and prefetches the given number of bytes from the start of each. job.splitByShard
// must have been called for ids.
func (f *rowLookupResult) prefetchCandidates(ids []uint64, size int) {
	var lines [blockRows]*kernel.Line
	for _, r := range f.runs[:f.n] {
		kernel.ProbeLines(lines[r.from:r.end], r.tab.index.dir, f.hashes[r.from:r.end])
	}
	kernel.ProbeRows(f.rows[:len(ids)], lines[:len(ids)], f.hashes[:len(ids)])
	for _, r := range f.runs[:f.n] {
		for i := r.from; i < r.end; i++ {
			if missingBit(f.rows[i])*(*indexBucket)(lines[i]).overflowCount() > 0 { // the row may be in a later bucket
				f.rows[i] = int32(r.tab.index.find(&r.tab.rowStore, ids[i], f.hashes[i]))
			}
		}
		kernel.ProbeCells(f.weights[r.from:r.end], &r.tab.Cells, f.rows[r.from:r.end], size)
	}
}

// prefetchKnownRows prefetches rows whose numbers are known from a recent lookup, without searching the index. For an id
// without a row number (-1), it only prefetches the index bucket.
func (f *rowLookupResult) prefetchKnownRows(known []int32, size int) {
	var lines [blockRows]*kernel.Line
	var missing [blockRows]uint64 // hashes of the ids without a row number
	for _, r := range f.runs[:f.n] {
		n := uint32(0)
		for i := r.from; i < r.end; i++ {
			row := known[i]
			if int(row) >= r.tab.n {
				row = -1
			}
			f.rows[i], missing[n] = row, f.hashes[i]
			n += missingBit(row)
		}
		kernel.ProbeLines(lines[:n], r.tab.index.dir, missing[:n])
		kernel.ProbeCells(f.weights[r.from:r.end], &r.tab.Cells, f.rows[r.from:r.end], size)
	}
}

// row returns the verified row number of id, the i-th id of the lookup, in table t. It returns -1 if id has no row.
func (f *rowLookupResult) row(t *table, i int, id uint64) int {
	row := int(f.rows[i])
	if row >= 0 && (t.id(row) != id || t.dead.len() > 0 && t.dead.has(row)) {
		return t.index.find(&t.rowStore, id, f.hashes[i])
	}
	return row
}

// rowToUpdate is like row, but also finds a row that was inserted since the lookup.
func (f *rowLookupResult) rowToUpdate(t *table, i int, id uint64) int {
	if f.rows[i] < 0 {
		return t.index.find(&t.rowStore, id, f.hashes[i])
	}
	return f.row(t, i, id)
}

// unprepared returns the ids of run r whose rows must be searched, inserted or marked as changed before an update. The indexes
// are relative to r.from. The rows of the other ids need only the optimizer, and an entry in table.sinceDelta.
func (f *rowLookupResult) unprepared(r shardIDRange, ids []uint64) kernel.IndexSet {
	t, rows := r.tab, f.rows[r.from:r.end]
	if len(t.watchers)+len(t.images) > 0 {
		return kernel.AllIndexes(len(rows))
	}
	set := kernel.ProbeMarked(f.weights[r.from:r.end], ids[r.from:r.end], rows, t.since.rows.words)
	if t.dead.len() > 0 { // the cell of a removed row keeps its id
		for found := kernel.AllIndexes(len(rows)) &^ set; found != 0; found = found.Rest() {
			if i := found.First(); t.dead.has(int(rows[i])) {
				set |= 1 << i
			}
		}
	}
	return set
}

// readRows copies the weights of ids in table t to dst [len(ids) × dim]. If rows is not nil, it receives their row
// numbers, with -1 for unknown ids. readRows returns false if this server does not own one of their shards. The caller
// holds mu.
func (j *job) readRows(t int, dst []float32, ids []uint64, rows []int32) bool {
	var f rowLookupResult
	dim := j.model.Layout.Tables[t].Dim
	for len(ids) > 0 {
		some := ids[:min(len(ids), blockRows)]
		if !j.splitByShard(&f, t, some, false) {
			return false
		}
		f.prefetchCandidates(some, 4*(idFloats+f.runs[0].tab.words))
		for _, r := range f.runs[:f.n] {
			rest := kernel.AllIndexes(r.end - r.from)
			if r.tab.format == quant.Float32 {
				// Fast path for most rows of most tables. It copies the same values as the general path below.
				rest = kernel.ProbeWeights(dst[r.from*dim:r.end*dim], dim, f.weights[r.from:r.end], some[r.from:r.end])
			}
			for ; rest != 0; rest = rest.Rest() {
				i := r.from + rest.First()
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

// updateRows applies the gradients grads [len(ids) × dim] to the rows of ids in table t, in the order of ids. This
// server must own all their shards. rows is nil or holds row numbers from an earlier readRows, which may be outdated.
// The caller holds mu.
func (j *job) updateRows(t int, ids []uint64, grads []float32, rows []int32, scale float32, before, k int64) {
	if len(ids) == 0 {
		return
	}
	u := newGradientBuffer(j.shards[tidemill.ShardOf(ids[0], len(j.shards))].tables[t], scale, before, k)
	if u != nil {
		defer u.release() // deferred outside the loop, because a defer in a loop would allocate
	}
	var f rowLookupResult
	dim := j.model.Layout.Tables[t].Dim
	for len(ids) > 0 {
		some := ids[:min(len(ids), blockRows)]
		j.splitByShard(&f, t, some, true)
		recordPushedTick(&f, grads)
		size := 4 * f.runs[0].tab.stride
		if rows != nil {
			f.prefetchKnownRows(rows, size)
			rows = rows[len(some):]
		} else {
			f.prefetchCandidates(some, size)
		}
		if u == nil || !u.applyBlock(&f, some, grads[:len(some)*dim]) {
			updateRowsOneByOne(u, &f, some, grads, scale, before, k)
		}
		ids, grads = ids[len(some):], grads[len(some)*dim:]
	}
}

// updateRowsOneByOne applies the gradients of a block of ids that f has looked up, and decides on each id's row by itself. It
// buffers the gradients in u, unless u is nil.
func updateRowsOneByOne(u *gradientBuffer, f *rowLookupResult, ids []uint64, grads []float32, scale float32, before, k int64) {
	dim := f.runs[0].tab.dim
	if u != nil {
		u.used = true
	}
	for _, r := range f.runs[:f.n] {
		plain := u != nil && r.tab.canUpdateInPlace() // most rows of this table need no bookkeeping, only the optimizer
		var unprepared kernel.IndexSet
		if plain {
			unprepared = f.unprepared(r, ids)
		}
		for i := r.from; i < r.end; i++ {
			if plain && !u.moved {
				end := min(r.end, i+(unprepared>>(i-r.from)).First())
				if i += u.addFastPath(r.tab, f.rows[i:end], f.weights[i:end], grads[i*dim:]); i == r.end {
					break
				}
			}
			id, grad := ids[i], grads[i*dim:(i+1)*dim]
			row := f.rowToUpdate(r.tab, i, id)
			if u != nil {
				u.add(r.tab, id, row, grad)
			} else {
				r.tab.applyRowGradient(id, row, grad, scale, before, k)
			}
		}
	}
	if u != nil {
		u.apply()
		u.moved = false
	}
}
