package snapshot

import (
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/system/mapped"
)

// Format is the format of the manifests that this package writes. It reads all earlier ones too. In format 1, a snapshot shared no blobs
// with older ones.
const Format = 8

// fileFormat is the format number stored in the metadata of every Arrow file.
const fileFormat = 1

// The functions below build Arrow arrays over the caller's slices without copying. Such an array is valid while its
// slices are unchanged, and needs no Release.

func fixedWidthArray(t arrow.FixedWidthDataType, n int, bytes []byte) arrow.Array {
	return array.MakeFromData(array.NewData(t, n, []*memory.Buffer{nil, memory.NewBufferBytes(bytes)}, nil, 0, 0))
}

func uint16Array(v []uint16) arrow.Array {
	return fixedWidthArray(arrow.PrimitiveTypes.Uint16.(*arrow.Uint16Type), len(v), arrow.Uint16Traits.CastToBytes(v))
}

func int32Array(v []int32) arrow.Array {
	return fixedWidthArray(arrow.PrimitiveTypes.Int32.(*arrow.Int32Type), len(v), arrow.Int32Traits.CastToBytes(v))
}

func int64Array(v []int64) arrow.Array {
	return fixedWidthArray(arrow.PrimitiveTypes.Int64.(*arrow.Int64Type), len(v), arrow.Int64Traits.CastToBytes(v))
}

func uint64Array(v []uint64) arrow.Array {
	return fixedWidthArray(arrow.PrimitiveTypes.Uint64.(*arrow.Uint64Type), len(v), arrow.Uint64Traits.CastToBytes(v))
}

func uint32Array(v []uint32) arrow.Array {
	return fixedWidthArray(arrow.PrimitiveTypes.Uint32.(*arrow.Uint32Type), len(v), arrow.Uint32Traits.CastToBytes(v))
}

func float32Array(v []float32) arrow.Array {
	return fixedWidthArray(arrow.PrimitiveTypes.Float32.(*arrow.Float32Type), len(v), arrow.Float32Traits.CastToBytes(v))
}

// vectorArray returns an array of len(v)/dim lists with dim floats each.
func vectorArray(dim int, v []float32) arrow.Array {
	t := vectorType(dim)
	return array.MakeFromData(array.NewData(t, len(v)/dim, []*memory.Buffer{nil}, []arrow.ArrayData{float32Array(v).Data()}, 0, 0))
}

func vectorType(dim int) arrow.DataType {
	return arrow.FixedSizeListOfNonNullable(int32(dim), arrow.PrimitiveTypes.Float32)
}

var listType = arrow.ListOfNonNullable(arrow.PrimitiveTypes.Float32)

// floatListArray returns an array with one list of floats for each element of v.
func floatListArray(v [][]float32) arrow.Array {
	offsets := make([]int32, 1, len(v)+1)
	var all []float32
	for _, l := range v {
		all = append(all, l...)
		offsets = append(offsets, int32(len(all)))
	}
	return array.MakeFromData(array.NewData(listType, len(v),
		[]*memory.Buffer{nil, memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(offsets))}, []arrow.ArrayData{float32Array(all).Data()}, 0, 0))
}

// textArray returns an array of type t (utf8 or binary) with the values v, whose total size must be below 2 GiB.
func textArray(t arrow.DataType, v ...[]byte) arrow.Array {
	offsets := make([]int32, 1, len(v)+1)
	all := v[0]
	if len(v) > 1 {
		all = nil
		for _, s := range v {
			all = append(all, s...)
			offsets = append(offsets, int32(len(all)))
		}
	} else {
		offsets = append(offsets, int32(len(all)))
	}
	return array.MakeFromData(array.NewData(t, len(v),
		[]*memory.Buffer{nil, memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(offsets)), memory.NewBufferBytes(all)}, nil, 0, 0))
}

func arrowField(name string, t arrow.DataType) arrow.Field { return arrow.Field{Name: name, Type: t} }

// newFileSchema returns the schema of a file, with the format, kind and table name in its metadata.
func newFileSchema(kind, table string, fields ...arrow.Field) *arrow.Schema {
	keys, values := []string{"tidemill.format", "tidemill.kind"}, []string{strconv.Itoa(fileFormat), kind}
	if table != "" {
		keys, values = append(keys, "tidemill.table"), append(values, table)
	}
	md := arrow.NewMetadata(keys, values)
	return arrow.NewSchema(fields, &md)
}

// tableSchema returns the schema of a table in a snapshot. It has columns only for the parts of a row that the layout
// includes.
func tableSchema(t TableLayout) *arrow.Schema {
	fields := []arrow.Field{
		arrowField("shard", arrow.PrimitiveTypes.Uint16),
		arrowField("id", arrow.PrimitiveTypes.Uint64),
		arrowField("weight", vectorType(t.Dim)),
	}
	if t.State > 0 {
		fields = append(fields, arrowField("state", vectorType(t.State)))
	}
	if t.Average {
		fields = append(fields, arrowField("average", vectorType(t.Dim)), arrowField("average_at", arrow.PrimitiveTypes.Uint64))
	}
	if t.Uses {
		fields = append(fields, arrowField("uses", arrow.PrimitiveTypes.Uint32))
	}
	return newFileSchema(KindTable, t.Name, fields...)
}

// deletedRowsSchema returns the schema of a snapshot file that lists a table's deleted rows.
func deletedRowsSchema(table string) *arrow.Schema {
	return newFileSchema(KindRemoved, table, arrowField("shard", arrow.PrimitiveTypes.Uint16), arrowField("id", arrow.PrimitiveTypes.Uint64))
}

// denseSchema returns the schema of dense tensors in a snapshot.
func denseSchema() *arrow.Schema {
	return newFileSchema(KindDense, "",
		arrowField("shard", arrow.PrimitiveTypes.Uint16),
		arrowField("tensor", arrow.BinaryTypes.String),
		arrowField("block", arrow.PrimitiveTypes.Int32),
		arrowField("first", arrow.PrimitiveTypes.Int64),
		arrowField("weight", listType),
		arrowField("state", listType),
		arrowField("average", listType),
		arrowField("average_at", arrow.PrimitiveTypes.Uint64))
}

// auxEntrySchema returns the schema of the named auxiliary byte strings in a snapshot.
func auxEntrySchema() *arrow.Schema {
	return newFileSchema(KindAux, "",
		arrowField("shard", arrow.PrimitiveTypes.Uint16),
		arrowField("name", arrow.BinaryTypes.String),
		arrowField("bytes", arrow.BinaryTypes.Binary))
}

// versionTableSchema returns the schema of a table in a version, with its weights in format f.
func versionTableSchema(t tidemill.TableSpec, f quant.Format) *arrow.Schema {
	values := arrowField("weight", vectorType(t.Dim))
	if f != quant.Float32 {
		values = arrowField("packed", packedWeightsType(f.Words(t.Dim)))
	}
	return newFileSchema(KindTable, t.Name, arrowField("id", arrow.PrimitiveTypes.Uint64), values)
}

func packedWeightsType(words int) arrow.DataType {
	return arrow.FixedSizeListOfNonNullable(int32(words), arrow.PrimitiveTypes.Uint32)
}

// packedWeightsArray is like vectorArray, but for packed weights, which a file stores as integers.
func packedWeightsArray(words int, v []float32) arrow.Array {
	values := uint32Array(arrow.Uint32Traits.CastFromBytes(arrow.Float32Traits.CastToBytes(v)))
	return array.MakeFromData(array.NewData(packedWeightsType(words), len(v)/words, []*memory.Buffer{nil}, []arrow.ArrayData{values.Data()}, 0, 0))
}

// layerDeletedIDsSchema returns the schema of a file that lists the ids that a version's layer deletes.
func layerDeletedIDsSchema(table string) *arrow.Schema {
	return newFileSchema(KindRemoved, table, arrowField("id", arrow.PrimitiveTypes.Uint64))
}

// versionTensorSchema returns the schema of dense tensors in a version.
func versionTensorSchema() *arrow.Schema {
	return newFileSchema(KindDense, "",
		arrowField("tensor", arrow.BinaryTypes.String),
		arrowField("block", arrow.PrimitiveTypes.Int32),
		arrowField("first", arrow.PrimitiveTypes.Int64),
		arrowField("weight", listType))
}

// probePredictionsSchema returns the schema of the expected predictions for a version's probe rows.
func probePredictionsSchema() *arrow.Schema {
	return newFileSchema(KindExpected, "", arrowField("prediction", arrow.PrimitiveTypes.Float32))
}

// arrowWriter writes an Arrow IPC file of one schema.
type arrowWriter struct {
	schema *arrow.Schema
	w      *ipc.FileWriter
}

func newArrowWriter(w io.Writer, s *arrow.Schema) (*arrowWriter, error) {
	fw, err := ipc.NewFileWriter(w, ipc.WithSchema(s))
	if err != nil {
		return nil, err
	}
	return &arrowWriter{s, fw}, nil
}

// write appends one record batch; the columns' slices may be reused once it returns.
func (a *arrowWriter) write(columns ...arrow.Array) error {
	rec := array.NewRecordBatch(a.schema, columns, int64(columns[0].Len()))
	defer rec.Release()
	return a.w.Write(rec)
}

func (a *arrowWriter) close() error { return a.w.Close() }

// errShape is returned for bytes that are not an Arrow file with the expected schema.
var errShape = errors.New("not the expected Arrow file")

// arrowFileReader reads an Arrow IPC file held in memory. Whatever the bytes are, its methods return
// an error that wraps errShape rather than panic.
type arrowFileReader struct {
	r    *ipc.FileReader
	data []byte
	at   []int64 // file offset of each record batch
}

// openArrowFile opens a file whose schema must be want, metadata included.
func openArrowFile(data []byte, want *arrow.Schema) (f *arrowFileReader, err error) {
	defer recoverMalformedFile(&err)
	at := checkArrowFooter(data)
	r, err := ipc.NewMappedFileReader(data, ipc.WithAllocator(panickingAllocator{}))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errShape, err)
	}
	if got := r.Schema(); !got.Equal(want) || !got.Metadata().Equal(want.Metadata()) {
		return nil, fmt.Errorf("%w: its columns or its metadata differ", errShape)
	}
	return &arrowFileReader{r, data, at}, nil
}

func (f *arrowFileReader) numBatches() int { return len(f.at) }

// read calls decode with batch i. Slices of the batch's columns refer to the file's bytes and stay valid. A panic in
// decode is reported as a malformed file, so decode must not call caller-supplied code.
func (f *arrowFileReader) read(i int, decode func(rec arrow.RecordBatch) error) (err error) {
	defer recoverMalformedFile(&err)
	checkArrowMessage(f.data, f.at[i])
	rec, err := f.r.RecordBatchAt(i)
	if err != nil {
		return fmt.Errorf("%w: batch %d: %w", errShape, i, err)
	}
	defer rec.Release()
	for c, column := range rec.Columns() {
		if int64(column.Len()) != rec.NumRows() || column.NullN() != 0 {
			return fmt.Errorf("%w: column %d of batch %d has %d values and %d nulls in %d rows", errShape, c, i, column.Len(), column.NullN(), rec.NumRows())
		}
	}
	return decode(rec)
}

// panickingAllocator is an Arrow allocator that panics on any allocation. Files written by this package are read in place. Only a
// compressed buffer needs an allocation, and a damaged file could claim any size for it.
type panickingAllocator struct{}

func (panickingAllocator) Allocate(int) []byte           { panic("a buffer is compressed") }
func (panickingAllocator) Reallocate(int, []byte) []byte { panic("a buffer is compressed") }
func (panickingAllocator) Free([]byte)                   {}

// recoverMalformedFile converts a panic caused by a malformed file into an error that wraps errShape. It must be deferred.
func recoverMalformedFile(err *error) {
	if p := recover(); mapped.IsDiskFailure(p) {
		panic(p) // the stored file may be intact
	} else if p != nil {
		*err = fmt.Errorf("%w: %v", errShape, p)
	}
}

// vectorValues returns the values of a fixed-size list column, len × dim of them.
func vectorValues(a arrow.Array, dim int) []float32 {
	l := a.(*array.FixedSizeList)
	var v []float32
	if packed, ok := l.ListValues().(*array.Uint32); ok {
		v = arrow.Float32Traits.CastFromBytes(arrow.Uint32Traits.CastToBytes(packed.Uint32Values()))
	} else {
		v = l.ListValues().(*array.Float32).Float32Values()
	}
	return v[l.Offset()*dim : (l.Offset()+l.Len())*dim]
}

// listValuesAt returns list i of a list column.
func listValuesAt(a arrow.Array, i int) []float32 {
	l := a.(*array.List)
	from, to := l.ValueOffsets(i)
	return l.ListValues().(*array.Float32).Float32Values()[from:to]
}
