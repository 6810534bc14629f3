package file

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	ext "github.com/apache/arrow-go/v18/arrow/extensions"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

// foreign returns an Arrow file with column types that other programs use. It has two rows, and the second is all
// nulls.
func foreign(t *testing.T) []byte {
	t.Helper()
	fields := []arrow.Field{
		{Name: "category", Type: &arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int8, ValueType: arrow.BinaryTypes.LargeString}},
		{Name: "view", Type: arrow.BinaryTypes.StringView},
		{Name: "price", Type: &arrow.Decimal128Type{Precision: 10, Scale: 2}},
		{Name: "id", Type: ext.NewUUIDType()},
		{Name: "map", Type: arrow.MapOf(arrow.BinaryTypes.String, arrow.PrimitiveTypes.Int64)},
		{Name: "none", Type: arrow.Null},
		{Name: "half", Type: arrow.FixedWidthTypes.Float16},
		{Name: "either", Type: arrow.SparseUnionOf([]arrow.Field{{Name: "a", Type: arrow.PrimitiveTypes.Int64}}, []arrow.UnionTypeCode{0})},
		{Name: "n", Type: arrow.PrimitiveTypes.Int32},
	}
	values := []string{"shoes", "x", "12.34", "0f0e0d0c-0b0a-0908-0706-050403020100", `[{"key":"k","value":7}]`, "", "1.5", "[0,5]", "7"}
	for i := range fields {
		fields[i].Nullable = true
	}
	schema := arrow.NewSchema(fields, nil)
	cols := make([]arrow.Array, len(fields))
	for i, f := range fields {
		if d, ok := f.Type.(*arrow.DictionaryType); ok {
			index, names := array.NewInt8Builder(memory.DefaultAllocator), array.NewLargeStringBuilder(memory.DefaultAllocator)
			names.AppendValues([]string{"coats", values[i]}, nil)
			index.AppendValues([]int8{1, 0}, []bool{true, false})
			cols[i] = array.NewDictionaryArray(d, index.NewArray(), names.NewArray())
			continue
		}
		b := array.NewBuilder(memory.DefaultAllocator, f.Type)
		if f.Type.ID() == arrow.NULL {
			b.AppendNull()
		} else if err := b.AppendValueFromString(values[i]); err != nil {
			t.Fatal(f.Name, err)
		}
		b.AppendNull()
		cols[i] = b.NewArray()
	}
	var w bytes.Buffer
	f, err := ipc.NewFileWriter(&w, ipc.WithSchema(schema))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Write(array.NewRecordBatch(schema, cols, 2)), f.Close()); err != nil {
		t.Fatal(err)
	}
	return w.Bytes()
}

// Types that topics do not support are converted. A column that cannot be converted is omitted, with a warning that
// names it.
func TestForeignTypes(t *testing.T) {
	rs, err := OpenRows("x.arrow", bytes.NewReader(foreign(t)), Options{Mem: checked(t)})
	if err != nil {
		t.Fatal(err)
	}
	defer rs.Close()
	want := "category:utf8 view:utf8 price:float64 id:utf8 map:list<item: struct<key: utf8, value: int64 nullable>, nullable> none:utf8 half:float32 n:int32"
	if got := types(rs.Schema()); got != want {
		t.Errorf("schema %s, want %s", got, want)
	}
	rows := []string{`0: shoes|x|12.34|0f0e0d0c-0b0a-0908-0706-050403020100|[{"key":"k","value":7}]|(null)|1.5|7`, "1: (null)" + strings.Repeat("|(null)", 7)}
	if got, err := all(rs, 10); err != nil || fmt.Sprintf("%q", got) != fmt.Sprintf("%q", rows) {
		t.Errorf("rows\n%q, %v, want\n%q", got, err, rows)
	}
	if d := DetectedLayoutOf(rs); len(d.Warnings) != 1 || !strings.Contains(d.Warnings[0], `column "either" is left out`) {
		t.Errorf("said %q", d.Warnings)
	}
}

// Declared column types also apply to formats that store their own types.
func TestDescribedTypes(t *testing.T) {
	described := []ColumnType{{Name: "price", Type: arrow.BinaryTypes.String}, {Name: "n", Type: arrow.PrimitiveTypes.Float64}, {Name: "map"}, {Name: "view", Type: arrow.BinaryTypes.String}}
	rs, err := OpenRows("x.arrow", bytes.NewReader(foreign(t)), Options{Mem: checked(t), Columns: described})
	if err != nil {
		t.Fatal(err)
	}
	defer rs.Close()
	if got := types(rs.Schema()); !strings.Contains(got, "price:utf8") || !strings.Contains(got, "n:float64") || strings.Contains(got, "map") {
		t.Errorf("schema %s", got)
	}
	if got, err := all(rs, 10); err != nil || !strings.Contains(got[0], "|12.34|") {
		t.Errorf("%q, %v", got, err)
	}
	described = append(described, ColumnType{Name: "prize", Type: arrow.PrimitiveTypes.Int64, Place: tidemill.Place{File: "types", Line: 5}})
	if _, err := OpenRows("x.arrow", bytes.NewReader(foreign(t)), Options{Columns: described}); err == nil || !strings.Contains(err.Error(), `types:5: x.arrow has no column "prize" (did you mean "price"?)`) {
		t.Errorf("%v", err)
	}
}
