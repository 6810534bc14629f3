package zerofill

import (
	"math"
	"slices"
	"strconv"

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

	refs []rows.RowRef // the buffered output
	made []madeRow     // its rows of 0, and its sums
	// replaced holds, by column, the values of the buffered output that come from another row than the one in refs.
	replaced map[string][]replacedValue
}

type replacedValue struct {
	at   int         // index in rowWriter.refs
	from rows.RowRef // noRow for a null
}

// A madeRow is a copy of an input row with another time and label.
type madeRow struct {
	at    int   // index in rowWriter.refs
	local int64 // local time
	label float64
}

// retain appends a batch to w.batches.
func (w *rowWriter) retain(batch arrow.RecordBatch) {
	batch.Retain()
	w.batches = append(w.batches, batch)
	w.stored += int(batch.NumRows())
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

// addMade adds a copy of a row with the given local time and label.
func (w *rowWriter) addMade(template rows.RowRef, local int64, label float64) {
	w.made = append(w.made, madeRow{len(w.refs), local, label})
	w.addRow(template)
}

// replaceNext gives the next row that is added the value of another row in a column.
func (w *rowWriter) replaceNext(column string, from rows.RowRef) {
	if w.replaced == nil {
		w.replaced = map[string][]replacedValue{}
	}
	w.replaced[column] = append(w.replaced[column], replacedValue{len(w.refs), from})
}

// flush writes the buffered output.
func (w *rowWriter) flush() {
	if len(w.refs) > 0 && w.err == nil {
		w.err = w.writeBuffered()
	}
	w.refs, w.made, w.replaced = w.refs[:0], w.made[:0], nil
}

func (w *rowWriter) writeBuffered() error {
	gathered, err := w.gather()
	if err != nil {
		return err
	}
	defer gathered.Release()
	batch, err := w.withMadeValues(gathered)
	if err != nil {
		return err
	}
	defer batch.Release()
	joined, err := w.filler.joinAgain(batch)
	if err != nil {
		return err
	}
	defer joined.Release()
	return w.write(joined)
}

// gather returns the buffered output with its replaced values. The caller releases the result.
func (w *rowWriter) gather() (arrow.RecordBatch, error) {
	batch, err := rows.GatherFromBatches(w.batches, w.refs, nil)
	if err != nil {
		return nil, err
	}
	defer batch.Release()
	schema, columns := batch.Schema(), slices.Clone(batch.Columns())
	for name, values := range w.replaced {
		at := schema.FieldIndices(name)
		if len(at) == 0 {
			continue
		}
		column, err := w.replaceValues(name, values)
		if err != nil {
			return nil, err
		}
		defer column.Release()
		columns[at[0]] = column
	}
	return array.NewRecordBatch(schema, columns, batch.NumRows()), nil
}

// replaceValues returns a column of the buffered output with some values replaced. The caller releases the result.
func (w *rowWriter) replaceValues(name string, values []replacedValue) (arrow.Array, error) {
	sources, refs := slices.Clone(w.refs), make([]rows.RowRef, len(w.refs))
	for i := range refs {
		refs[i] = ref(0, i)
	}
	for _, v := range values {
		if v.from == noRow {
			refs[v.at] = ref(1, 0)
		} else {
			sources[v.at] = v.from
		}
	}
	taken, err := rows.GatherColumns(w.batches, sources, rows.Columns{Only: []string{name}}, nil)
	if err != nil {
		return nil, err
	}
	defer taken.Release()
	null := array.MakeArrayOfNull(memory.DefaultAllocator, taken.Column(0).DataType(), 1)
	defer null.Release()
	return rows.GatherFromArrays([]arrow.Array{taken.Column(0), null}, refs)
}

// withMadeValues returns the buffered output with the labels and the times of its made rows. The caller releases the result.
func (w *rowWriter) withMadeValues(batch arrow.RecordBatch) (arrow.RecordBatch, error) {
	if len(w.made) == 0 {
		batch.Retain()
		return batch, nil
	}
	f, schema := w.filler, batch.Schema()
	label, time := schema.FieldIndices(f.def.Label)[0], schema.FieldIndices(f.in.column)[0]
	labels, err := w.replaceLabels(batch, label)
	if err != nil {
		return nil, err
	}
	defer labels.Release()
	times, err := w.replaceTimes(batch, time)
	if err != nil {
		return nil, err
	}
	defer times.Release()
	columns := slices.Clone(batch.Columns())
	columns[label], columns[time] = labels.Column(0), times.Column(0)
	return array.NewRecordBatch(schema, columns, batch.NumRows()), nil
}

// replaceLabels returns column c of the buffered output as a batch, with the labels of the made rows.
func (w *rowWriter) replaceLabels(batch arrow.RecordBatch, c int) (arrow.RecordBatch, error) {
	field, refs, labels := batch.Schema().Field(c), allRowsOf(batch), make([]float64, len(w.made))
	for k, m := range w.made {
		refs[m.at], labels[k] = ref(1, k), m.label
	}
	made, err := labelColumn(field, labels)
	if err != nil {
		return nil, err
	}
	defer made.Release()
	from := []arrow.RecordBatch{columnAsBatch(field, batch.Column(c)), columnAsBatch(field, made)}
	defer rows.ReleaseAll(from)
	return rows.GatherFromBatches(from, refs, nil)
}

// replaceTimes is like replaceLabels, for the column of the times.
func (w *rowWriter) replaceTimes(batch arrow.RecordBatch, c int) (arrow.RecordBatch, error) {
	field, refs := batch.Schema().Field(c), allRowsOf(batch)
	from := []arrow.RecordBatch{columnAsBatch(field, batch.Column(c))}
	defer func() { rows.ReleaseAll(from) }()
	index := map[int64]int{}
	for _, m := range w.made {
		if index[m.local] == 0 {
			v, err := w.filler.timeValue(field, m.local)
			if err != nil {
				return nil, err
			}
			index[m.local], from = len(from), append(from, v)
		}
		refs[m.at] = ref(index[m.local], 0)
	}
	return rows.GatherFromBatches(from, refs, nil)
}

// allRowsOf returns references to the rows of a batch, as the first of several.
func allRowsOf(batch arrow.RecordBatch) []rows.RowRef {
	refs := make([]rows.RowRef, batch.NumRows())
	for i := range refs {
		refs[i] = ref(0, i)
	}
	return refs
}

// labelColumn returns labels as a column of the given field. NaN becomes null.
func labelColumn(field arrow.Field, labels []float64) (arrow.Array, error) {
	texts := make([]string, len(labels))
	for i, label := range labels {
		texts[i] = array.NullValueStr
		if !math.IsNaN(label) {
			texts[i] = strconv.FormatFloat(label, 'f', -1, 64)
		}
	}
	return parseColumn(field, texts...)
}

func columnAsBatch(field arrow.Field, column arrow.Array) arrow.RecordBatch {
	return array.NewRecordBatch(arrow.NewSchema([]arrow.Field{field}, nil), []arrow.Array{column}, int64(column.Len()))
}

// parseValue returns a batch with one column and one row, whose value is given as text.
func parseValue(field arrow.Field, text string) (arrow.RecordBatch, error) {
	column, err := parseColumn(field, text)
	if err != nil {
		return nil, err
	}
	defer column.Release()
	return columnAsBatch(field, column), nil
}

func parseColumn(field arrow.Field, texts ...string) (arrow.Array, error) {
	b := array.NewBuilder(memory.DefaultAllocator, field.Type)
	defer b.Release()
	for _, text := range texts {
		if b.AppendValueFromString(text) != nil {
			return nil, tidemill.Invalid("series.missing cannot write %s to column %q, which is %s", "store the column with another type", text, field.Name, rows.TypeName(field.Type))
		}
	}
	return b.NewArray(), nil
}
