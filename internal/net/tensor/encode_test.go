package tensor

import (
	"bytes"
	"encoding/binary"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// The encoding of a time does not depend on the column's unit, because the serving model's column may have a different
// unit.
func TestTimesAreText(t *testing.T) {
	at := time.Date(2026, 3, 1, 12, 30, 15, 250_000_000, time.UTC)
	for _, unit := range []arrow.TimeUnit{arrow.Second, arrow.Millisecond, arrow.Microsecond, arrow.Nanosecond} {
		b := array.NewTimestampBuilder(memory.DefaultAllocator, &arrow.TimestampType{Unit: unit})
		v, err := arrow.TimestampFromTime(at, unit)
		if err != nil {
			t.Fatal(err)
		}
		b.Append(v)
		col := b.NewArray()
		datatype, raw, err := Encode(col)
		col.Release()
		b.Release()
		want := at
		if unit == arrow.Second {
			want = at.Truncate(time.Second)
		}
		if text := want.Format(time.RFC3339Nano); err != nil || datatype != "BYTES" || int(binary.LittleEndian.Uint32(raw)) != len(text) || string(raw[4:]) != text {
			t.Errorf("%v: %s %q, %v; want %s", unit, datatype, raw, err, text)
		}
	}
}

// Encode accepts the various column types that input files can have.
func TestTypes(t *testing.T) {
	words := &arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int8, ValueType: arrow.BinaryTypes.String}
	i64, f32, text, day := []byte{7, 0, 0, 0, 0, 0, 0, 0}, []byte{0, 0, 0xe0, 0x40}, []byte("\x01\x00\x00\x007"), []byte("\x0a\x00\x00\x001970-01-08")
	for _, c := range []struct {
		of       arrow.DataType
		value    string
		datatype string
		raw      []byte
	}{
		{arrow.PrimitiveTypes.Int8, "7", "INT64", i64}, {arrow.PrimitiveTypes.Int16, "7", "INT64", i64},
		{arrow.PrimitiveTypes.Int32, "7", "INT64", i64}, {arrow.PrimitiveTypes.Int64, "7", "INT64", i64},
		{arrow.PrimitiveTypes.Uint8, "7", "INT64", i64}, {arrow.PrimitiveTypes.Uint16, "7", "INT64", i64},
		{arrow.PrimitiveTypes.Uint32, "7", "INT64", i64}, {arrow.PrimitiveTypes.Uint64, "7", "UINT64", i64},
		{arrow.FixedWidthTypes.Float16, "7", "FP32", f32}, {arrow.PrimitiveTypes.Float32, "7", "FP32", f32},
		{arrow.PrimitiveTypes.Float64, "7", "FP64", []byte{0, 0, 0, 0, 0, 0, 0x1c, 0x40}},
		{arrow.FixedWidthTypes.Boolean, "true", "BOOL", []byte{1}},
		{arrow.BinaryTypes.String, "7", "BYTES", text}, {arrow.BinaryTypes.LargeString, "7", "BYTES", text},
		{arrow.BinaryTypes.StringView, "7", "BYTES", text}, {words, "7", "BYTES", text},
		{arrow.BinaryTypes.Binary, "Nw==", "BYTES", text}, {&arrow.FixedSizeBinaryType{ByteWidth: 1}, "Nw==", "BYTES", text},
		{arrow.FixedWidthTypes.Date32, "1970-01-08", "BYTES", day}, {arrow.FixedWidthTypes.Date64, "1970-01-08", "BYTES", day},
	} {
		b := array.NewBuilder(memory.DefaultAllocator, c.of)
		if err := b.AppendValueFromString(c.value); err != nil {
			t.Fatalf("%v: %v", c.of, err)
		}
		col := b.NewArray()
		datatype, raw, err := Encode(col)
		col.Release()
		b.Release()
		if err != nil || datatype != c.datatype || !bytes.Equal(raw, c.raw) {
			t.Errorf("%v is sent as %s %q, %v; want %s %q", c.of, datatype, raw, err, c.datatype, c.raw)
		}
	}
}
