package parquet

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

func written(t testing.TB, n int) []byte {
	t.Helper()
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "id", Type: arrow.PrimitiveTypes.Int64},
		{Name: "name", Type: arrow.BinaryTypes.String, Nullable: true},
	}, nil)
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	for i := range n {
		b.Field(0).(*array.Int64Builder).Append(int64(i))
		if i%3 == 0 {
			b.Field(1).AppendNull()
		} else {
			b.Field(1).(*array.StringBuilder).Append("x")
		}
	}
	rec := b.NewRecordBatch()
	var w bytes.Buffer
	pw, err := pqarrow.NewFileWriter(schema, &w, parquet.NewWriterProperties(parquet.WithMaxRowGroupLength(100)), pqarrow.DefaultWriterProps())
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(pw.Write(rec), pw.Close()); err != nil {
		t.Fatal(err)
	}
	return w.Bytes()
}

func TestRead(t *testing.T) {
	const n = 1000
	rs, err := file.OpenRows("x.parquet", bytes.NewReader(written(t, n)), file.Options{Parquet: Open})
	if err != nil {
		t.Fatal(err)
	}
	defer rs.Close()
	next := int64(0)
	for {
		c, err := rs.Next(64)
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if c.First != next {
			t.Fatalf("rows from %d where %d was next", c.First, next)
		}
		for i := range int(c.Rows.NumRows()) {
			if id := c.Rows.Column(0).(*array.Int64).Value(i); id != next || c.Rows.Column(1).IsNull(i) != (id%3 == 0) {
				t.Fatalf("row %d: %d %s", next, id, c.Rows.Column(1).ValueStr(i))
			}
			next++
		}
		c.Rows.Release()
	}
	if next != n {
		t.Errorf("%d rows, want %d", next, n)
	}
}

// Categories, as pandas writes them, are read as their values.
func TestDictionaries(t *testing.T) {
	mem := memory.NewCheckedAllocator(memory.DefaultAllocator)
	defer mem.AssertSize(t, 0)
	text := &arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int8, ValueType: arrow.BinaryTypes.String}
	schema := arrow.NewSchema([]arrow.Field{{Name: "c", Type: text, Nullable: true}, {Name: "d", Type: text, Nullable: true}}, nil)
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	for _, s := range []string{"x", "y", "", "x"} {
		for k := range 2 {
			if s == "" {
				b.Field(k).AppendNull()
			} else if err := b.Field(k).(*array.BinaryDictionaryBuilder).AppendString(s); err != nil {
				t.Fatal(err)
			}
		}
	}
	var w bytes.Buffer
	pw, err := pqarrow.NewFileWriter(schema, &w, nil, pqarrow.NewArrowWriterProperties(pqarrow.WithStoreSchema()))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(pw.Write(b.NewRecordBatch()), pw.Close()); err != nil {
		t.Fatal(err)
	}
	rs, err := file.OpenRows("x.parquet", bytes.NewReader(w.Bytes()), file.Options{Parquet: Open, Mem: mem})
	if err != nil {
		t.Fatal(err)
	}
	defer rs.Close()
	c, err := rs.Next(100)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Rows.Release()
	for k, col := range c.Rows.Columns() {
		if got := fmt.Sprint(col); got != `["x" "y" (null) "x"]` || col.DataType().ID() != arrow.STRING {
			t.Errorf("column %d is %s %s", k, col.DataType(), got)
		}
	}
}

func TestDamaged(t *testing.T) {
	whole := written(t, 10)
	for _, b := range [][]byte{[]byte("PAR1"), whole[:len(whole)/2], bytes.Repeat([]byte("PAR1"), 100)} {
		if _, err := file.OpenRows("x.parquet", bytes.NewReader(b), file.Options{Parquet: Open}); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%d bytes: %v", len(b), err)
		}
	}
}

// FuzzDamage checks that a file with a changed byte either yields readable rows or is refused.
func FuzzDamage(f *testing.F) {
	f.Add(written(f, 300), 0, byte(0))
	f.Fuzz(func(t *testing.T, b []byte, at int, flip byte) {
		if b = bytes.Clone(b); at >= 0 && at < len(b) {
			b[at] ^= flip
		}
		rs, err := file.OpenRows("x.parquet", bytes.NewReader(b), file.Options{Parquet: Open})
		if err != nil {
			return
		}
		defer rs.Close()
		for {
			c, err := rs.Next(64)
			if err != nil {
				return
			}
			for _, col := range c.Rows.Columns() {
				for i := range col.Len() {
					_ = col.ValueStr(i)
				}
			}
			c.Rows.Release()
		}
	})
}

// Legacy INT96 times are read correctly beyond the year 2262, where nanosecond timestamps end.
func TestOldTimes(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "a", Type: arrow.PrimitiveTypes.Int64}, {Name: "at", Type: arrow.FixedWidthTypes.Timestamp_ns, Nullable: true}, {Name: "b", Type: arrow.PrimitiveTypes.Int64}}, nil)
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	const n = 20_000
	for i := range n {
		b.Field(0).(*array.Int64Builder).Append(int64(i))
		if i%3 == 0 {
			b.Field(1).AppendNull()
		} else {
			b.Field(1).(*array.TimestampBuilder).Append(arrow.Timestamp(i) * 86_400_000_000_000)
		}
		b.Field(2).(*array.Int64Builder).Append(int64(-i))
	}
	var w bytes.Buffer
	pw, err := pqarrow.NewFileWriter(schema, &w, parquet.NewWriterProperties(parquet.WithMaxRowGroupLength(3000), parquet.WithDictionaryDefault(false)), pqarrow.NewArrowWriterProperties(pqarrow.WithDeprecatedInt96Timestamps(true)))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(pw.Write(b.NewRecordBatch()), pw.Close()); err != nil {
		t.Fatal(err)
	}
	// Row 1 is 1970-01-02, the day after Julian day 2440588. Patch it to a day in the year 9999.
	day := []byte{0, 0, 0, 0, 0, 0, 0, 0, 0x8D, 0x3D, 0x25, 0}
	if bytes.Count(w.Bytes(), day) == 0 {
		t.Fatal("the file has no INT96 times")
	}
	file9999 := bytes.Replace(w.Bytes(), day, []byte{0, 0, 0, 0, 0, 0, 0, 0, 0x2C, 0xFE, 0x51, 0}, 1)
	mem := memory.NewCheckedAllocator(memory.DefaultAllocator)
	defer mem.AssertSize(t, 0)
	rs, err := file.OpenRows("x.parquet", bytes.NewReader(file9999), file.Options{Parquet: Open, Mem: mem})
	if err != nil {
		t.Fatal(err)
	}
	defer rs.Close()
	at := 0
	for {
		c, err := rs.Next(1000)
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		for i := range int(c.Rows.NumRows()) {
			col := c.Rows.Column(1).(*array.Timestamp)
			if c.Rows.Column(0).(*array.Int64).Value(i) != int64(at) || c.Rows.Column(2).(*array.Int64).Value(i) != int64(-at) || col.IsNull(i) != (at%3 == 0) {
				t.Fatalf("row %d is %v", at, c.Rows)
			}
			if v := int64(col.Value(i)); at%3 != 0 && at != 1 && v != int64(at)*86_400_000_000 {
				t.Fatalf("row %d has %d", at, v)
			}
			if at == 1 && col.Value(i).ToTime(arrow.Microsecond).Year() != 9999 {
				t.Errorf("row 1 is of %v", col.Value(i).ToTime(arrow.Microsecond))
			}
			at++
		}
		c.Rows.Release()
	}
	if at != n {
		t.Errorf("%d rows, want %d", at, n)
	}
}
