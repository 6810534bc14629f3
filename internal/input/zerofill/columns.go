package zerofill

import (
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Tables holds the look-up tables that were joined to the input. A Filler joins them again to the rows that it writes, so that each row
// gets the values of its own time step, as a prediction request does. The zero value has no tables.
type Tables struct {
	Lookups []tidemill.Lookup
	// Sync brings the tables up to date and returns them, one for each element of Lookups.
	Sync func() ([]*lookup.Table, error)
}

// joinAgain repeats the job's table look-ups for a batch of output rows, so that each row gets the values of its own time step. The caller
// releases the result, and still owns batch.
func (f *Filler) joinAgain(batch arrow.RecordBatch) (arrow.RecordBatch, error) {
	if len(f.Tables.Lookups) == 0 {
		batch.Retain()
		return batch, nil
	}
	tables, err := f.Tables.Sync()
	if err != nil {
		return nil, err
	}
	var (
		fields  []arrow.Field
		columns []arrow.Array
	)
	all := batch.Schema().Fields()
	for i, field := range all {
		if !f.isJoined(field.Name) {
			fields, columns = append(fields, field), append(columns, batch.Column(i))
		}
	}
	events := array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, batch.NumRows())
	defer events.Release()
	joined, _, err := lookup.NewJoiner(f.Tables.Lookups, events.Schema()).Join(tables, lookup.Events{Rows: events})
	if err != nil {
		return nil, err
	}
	defer joined.Release()
	columns = columns[:0]
	for i := range all {
		columns = append(columns, joined.Column(joined.Schema().FieldIndices(all[i].Name)[0]))
		all[i].Type = columns[i].DataType()
	}
	return array.NewRecordBatch(arrow.NewSchema(all, nil), columns, batch.NumRows()), nil
}

// isJoined reports whether a column is looked up in f.Tables. It is false for the label, the time and the key of the series.
func (f *Filler) isJoined(name string) bool {
	d := &f.def
	return lookup.Giving(f.Tables.Lookups, name) != nil && name != d.Label && name != d.Time.Column && !slices.Contains(d.By, name)
}

// Schema returns the output schema for the given input schema. All columns are nullable, because a row of 0 or a sum may have no value in
// them. With series.sum, the label is widened to 64 bits to hold sums.
func (d *Definition) Schema(input *arrow.Schema) *arrow.Schema {
	if !d.RepeatsLastRow || d.Sum {
		input = withNullableColumns(input)
	}
	if !d.Sum {
		return input
	}
	fields := input.Fields()
	for i := range fields {
		field := &fields[i]
		switch id := field.Type.ID(); {
		case field.Name != d.Label:
		case arrow.IsInteger(id) || id == arrow.BOOL:
			field.Type = arrow.PrimitiveTypes.Int64
		case arrow.IsFloating(id):
			field.Type = arrow.PrimitiveTypes.Float64
		}
	}
	return arrow.NewSchema(fields, nil)
}

// withColumnsOfSums converts input rows to the schema of the summed output. Columns that describe a single input row, and that a sum
// therefore does not keep, become null. The caller releases the result.
func (f *Filler) withColumnsOfSums(lines arrow.RecordBatch, read []row) (arrow.RecordBatch, error) {
	schema := f.def.Schema(lines.Schema())
	var columns []arrow.Array
	defer func() { rows.ReleaseAll(columns) }()
	for i, field := range schema.Fields() {
		column := lines.Column(i)
		switch {
		case !arrow.TypeEqual(column.DataType(), field.Type):
			labels := make([]float64, len(read))
			for k := range read {
				labels[k] = read[k].label
			}
			var err error
			if column, err = labelColumn(field, labels); err != nil {
				return nil, err
			}
		case f.def.Keeps(field.Name) || f.isJoined(field.Name):
			column.Retain()
		default:
			column = array.MakeArrayOfNull(memory.DefaultAllocator, field.Type, column.Len())
		}
		columns = append(columns, column)
	}
	return array.NewRecordBatch(schema, columns, lines.NumRows()), nil
}

// OldestJoinedTime returns the earliest time, in Unix milliseconds, for which f may still look up rows in its joined tables. The tables may
// drop older history, which only a very late input row would need.
func (f *Filler) OldestJoinedTime() int64 {
	if f.Closed <= noStep || f.Sample == 0 {
		return math.MinInt64
	}
	oldest := f.Sample - (f.kept+1)*series.SpanMillis(f.def.Step) - series.DayMillis
	for _, l := range f.Tables.Lookups {
		oldest -= l.Back.Milliseconds()
	}
	return oldest
}
