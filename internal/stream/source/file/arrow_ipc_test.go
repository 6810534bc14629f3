package file

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// A file whose schema can be read only from its footer gives its rows. A huge length anywhere in it does not exhaust memory.
func TestArrowFooterWithHugeLengths(t *testing.T) {
	meta := arrow.NewMetadata([]string{"k"}, []string{"v"})
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "l", Type: arrow.ListOf(arrow.PrimitiveTypes.Int64), Metadata: meta},
		{Name: "d", Type: &arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int32, ValueType: arrow.BinaryTypes.String}},
	}, &meta)
	rec, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(`[{"l": [1], "d": "x"}, {"l": [], "d": "y"}]`))
	if err != nil {
		t.Fatal(err)
	}
	defer rec.Release()
	countRows := func(data []byte) int64 {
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
	for _, option := range []ipc.Option{ipc.WithSchema(schema), ipc.WithLZ4()} {
		var file bytes.Buffer
		w, err := ipc.NewFileWriter(&file, ipc.WithSchema(schema), option)
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Write(rec); err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		clear(file.Bytes()[8:32]) // the start of the schema message
		if n := countRows(file.Bytes()); n != 2 {
			t.Fatalf("%d rows instead of 2", n)
		}
		for at := 32; at+4 <= file.Len(); at += 2 {
			damaged := bytes.Clone(file.Bytes())
			binary.LittleEndian.PutUint32(damaged[at:], 0x7f000000)
			if n := countRows(damaged); n != 0 && n != 2 {
				t.Errorf("damage at byte %d: %d rows", at, n)
			}
		}
	}
}
