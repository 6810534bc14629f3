package feature

import (
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/expr"
)

// Workspace is the scratch memory of one goroutine's calls on one Plan. It grows to the
// largest batch seen and keeps no reference to a batch's rows.
type Workspace struct {
	plan   *Plan
	maker  *expr.Maker
	schema *arrow.Schema // batch schema for which index was computed
	index  []int         // index in the batch of each plan column, or -1

	x       []float64
	imputed [1]float64
	raw     rawColumn
	millis  []int64
	labels  []float32
	dict    []uint64         // ids of a dictionary's values
	elems   []uint64         // ids of a list column's elements
	fields  []sparseFieldIDs // ids of each sparse field
	crossA  []uint64
	crossB  []uint64

	// These flags record which transforms were frozen in the state last used with this workspace. Deltas no longer need
	// to carry samples for them.
	quantileFrozen []bool
	vocabFrozen    []bool
	moments        []moments // moments of the state last used; only set if the plan tracks label statistics

	unmixed  engine.Inputs // inputs of the rows from which Mixed takes its own
	labelled engine.Inputs // labels of the rows passed to AppendDelta
	weights  []float32     // row weights for the current delta; empty if all weights are 1
	kept     []float32
	counts   []float64 // total weight of each class in the current batch
}

// NewWorkspace returns an empty workspace for p.
func (p *Plan) NewWorkspace() *Workspace {
	return &Workspace{
		plan:           p,
		maker:          p.computed.NewMaker(),
		index:          make([]int, len(p.columns)),
		fields:         make([]sparseFieldIDs, len(p.fields)),
		quantileFrozen: make([]bool, len(p.quantiles)),
		vocabFrozen:    make([]bool, len(p.vocabs)),
	}
}

// computeAndLocateColumns returns rows with the computed columns added, and locates the plan's columns in the result.
func (w *Workspace) computeAndLocateColumns(p *Plan, rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	if w.plan != p {
		return nil, tidemill.Invalid("a workspace of another plan", "make one with this plan's NewWorkspace")
	}
	rows, err := w.maker.View(rows)
	if err != nil {
		return nil, err
	}
	if s := rows.Schema(); s != w.schema {
		next := -1
		for i := range p.columns {
			hint := p.columns[i].hint
			if hint >= s.NumFields() || s.Field(hint).Name != p.columns[i].Name {
				hint = next + 1 // clients tend to send columns in the plan's order
			}
			next = findColumn(s, p.columns[i].Name, hint)
			w.index[i] = next
		}
		w.schema = s
	}
	return rows, nil
}

// columnArray returns plan column col of rows.
func (w *Workspace) columnArray(rows arrow.RecordBatch, col int) (arrow.Array, error) {
	i := w.index[col]
	if c := &w.plan.columns[col]; i < 0 && c.target && !c.feature {
		return array.MakeArrayOfNull(memory.DefaultAllocator, c.Type, int(rows.NumRows())), nil
	}
	if i < 0 {
		return nil, w.plan.missingColumnError(col)
	}
	return rows.Column(i), nil
}

// noteFrozenTransforms records which transforms are frozen in st. st may be nil if no transform learns.
func (w *Workspace) noteFrozenTransforms(p *Plan, st *State) error {
	if !p.Transforms() {
		return nil
	}
	if st == nil || st.plan.fingerprint != p.fingerprint {
		return tidemill.Invalid("the transform state is missing or of another plan", "load it with this plan's LoadState")
	}
	if p.starts {
		w.moments = append(w.moments[:0], st.moments...)
	}
	for i := range st.quantiles {
		w.quantileFrozen[i] = st.quantiles[i].frozen
	}
	for i := range st.vocabs {
		w.vocabFrozen[i] = st.vocabs[i].frozen
	}
	return nil
}

// Sparse resets the Inputs and fills their N, IDs and Offsets from rows. Values stays empty, because every value is 1.
// st is only read, and may be nil if no transform learns.
func (p *Plan) Sparse(w *Workspace, in *engine.Inputs, rows arrow.RecordBatch, st *State) error {
	in.Reset(len(p.fields), len(p.dense))
	rows, err := w.computeAndLocateColumns(p, rows)
	if err != nil {
		return err
	}
	if err := w.noteFrozenTransforms(p, st); err != nil {
		return err
	}
	if p.item != nil {
		in.Rows, in.Times = rows, p.Times(in.Times, rows)
	}
	n := int(rows.NumRows())
	single := true
	for i := range p.fields {
		f := &p.fields[i]
		if f.role == roleCross {
			continue // crosses are computed below, after the fields that they combine
		}
		out := &w.fields[i]
		if f.role == roleConstant {
			for k := range grow(&out.ids, n) {
				out.ids[k] = f.seed
			}
			continue
		}
		arr, err := w.columnArray(rows, f.col)
		if err != nil {
			return err
		}
		switch f.role {
		case roleBucket:
			err = f.writeBucketIDs(out, w, arr, st)
		case roleCategory:
			ids := grow(&out.ids, n)
			if f.part != "" {
				w.millis = p.timeRule.UnixMillis(w.millis, p.columns[f.col].field, arr)
				moveToNominalTimes(w.millis, f.grid, p.timeRule.Zone)
				f.categoryEncoder.writeTimePartIDs(ids, w.millis, f.part, f.clock.Again())
			} else if err = f.categoryEncoder.hashRawIDs(ids, w, arr, 0); err == nil {
				f.categoryEncoder.toTableKeys(ids, st)
			}
		case roleMulti:
			single = false
			if err = f.multiHotEncoder.hashRawIDs(out, w, arr); err == nil {
				f.multiHotEncoder.toTableKeys(out, st)
			}
		}
		if err != nil {
			return columnError(p.columns[f.col].Name, err)
		}
	}
	for i := range p.fields {
		if f := &p.fields[i]; f.role == roleCross {
			computeCrossIDs(&w.fields[i], w, f.seed, n, f.parts)
		}
	}
	in.N = n
	if single {
		return w.interleaveFieldIDs(in)
	}
	return w.packIDsWithOffsets(in)
}

// writeBucketIDs writes the bucket ids of a numeric column.
func (f *sparseField) writeBucketIDs(out *sparseFieldIDs, w *Workspace, arr arrow.Array, st *State) error {
	ids := grow(&out.ids, arr.Len())
	edges, table := f.edges, f.ids
	if f.learn >= 0 {
		q := &st.quantiles[f.learn]
		edges, table = q.edges, q.ids
		if !q.frozen {
			for i := range ids {
				ids[i] = f.unknown
			}
			if !f.imputes {
				fillNulls(ids, arr, f.null)
			}
			return nil
		}
	}
	x := grow(&w.x, len(ids))
	if err := f.numberTransform.loadAndTransform(x, w, arr); err != nil {
		return err
	}
	f.numberTransform.standardize(x, arr, st)
	bucketize(ids, x, edges, table, f.null)
	if !f.imputes {
		fillNulls(ids, arr, f.null)
	}
	return nil
}

// tooManyIDsError is the error for a batch whose ids cannot be counted in 32 bits.
func tooManyIDsError(n int) error {
	return tidemill.Invalid("a batch of %d rows has more than %d ids", "use smaller batches", n, math.MaxInt32)
}

// interleaveFieldIDs copies the ids of all sparse fields to in.IDs, row by row. Every field must have exactly one id per row.
func (w *Workspace) interleaveFieldIDs(in *engine.Inputs) error {
	total := in.N * in.Fields
	if total > math.MaxInt32 {
		return tooManyIDsError(in.N)
	}
	ids := grow(&in.IDs, total)
	const tile = 64 // rows per block, so that their ids stay in the L1 cache until all fields are written
	for lo := 0; lo < in.N; lo += tile {
		hi := min(lo+tile, in.N)
		f := 0
		for ; f+4 <= len(w.fields); f += 4 {
			four := w.fields[f : f+4]
			copyFourStrided(ids[lo*in.Fields+f:], four[0].ids[lo:hi], four[1].ids[lo:hi], four[2].ids[lo:hi], four[3].ids[lo:hi], in.Fields)
		}
		for ; f < len(w.fields); f++ {
			copyStrided(ids[lo*in.Fields+f:], w.fields[f].ids[lo:hi], in.Fields)
		}
	}
	fillWithIndexes(grow(&in.Offsets, total+1))
	return nil
}

// fillWithIndexes fills dst with 0, 1, 2 and so on.
func fillWithIndexes(dst []int32) {
	i := int32(0)
	for ; len(dst) >= 4; dst, i = dst[4:], i+4 {
		dst[0], dst[1], dst[2], dst[3] = i, i+1, i+2, i+3
	}
	for k := range dst {
		dst[k] = i + int32(k)
	}
}

// copyStrided writes src to every stride-th element of dst. If it were inlined, the loop would run out of registers.
//
//go:noinline
func copyStrided(dst, src []uint64, stride int) {
	at := 0
	for _, id := range src {
		dst[at] = id
		at += stride
	}
}

// copyFourStrided is copyStrided for four adjacent fields, which takes half the instructions per id.
//
//go:noinline
func copyFourStrided(dst, a, b, c, d []uint64, stride int) {
	b, c, d = b[:len(a)], c[:len(a)], d[:len(a)]
	at := 0
	for i, id := range a {
		to := dst[at : at+4 : at+4]
		to[0], to[1], to[2], to[3] = id, b[i], c[i], d[i]
		at += stride
	}
}

// packIDsWithOffsets copies the ids of all sparse fields to in.IDs, row by row, and records their ranges in in.Offsets. A field
// may have any number of ids per row.
func (w *Workspace) packIDsWithOffsets(in *engine.Inputs) error {
	total := 0
	for f := range w.fields {
		total += len(w.fields[f].ids)
	}
	if total > math.MaxInt32 {
		return tooManyIDsError(in.N)
	}
	ids, offs := in.IDs[:0], in.Offsets[:1]
	for i := range in.N {
		for f := range w.fields {
			if fd := &w.fields[f]; len(fd.offs) == 0 {
				ids = append(ids, fd.ids[i])
			} else {
				ids = append(ids, fd.ids[fd.offs[i]:fd.offs[i+1]]...)
			}
			offs = append(offs, int32(len(ids)))
		}
	}
	in.IDs, in.Offsets = ids, offs
	return nil
}

// Numeric fills in.Dense with the dense numbers of rows, [N × Width]. Call it after Sparse, which resets the Inputs. st
// may be newer than the state that Sparse used, because a worker receives a new state when it pulls parameters. st is
// only read, and may be nil if the plan learns nothing.
func (p *Plan) Numeric(w *Workspace, in *engine.Inputs, rows arrow.RecordBatch, st *State) error {
	return p.NumericBut(w, in, rows, st, nil)
}

// NumericBut fills in.Dense as Numeric does, but skips the dense numbers whose indexes are in the last argument, a
// result of LateNumbers. The batch may lack their columns.
func (p *Plan) NumericBut(w *Workspace, in *engine.Inputs, rows arrow.RecordBatch, st *State, late []int) error {
	rows, err := w.computeAndLocateColumns(p, rows)
	if err != nil {
		return err
	}
	if err := w.noteFrozenTransforms(p, st); err != nil {
		return err
	}
	p.Start(in, st)
	in.N, in.Width = int(rows.NumRows()), len(p.dense)
	grow(&in.Dense, in.N*in.Width)
	for j := range p.dense {
		if len(late) > 0 && late[0] == j {
			late = late[1:]
		} else if err := p.fillDenseColumn(w, in, rows, st, j); err != nil {
			return err
		}
	}
	return nil
}

// Late computes the dense numbers that an earlier call to NumericBut skipped, and writes them to in.Dense.
func (p *Plan) Late(w *Workspace, in *engine.Inputs, rows arrow.RecordBatch, st *State, late []int) error {
	rows, err := w.computeAndLocateColumns(p, rows)
	if err != nil {
		return err
	}
	for _, j := range late {
		if err := p.fillDenseColumn(w, in, rows, st, j); err != nil {
			return err
		}
	}
	return nil
}

// fillDenseColumn fills in dense number j of rows.
func (p *Plan) fillDenseColumn(w *Workspace, in *engine.Inputs, rows arrow.RecordBatch, st *State, j int) error {
	d := &p.dense[j]
	arr, err := w.columnArray(rows, d.col)
	if err != nil {
		return err
	}
	x := grow(&w.x, in.N)
	if err := d.loadAndTransform(x, w, arr); err != nil {
		return columnError(p.columns[d.col].Name, err)
	}
	d.standardize(x, arr, st)
	writeMatrixColumn(in.Dense, x, j, in.Width)
	return nil
}

// PassesRows reports whether the engine reads the rows themselves (engine.Inputs.Rows). If so, a batch's inputs cannot be sliced
// from inputs that were computed for more rows.
func (p *Plan) PassesRows() bool { return p.item != nil }

// LateNumbers returns the indexes of the dense numbers that read the given columns, in ascending order. ok is false if
// an expression or any other input also reads one of those columns. All inputs must then wait for the columns.
func (p *Plan) LateNumbers(columns []string) (late []int, ok bool) {
	of := func(col int) bool { return col >= 0 && slices.Contains(columns, p.columns[col].Name) }
	for j := range p.dense {
		if of(p.dense[j].col) {
			late = append(late, j)
		}
	}
	computed := slices.ContainsFunc(p.computed.Inputs(), func(name string) bool { return slices.Contains(columns, name) })
	other := computed || of(p.label.col) || of(p.weight) || of(p.time) || slices.ContainsFunc(p.fields, func(f sparseField) bool { return of(f.col) })
	return late, !other
}
