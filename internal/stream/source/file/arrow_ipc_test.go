package file

import (
	"bytes"
	"encoding/binary"
	"errors"
	"runtime/metrics"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// arrowFileOfTwoRows returns a file with every kind of list that Arrow's metadata has. If footerOnly is set, its schema can
// be read only from its footer.
func arrowFileOfTwoRows(t *testing.T, footerOnly bool, options ...ipc.Option) []byte {
	t.Helper()
	meta := arrow.NewMetadata([]string{"k"}, []string{"v"})
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "l", Type: arrow.ListOf(arrow.PrimitiveTypes.Int64), Metadata: meta},
		{Name: "d", Type: &arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int32, ValueType: arrow.BinaryTypes.String}},
		{Name: "v", Type: arrow.BinaryTypes.StringView},
	}, &meta)
	const values = `[{"l": [1], "d": "x", "v": "too long to be inlined"}, {"l": [], "d": "y", "v": ""}]`
	rec, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(values))
	if err != nil {
		t.Fatal(err)
	}
	defer rec.Release()
	var file bytes.Buffer
	w, err := ipc.NewFileWriter(&file, append(options, ipc.WithSchema(schema))...)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(w.Write(rec), w.Close()); err != nil {
		t.Fatal(err)
	}
	if footerOnly {
		clear(file.Bytes()[8:32]) // the start of the schema message
	}
	return file.Bytes()
}

// rowsInFirstChunk returns the number of rows that the first read of an Arrow file gives, or 0 after an error.
func rowsInFirstChunk(data []byte) int64 {
	r, err := OpenRows("f.arrow", bytes.NewReader(data), Options{Format: Arrow})
	if err != nil {
		return 0
	}
	defer r.Close()
	c, err := r.Next(10)
	if err != nil {
		return 0
	}
	defer c.Rows.Release()
	return c.Rows.NumRows()
}

// A huge length anywhere in an Arrow file does not exhaust memory, whether the file is read from its start or through its footer.
func TestArrowFileWithHugeLengths(t *testing.T) {
	files := [][]byte{arrowFileOfTwoRows(t, false), arrowFileOfTwoRows(t, true), arrowFileOfTwoRows(t, true, ipc.WithLZ4())}
	for i, file := range files {
		if n := rowsInFirstChunk(file); n != 2 {
			t.Fatalf("file %d: %d rows instead of 2", i, n)
		}
		allocated := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
		for at := 32; at+4 <= len(file); at += 2 {
			damaged := bytes.Clone(file)
			binary.LittleEndian.PutUint32(damaged[at:], 0x7f000000)
			metrics.Read(allocated)
			before := allocated[0].Value.Uint64()
			n := rowsInFirstChunk(damaged)
			metrics.Read(allocated)
			if used := allocated[0].Value.Uint64() - before; n != 0 && n != 2 || used > 1<<30 {
				t.Errorf("file %d, damage at byte %d: %d rows, and %d bytes allocated", i, at, n, used)
			}
		}
	}
}

// A footer that lists one large batch in place of many small ones is refused, so opening a file takes time in proportion to its size.
func TestArrowFooterThatRepeatsABatch(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64}}, nil)
	var file bytes.Buffer
	w, err := ipc.NewFileWriter(&file, ipc.WithSchema(schema))
	if err != nil {
		t.Fatal(err)
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	sizes := []int{1000, 1, 1, 1}
	for _, n := range sizes {
		b.Field(0).AppendEmptyValues(n)
		rec := b.NewRecordBatch()
		if err := w.Write(rec); err != nil {
			t.Fatal(err)
		}
		rec.Release()
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	data := file.Bytes()
	firstBatch := 16 + binary.LittleEndian.Uint32(data[12:]) // it follows the magic number and the schema message
	clear(data[8:32])
	if n := rowsInFirstChunk(data); n != 10 {
		t.Fatalf("%d rows instead of 10", n)
	}
	const blockBytes = 24
	blocks := data[bytes.LastIndex(data, binary.LittleEndian.AppendUint64(nil, uint64(firstBatch))):]
	for i := range sizes {
		copy(blocks[i*blockBytes:], blocks[:blockBytes])
	}
	if n := rowsInFirstChunk(data); n != 0 {
		t.Errorf("the file gave %d rows", n)
	}
}
