package ps

import (
	"slices"
	"unsafe"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// applyBlock applies the gradients of a block of ids that f has looked up, in two passes. The first gives each id a row
// that may be changed, and the second runs the optimizer on all rows. The result is that of table.applyRowGradient for each id.
//
// applyBlock returns false and changes nothing unless every id gets a row of its own, and the table has no averages.
// No gradient may be buffered in u.
func (u *gradientBuffer) applyBlock(f *rowLookupResult, ids []uint64, grads []float32) bool {
	first, runs := f.runs[0].tab, f.runs[:f.n]
	if first.layout.Average || first.layout.Lasts > 0 || first.admission != nil {
		return false
	}
	mayFill := func(r shardIDRange) bool { return r.tab.rowCount()+len(ids) >= r.tab.maxRows }
	if first.maxRows > 0 && slices.ContainsFunc(runs, mayFill) || hasDuplicateID(ids, f.hashes[:len(ids)]) {
		return false
	}
	moved := false
	for _, r := range runs {
		moved = f.prepareRowsForUpdate(r, ids, u.before) || moved
	}
	weights := f.weights[:len(ids)]
	for _, r := range runs {
		if moved {
			kernel.ProbeCells(weights[r.from:r.end], &r.tab.Cells, f.rows[r.from:r.end], 4)
		}
	}
	if first.layout.Uses {
		for _, w := range weights {
			incrementUseCount(floatAt(w, first.width-1))
		}
	}
	if u.narrow {
		u.applyToNarrowRows(first.rule, weights, grads)
		return true
	}
	var each [blockRows]*float32
	for i := range weights {
		each[i] = &grads[i*u.dim]
	}
	engine.ApplyRowGradients(first.rule, weights, each[:len(weights)], u.dim, u.scale)
	return true
}

// hasDuplicateID reports whether an id occurs twice. hashes holds tidemill.Mix of each id.
func hasDuplicateID(ids, hashes []uint64) bool {
	var seen [takenWords]uint64
	for i, h := range hashes {
		word, bit := &seen[h>>6%takenWords], uint64(1)<<(h&63)
		if *word&bit != 0 && slices.Contains(ids[:i], ids[i]) {
			return true
		}
		*word |= bit
	}
	return false
}

// prepareRowsForUpdate makes the rows of run r ready for an update: it inserts the missing ones, and records that all of
// them change. It sets their numbers and addresses in f. It reports whether an insertion has moved rows, which outdates the
// addresses.
func (f *rowLookupResult) prepareRowsForUpdate(r shardIDRange, ids []uint64, before int64) (moved bool) {
	t := r.tab
	at := t.firstChunkAddress()
	for rest := f.unprepared(r, ids); rest != 0; rest = rest.Rest() {
		i := r.from + rest.First()
		row := f.rowToUpdate(t, i, ids[i])
		if row < 0 {
			row = t.insertInitialRow(ids[i], f.hashes[i], before)
		} else {
			t.rowForWriting(row)
		}
		f.rows[i], f.weights[i] = int32(row), (*float32)(unsafe.Add(t.address(row), 4*idFloats))
	}
	t.recordForDelta(f.rows[r.from:r.end])
	return t.firstChunkAddress() != at
}
