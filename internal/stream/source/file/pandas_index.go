package file

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// PandasKey is the key of the metadata in which pandas describes a frame.
const PandasKey = "pandas"

// rangeIndexReader adds a pandas index to the batches of a file. pandas stores evenly spaced integers only as a range in the metadata.
type rangeIndexReader struct {
	BatchReader
	schema     *arrow.Schema
	next, step int64
	mem        memory.Allocator
}

// WithPandasIndex returns src with a further column if metadata, the value of PandasKey, has a named range. The function count returns
// the number of the file's rows. A range of another length is ignored, as pandas does: the file then has only a part of the frame.
func WithPandasIndex(src BatchReader, metadata string, count func() int64, mem memory.Allocator) BatchReader {
	var indexes []struct {
		Kind, Name        string
		Start, Stop, Step int64
	}
	_, list, found := strings.Cut(metadata, `"index_columns":`) // the rest of the metadata may be large
	if !found || json.NewDecoder(strings.NewReader(list)).Decode(&indexes) != nil || len(indexes) != 1 {
		return src
	}
	index := indexes[0]
	if index.Kind != "range" || index.Name == "" || index.Step == 0 || src.Schema().HasField(index.Name) {
		return src
	}
	length := (index.Stop - index.Start) / index.Step
	if index.Start+length*index.Step != index.Stop {
		length++
	}
	if length != count() {
		return src
	}
	fields := append(src.Schema().Fields(), arrow.Field{Name: index.Name, Type: arrow.PrimitiveTypes.Int64, Nullable: true})
	return &rangeIndexReader{BatchReader: src, schema: arrow.NewSchema(fields, nil), next: index.Start, step: index.Step, mem: mem}
}

func (r *rangeIndexReader) Schema() *arrow.Schema { return r.schema }

func (r *rangeIndexReader) Read() (arrow.RecordBatch, error) {
	rec, err := r.BatchReader.Read()
	if err != nil {
		return nil, err
	}
	defer rec.Release()
	b := array.NewInt64Builder(r.mem)
	defer b.Release()
	for range rec.NumRows() {
		b.Append(r.next)
		r.next += r.step
	}
	index := b.NewArray()
	defer index.Release()
	return array.NewRecordBatch(r.schema, append(slices.Clip(rec.Columns()), index), rec.NumRows()), nil
}
