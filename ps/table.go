package ps

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/compute/sparse"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/ps/optim"
)

// table is one shard's part of a sparse table. It maps each id to its own row and grows on demand. The job's lock
// guards it.
type table struct {
	rowStore
	freeRowCells
	index   rowIndex
	layout  snapshot.TableLayout
	decay   float64 // decay of the weight averages
	rule    optim.Rule
	seed    uint64
	name    uint64
	maxRows int // maximum number of rows in this shard; 0 means no limit
	// admission decides which ids get a row. If it is nil, all ids do.
	admission *rowAdmission
	// pushedTick is the present of fading counts, as the gradients of the current batch give it. It is 0 between batches.
	pushedTick int64

	// overflow counts the updates of new ids that found the table full. These ids share the row sparse.FallbackRowID,
	// which does not count towards the row limit.
	overflow   int64
	fallback   uint64 // id of the fallback row
	fresh      []float32
	sameStart  []float32 // the initial row if it is the same for all ids; otherwise nil
	rounding   uint64    // seed for the stochastic rounding of weights
	watchers   []*changeSet
	images     []*frozenTable  // images that were captured and not yet released
	since      snapshotTracker // changes since the last snapshot
	sinceDelta *changeSet      // changes since the last delta; nil if no deltas are being requested
}

// newTable returns an empty table for one of v shards.
func newTable(layout snapshot.TableLayout, rule optim.Rule, decay float64, seed uint64, shard, v int) *table {
	format, ok := quant.Parse(layout.Values)
	if !ok {
		panic("ps: unknown table value format " + layout.Values + ", which spec validation should have rejected")
	}
	t := &table{
		rowStore: newRowStore(layout.Width(), layout.Dim, format), index: newRowIndex(),
		layout: layout, decay: decay, rule: rule, seed: seed, name: tidemill.Hash(layout.Name),
		fresh: make([]float32, layout.Width()), fallback: sparse.FallbackRowID(shard),
	}
	t.rounding = tidemill.Mix(seed^0xa54ff53a5f1d36f1) ^ t.name
	t.admission = newRowAdmission(layout.Admit, seed, t.name, v)
	if layout.Init.Kind == tidemill.InitZero && !layout.Average {
		t.sameStart = slices.Clone(t.initialRow(0, 0))
	}
	if layout.MaxRows > 0 {
		t.maxRows = int(max(1, layout.MaxRows/int64(v)))
	}
	return t
}

// trackChanges records all further changes to the table's rows in c, until untrack is called.
func (t *table) trackChanges(c *changeSet) { t.watchers = append(t.watchers, c) }

func (t *table) stopTrackingChanges(c *changeSet) {
	t.watchers = slices.DeleteFunc(t.watchers, func(w *changeSet) bool { return w == c })
}

// rowCount returns the number of rows.
func (t *table) rowCount() int { return t.n - t.dead.len() }

// find returns the row number of id, or -1.
func (t *table) find(id uint64) int { return t.index.find(&t.rowStore, id, tidemill.Mix(id)) }

// read copies the weights of id to dst [dim], given the id's row number. It inserts nothing. An unknown id (row number
// -1) reads as its initial weights, or as the fallback row if the table is full.
func (t *table) read(dst []float32, id uint64, row int) {
	if row < 0 && t.layout.Lasts > 0 {
		t.writeMissingPageReply(dst)
		return
	}
	if row < 0 && t.isAtRowLimit() {
		if t.hasFadingCounts() {
			engine.WriteRowForUnadmittedID(dst)
			return
		}
		row = t.find(t.fallback)
		id = t.fallback
	}
	if row < 0 {
		t.layout.Init.Fill(dst, t.seed, t.name, id, 0)
		return
	}
	t.copyWeights(dst, row)
}

// isAtRowLimit reports whether the table has reached its row limit. The fallback row does not count.
func (t *table) isAtRowLimit() bool {
	n := t.rowCount()
	return t.maxRows > 0 && (n > t.maxRows || n == t.maxRows && t.find(t.fallback) < 0)
}

// rowForGradient selects the row that receives a gradient for id. It returns id itself or the id of the fallback row, and the
// row number, which is -1 if the row must be inserted. It returns false if admission control rejects the id.
func (t *table) rowForGradient(id uint64, row int, before int64) (uint64, int, bool) {
	if row >= 0 || t.layout.Lasts > 0 {
		return id, row, true
	}
	if t.admission != nil && !t.admission.admits(id, before) {
		return 0, 0, false
	}
	if t.isAtRowLimit() {
		t.overflow++
		if t.hasFadingCounts() {
			return 0, 0, false
		}
		id = t.fallback
		row = t.find(id)
	}
	return id, row, true
}

// applyRowGradient applies the gradient grad [dim] to the row of id, given its row number. k is the number of examples in the
// batch, and before is the number that the job trained earlier. If the row number is -1, the id must not be in the
// table, and it is inserted if it is admitted.
func (t *table) applyRowGradient(id uint64, row int, grad []float32, scale float32, before, k int64) {
	id, row, ok := t.rowForGradient(id, row, before)
	if !ok {
		return
	}
	var r []float32
	fresh := row < 0
	if fresh {
		r = t.initialRow(id, before)
	} else {
		r = t.rowForWriting(row)
	}
	if t.layout.Uses {
		t.countRowUse(r)
	}
	w, state := t.layout.Weight(r), t.layout.StateOf(r)
	if t.layout.Average {
		advanceIdleWeightAverage(t.layout.AverageOf(r), w, t.decay, before-int64(t.layout.At(r)))
	}
	t.rule.Apply(w, state, grad, scale)
	if t.format != quant.Float32 {
		t.format.Round(w, t.rounding^tidemill.Mix(id+uint64(before)*0x9e3779b97f4a7c15))
	}
	if t.layout.Average {
		t.advanceWeightAverage(r, before, k)
	}
	if fresh {
		t.insertRow(id, r)
	} else {
		t.setRowValues(row, r)
	}
}

// advanceWeightAverage advances the weight average of the just-updated row r to the end of a batch of k examples. before is
// the number of examples that the job trained earlier. One batch may update the fallback row several times, but its
// examples are counted only once.
func (t *table) advanceWeightAverage(r []float32, before, k int64) {
	now := before + k
	advanceIdleWeightAverage(t.layout.AverageOf(r), t.layout.Weight(r), t.decay, now-max(before, int64(t.layout.At(r))))
	t.layout.PutAt(r, uint64(now))
}

// advanceIdleWeightAverage advances the average avg by n examples during which the weights stayed at w.
func advanceIdleWeightAverage(avg, w []float32, decay float64, n int64) {
	if n > 0 {
		snapshot.AdvanceMovingAverage(avg, w, avg, decay, uint64(n))
	}
}

// initialRow returns a new row for id, with initial weights and an average equal to them. The result is valid until the
// next call.
func (t *table) initialRow(id uint64, examples int64) []float32 {
	t.writeInitialRow(t.fresh, id, examples)
	return t.fresh
}

// writeInitialRow writes the values of initialRow to r [width].
func (t *table) writeInitialRow(r []float32, id uint64, examples int64) {
	if t.sameStart != nil {
		copy(r, t.sameStart)
		return
	}
	clear(r)
	w := t.layout.Weight(r)
	t.layout.Init.Fill(w, t.seed, t.name, id, 0)
	t.rule.Init(t.layout.StateOf(r), w)
	if t.layout.Average {
		copy(t.layout.AverageOf(r), w)
		t.layout.PutAt(r, uint64(examples))
	}
}

// remove deletes a row. Watchers record the removal, and existing images still contain the row.
func (t *table) remove(row int) {
	id := t.id(row)
	t.since.recordRemoval(t, row, id)
	for _, c := range t.watchers {
		c.recordRemoval(row, id)
	}
	if t.sinceDelta != nil {
		t.sinceDelta.recordRemoval(row, id)
	}
	t.index.remove(tidemill.Mix(id), row)
	t.dead.add(row)
	if len(t.images) > 0 {
		t.held = append(t.held, row)
	} else {
		t.free = append(t.free, row)
	}
}

// insertRow inserts a row with the given values and returns its number. id must not be in the table.
func (t *table) insertRow(id uint64, values []float32) int {
	row := t.addRow(id, tidemill.Mix(id))
	t.setRowValues(row, values)
	return row
}

// insertInitialRow inserts the initialRow of id, which it builds in the row's cell. The table's format must be quant.Float32.
// hash is the hash of id.
func (t *table) insertInitialRow(id, hash uint64, examples int64) int {
	row := t.addRow(id, hash)
	t.writeInitialRow(t.rowCell(row)[idFloats:], id, examples)
	return row
}

// addRow gives id a cell and an index entry, records the insertion, and returns the row's number. The caller sets its values.
func (t *table) addRow(id, hash uint64) int {
	var row int
	if last := len(t.free) - 1; last >= 0 {
		row, t.free = t.free[last], t.free[:last]
		t.dead.remove(row)
		t.setID(row, id)
	} else {
		row = t.appendRow(id)
	}
	t.index.insert(&t.rowStore, hash, row)
	t.since.recordInsertion(row)
	if t.sinceDelta != nil {
		t.sinceDelta.rows.add(row)
	}
	for _, c := range t.watchers {
		c.rows.add(row)
	}
	return row
}

// recordForDelta records that rows change, if deltas are being requested.
func (t *table) recordForDelta(rows []int32) {
	if t.sinceDelta == nil {
		return
	}
	for _, row := range rows {
		t.sinceDelta.rows.add(int(row))
	}
}

// canUpdateInPlace reports whether an existing row that is already marked as changed since the last snapshot can be updated
// without further bookkeeping.
func (t *table) canUpdateInPlace() bool {
	return len(t.watchers)+len(t.images)+t.dead.len() == 0 && !t.layout.Uses && !t.layout.Average
}

// rowForWriting returns the values of a row for modification. It marks the row as changed for all watchers, and saves its
// old values in all images.
func (t *table) rowForWriting(row int) []float32 {
	r := t.row(row)
	t.since.recordChange(t, row, r)
	if t.sinceDelta != nil {
		t.sinceDelta.rows.add(row)
	}
	for _, c := range t.watchers {
		c.rows.add(row)
	}
	for _, m := range t.images {
		m.saveOldRow(row, r)
	}
	return r
}
