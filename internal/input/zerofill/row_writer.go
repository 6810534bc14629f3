package zerofill

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// batchRows is the largest number of rows in a batch of the output. mostBatches limits the input batches that are kept.
const batchRows, mostBatches = 4096, 256

// rowWriter owns the input batches that a Filler still refers to, and builds the output from them.
type rowWriter struct {
	filler  *Filler
	write   func(arrow.RecordBatch) error
	err     error // the first error; nothing is written after it
	batches []arrow.RecordBatch
	stored  int // number of rows in batches

	refs  []rows.RowRef // the buffered output
	zeros []zeroRow     // its rows of 0
}

type zeroRow struct {
	at    int   // index in rowWriter.refs
	local int64 // local time
}

// retain keeps a batch, and returns its index.
func (w *rowWriter) retain(batch arrow.RecordBatch) int {
	batch.Retain()
	w.batches = append(w.batches, batch)
	w.stored += int(batch.NumRows())
	return len(w.batches) - 1
}

func (w *rowWriter) release() {
	rows.ReleaseAll(w.batches)
	w.batches, w.stored = nil, 0
}

// isWasteful reports whether the batches should be compacted, if the given number of their rows is needed.
func (w *rowWriter) isWasteful(needed int) bool {
	return w.stored > 2*needed+batchRows || len(w.batches) > mostBatches
}

// keepOnly replaces the batches by a copy of the given rows, and updates the references. No output may be buffered.
func (w *rowWriter) keepOnly(refs []*rows.RowRef) error {
	if len(refs) == 0 {
		w.release()
		return nil
	}
	from := make([]rows.RowRef, len(refs))
	for i, r := range refs {
		from[i], *r = *r, ref(0, i)
	}
	kept, err := rows.GatherFromBatches(w.batches, from, nil)
	if err != nil {
		return err
	}
	defer kept.Release()
	w.release()
	w.retain(kept)
	return nil
}

// convert gives the batches another schema.
func (w *rowWriter) convert(schema *arrow.Schema) error {
	for k, batch := range w.batches {
		var columns []arrow.Array
		for _, field := range schema.Fields() {
			column, err := w.convertColumn(batch, field)
			if err != nil {
				return err
			}
			defer column.Release()
			columns = append(columns, column)
		}
		w.batches[k] = array.NewRecordBatch(schema, columns, batch.NumRows())
		batch.Release()
	}
	return nil
}

// convertColumn returns a batch's column with the type of field. A column that the batch lacks is null, as are the label and the time,
// which rows of 0 replace.
func (w *rowWriter) convertColumn(batch arrow.RecordBatch, field arrow.Field) (arrow.Array, error) {
	at := batch.Schema().FieldIndices(field.Name)
	if len(at) == 0 || field.Name == w.filler.def.Label || field.Name == w.filler.in.column {
		return array.MakeArrayOfNull(memory.DefaultAllocator, field.Type, int(batch.NumRows())), nil
	}
	from := batch.Column(at[0])
	if arrow.TypeEqual(from.DataType(), field.Type) {
		from.Retain()
		return from, nil
	}
	b := array.NewBuilder(memory.DefaultAllocator, field.Type)
	defer b.Release()
	for i := range from.Len() {
		if b.AppendValueFromString(from.ValueStr(i)) != nil {
			return nil, tidemill.Invalid("column %q is %s in the table, and the job's topic has the value %s", "give the column the topic's type, "+rows.TypeName(from.DataType()),
				field.Name, rows.TypeName(field.Type), from.ValueStr(i))
		}
	}
	return b.NewArray(), nil
}

func (w *rowWriter) addRow(r rows.RowRef) {
	w.refs = append(w.refs, r)
	if len(w.refs) >= batchRows {
		w.flush()
	}
}

// addZero adds a copy of a row with the label 0 and the given local time.
func (w *rowWriter) addZero(template rows.RowRef, local int64) {
	w.zeros = append(w.zeros, zeroRow{len(w.refs), local})
	w.addRow(template)
}

// flush writes the buffered output.
func (w *rowWriter) flush() {
	if len(w.refs) > 0 && w.err == nil {
		w.err = w.writeBuffered()
	}
	w.refs, w.zeros = w.refs[:0], w.zeros[:0]
}

func (w *rowWriter) writeBuffered() error {
	batch, err := rows.GatherFromBatches(w.batches, w.refs, nil)
	if err != nil {
		return err
	}
	defer batch.Release()
	if len(w.zeros) == 0 {
		return w.write(batch)
	}
	f, schema := w.filler, batch.Schema()
	label, time := schema.FieldIndices(f.def.Label)[0], schema.FieldIndices(f.in.column)[0]
	labels, err := w.replaceInZeroRows(batch, label, func(int64) (arrow.RecordBatch, error) { return parseValue(schema.Field(label), "0") })
	if err != nil {
		return err
	}
	defer labels.Release()
	times, err := w.replaceInZeroRows(batch, time, func(local int64) (arrow.RecordBatch, error) { return f.timeValue(schema.Field(time), local) })
	if err != nil {
		return err
	}
	defer times.Release()
	columns := slices.Clone(batch.Columns())
	columns[label], columns[time] = labels.Column(0), times.Column(0)
	out := array.NewRecordBatch(schema, columns, batch.NumRows())
	defer out.Release()
	return w.write(out)
}

// replaceInZeroRows returns column c of the buffered output as a batch. Each row of 0 gets the value for its time.
func (w *rowWriter) replaceInZeroRows(batch arrow.RecordBatch, c int, value func(local int64) (arrow.RecordBatch, error)) (arrow.RecordBatch, error) {
	from := []arrow.RecordBatch{columnAsBatch(batch.Schema().Field(c), batch.Column(c))}
	defer func() { rows.ReleaseAll(from) }()
	refs := make([]rows.RowRef, batch.NumRows())
	for i := range refs {
		refs[i] = ref(0, i)
	}
	index := map[int64]int{}
	for _, z := range w.zeros {
		if index[z.local] == 0 {
			v, err := value(z.local)
			if err != nil {
				return nil, err
			}
			index[z.local], from = len(from), append(from, v)
		}
		refs[z.at] = ref(index[z.local], 0)
	}
	return rows.GatherFromBatches(from, refs, nil)
}

func columnAsBatch(field arrow.Field, column arrow.Array) arrow.RecordBatch {
	return array.NewRecordBatch(arrow.NewSchema([]arrow.Field{field}, nil), []arrow.Array{column}, int64(column.Len()))
}

// parseValue returns a batch with one column and one row, whose value is given as text.
func parseValue(field arrow.Field, text string) (arrow.RecordBatch, error) {
	b := array.NewBuilder(memory.DefaultAllocator, field.Type)
	defer b.Release()
	if b.AppendValueFromString(text) != nil {
		return nil, tidemill.Invalid("series.missing cannot write %s to column %q, which is %s", "store the column with another type", text, field.Name, rows.TypeName(field.Type))
	}
	column := b.NewArray()
	defer column.Release()
	return columnAsBatch(field, column), nil
}
