package file

import (
	"bytes"
	"encoding/csv"
	"math"
	"slices"
	"strconv"
	"testing"
	"time"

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

// A batch that is longer than a tile keeps each value and each null in its row.
func TestCSVOfALongBatch(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "text", Type: arrow.BinaryTypes.String},
		{Name: "float", Type: arrow.PrimitiveTypes.Float64},
		{Name: "time", Type: arrow.FixedWidthTypes.Timestamp_s},
	}, nil)
	b, want := array.NewRecordBuilder(memory.DefaultAllocator, schema), [][]string{{"text", "float", "time"}}
	for i := range tileCells {
		x := float64(i) / 7
		line := []string{strconv.Itoa(i) + `,"`, strconv.FormatFloat(x, 'f', -1, 64), time.Unix(int64(i), 0).UTC().Format(time.RFC3339)}
		b.Field(0).(*array.StringBuilder).AppendValues(line[:1], []bool{i%5 != 0})
		b.Field(1).(*array.Float64Builder).AppendValues([]float64{x}, []bool{i%5 != 1})
		b.Field(2).(*array.TimestampBuilder).AppendValues([]arrow.Timestamp{arrow.Timestamp(i)}, []bool{i%5 != 2})
		if i%5 < len(line) {
			line[i%5] = ""
		}
		want = append(want, line)
	}
	var out bytes.Buffer
	w, err := NewWriter(&out, CSV, schema, nil)
	if err != nil || w.Write(b.NewRecordBatch()) != nil || w.Close() != nil {
		t.Fatalf("the rows are not written: %v", err)
	}
	if lines, err := csv.NewReader(&out).ReadAll(); err != nil || !slices.EqualFunc(lines, want, slices.Equal) {
		t.Errorf("the %d lines differ from the rows: %v", len(lines), err)
	}
}
