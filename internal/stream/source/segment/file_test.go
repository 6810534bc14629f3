package segment

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A column without values stays so, whatever the reused memory has held.
func TestNullColumnsInReusedMemory(t *testing.T) {
	soil := func() {
		for size := 64; size < 1<<16; size += 64 {
			b := rows.Reused.Allocate(size)
			copy(b, bytes.Repeat([]byte{0xff}, size))
			rows.Reused.Free(b)
		}
	}
	const n = 2048
	schema := arrow.NewSchema([]arrow.Field{{Name: "x", Type: arrow.PrimitiveTypes.Int64, Nullable: true}}, nil)
	soil()
	rec := array.NewRecordBatch(schema, []arrow.Array{array.MakeArrayOfNull(rows.Cleared, schema.Field(0).Type, n)}, n)
	f, err := Create(filepath.Join(t.TempDir(), "segment"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	soil()
	if err := f.Add(rec, ""); err != nil {
		t.Fatal(err)
	}
	data := make([]byte, f.Contents[0].Bytes)
	if _, err := f.ReadAt(data, f.Contents.Position(0)); err != nil || f.Contents.Check(0, data) != nil {
		t.Fatal("the batch cannot be read: ", err)
	}
	got, err := rows.NewDecoder(schema, nil).Decode(data)
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		if !rec.Column(0).IsNull(i) || !got.Column(0).IsNull(i) {
			t.Fatalf("row %d has a value", i)
		}
	}
}
