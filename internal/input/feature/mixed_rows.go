package feature

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A Mix is a row that takes some columns from the first row of a batch, and the others from a further row of it.
type Mix struct {
	Other int    // index of the further row
	First []bool // for each column of the batch, whether it comes from the first row
}

// rowOf returns the index of the row that supplies a column.
func (m Mix) rowOf(column int) int {
	if m.First[column] {
		return 0
	}
	return m.Other
}

// severalColumns is the source of an input that does not follow from one column, such as a cross.
const severalColumns = -1

// Mixed fills in with the inputs of mixed rows, as Sparse and Numeric would. It transforms each value of the batch once. Only the
// inputs that read several columns need rows of their own.
func (p *Plan) Mixed(w *Workspace, in *engine.Inputs, batch arrow.RecordBatch, mixes []Mix, st *State) error {
	fields, numbers, shared := p.inputSources(batch.Schema())
	all, whole, err := appendMixedRows(batch, mixes, shared)
	if err != nil {
		return err
	}
	defer all.Release()
	from := &w.unmixed
	if err := p.Sparse(w, from, all, st); err != nil {
		return err
	}
	if err := p.Numeric(w, from, all, st); err != nil {
		return err
	}
	in.Reset(from.Fields, from.Width)
	in.N, in.Start = len(mixes), from.Start
	for i, m := range mixes {
		rowOf := func(source int) int {
			if source == severalColumns {
				return whole[i]
			}
			return m.rowOf(source)
		}
		for f, source := range fields {
			at := rowOf(source)*from.Fields + f
			in.IDs = append(in.IDs, from.IDs[from.Offsets[at]:from.Offsets[at+1]]...)
			in.Offsets = append(in.Offsets, int32(len(in.IDs))) //nolint:gosec // the callers limit the mixed rows
		}
		for j, source := range numbers {
			in.Dense = append(in.Dense, from.Dense[rowOf(source)*from.Width+j])
		}
	}
	return nil
}

// inputSources returns the column of schema from which each sparse field and each dense number follows, or severalColumns. shared lists
// the columns that the latter inputs read.
func (p *Plan) inputSources(schema *arrow.Schema) (fields, numbers, shared []int) {
	sourceOf := func(planColumns ...int) int {
		var read []int
		for _, c := range planColumns {
			if c < 0 {
				continue
			}
			for _, name := range p.Sources(p.columns[c].Name) {
				read = append(read, schema.FieldIndices(name)...)
			}
		}
		if len(read) == 1 {
			return read[0]
		}
		shared = append(shared, read...)
		return severalColumns
	}
	for i := range p.fields {
		columns := []int{p.fields[i].col}
		for _, part := range p.fields[i].parts {
			columns = append(columns, p.fields[part].col)
		}
		fields = append(fields, sourceOf(columns...))
	}
	for j := range p.dense {
		numbers = append(numbers, sourceOf(p.dense[j].col))
	}
	slices.Sort(shared)
	return fields, numbers, slices.Compact(shared)
}

// appendMixedRows returns the batch, followed by the mixed rows that differ from their predecessors in the shared columns. whole holds,
// for each mix, the index of a row with its values in those columns. The caller releases the result.
func appendMixedRows(batch arrow.RecordBatch, mixes []Mix, shared []int) (_ arrow.RecordBatch, whole []int, err error) {
	whole = make([]int, len(mixes))
	if len(shared) == 0 {
		return rows.Retained(batch), whole, nil
	}
	var added []Mix
	for i := range int(batch.NumRows()) {
		added = append(added, Mix{i, make([]bool, batch.NumCols())})
	}
	for i, m := range mixes {
		if slices.ContainsFunc(shared, func(c int) bool { return m.rowOf(c) != added[len(added)-1].rowOf(c) }) {
			added = append(added, m)
		}
		whole[i] = len(added) - 1
	}
	all, err := mixedRows(batch, added)
	return all, whole, err
}

// mixedRows returns the mixes as a batch. The caller releases it.
func mixedRows(batch arrow.RecordBatch, mixes []Mix) (arrow.RecordBatch, error) {
	var columns []arrow.Array
	defer func() { rows.ReleaseAll(columns) }()
	taken := make([]int, len(mixes))
	for c := range int(batch.NumCols()) {
		for i, m := range mixes {
			taken[i] = m.rowOf(c)
		}
		column, err := ValuesAtRows(batch, c, taken)
		if err != nil {
			return nil, err
		}
		columns = append(columns, column)
	}
	return array.NewRecordBatch(batch.Schema(), columns, int64(len(mixes))), nil
}

// ValuesAtRows returns one column's values at the given rows. The caller releases the array.
func ValuesAtRows(batch arrow.RecordBatch, column int, of []int) (arrow.Array, error) {
	alone := array.NewRecordBatch(arrow.NewSchema([]arrow.Field{batch.Schema().Field(column)}, nil), []arrow.Array{batch.Column(column)}, batch.NumRows())
	defer alone.Release()
	picked, err := rows.TakeByIndex(alone, of, nil)
	if err != nil {
		return nil, err
	}
	defer picked.Release()
	picked.Column(0).Retain()
	return picked.Column(0), nil
}
