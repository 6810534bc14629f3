package file

import (
	"bytes"
	"encoding/csv"
	"math"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// Text that a spreadsheet would evaluate gets an apostrophe, in headers and in each type of text column. Numbers stay as they are.
func TestCSVHasNoFormulas(t *testing.T) {
	for text, want := range map[string]string{
		"=2+2": "'=2+2", "+A1": "'+A1", "-2+3": "'-2+3", "@SUM(A1)": "'@SUM(A1)", "\t=1": "'\t=1", "\r=1": "'\r=1", "  =1": "'  =1", "-": "'-", "-1\n=2": "'-1\n=2",
		"-5": "-5", "+1.5e-3": "+1.5e-3", "a=b": "a=b", "'x": "'x", " ": " ",
	} {
		schema := arrow.NewSchema([]arrow.Field{
			{Name: text, Type: arrow.BinaryTypes.String},
			{Name: "large", Type: arrow.BinaryTypes.LargeString},
			{Name: "int", Type: arrow.PrimitiveTypes.Int64},
			{Name: "float", Type: arrow.PrimitiveTypes.Float64},
			{Name: "coded", Type: &arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int8, ValueType: arrow.BinaryTypes.String}},
		}, nil)
		b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
		b.Field(0).(*array.StringBuilder).Append(text)
		b.Field(1).(*array.LargeStringBuilder).Append(text)
		b.Field(2).(*array.Int64Builder).Append(-7)
		b.Field(3).(*array.Float64Builder).Append(math.Inf(-1))
		b.Field(4).(*array.BinaryDictionaryBuilder).AppendString("=1")
		rec := b.NewRecordBatch()
		var out bytes.Buffer
		w, err := NewWriter(&out, CSV, schema, nil)
		if err != nil || w.Write(rec) != nil || w.Close() != nil {
			t.Fatalf("%q is not written: %v", text, err)
		}
		rec.Release()
		b.Release()
		lines, err := csv.NewReader(&out).ReadAll()
		if err != nil || lines[0][0] != want || !slices.Equal(lines[1], []string{want, want, "-7", "-Inf", "'=1"}) {
			t.Errorf("%q is written as %q, %v", text, lines, err)
		}
	}
}
