package rows

import (
	"encoding/json"
	"math"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"pgregory.net/rapid"
)

func TestJSON(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "id", Type: arrow.PrimitiveTypes.Int64}, {Name: "x", Type: arrow.PrimitiveTypes.Float64}, {Name: "f", Type: arrow.PrimitiveTypes.Float32},
		{Name: "at", Type: arrow.FixedWidthTypes.Timestamp_us}, {Name: "day", Type: arrow.FixedWidthTypes.Date32}, {Name: "a<b", Type: arrow.BinaryTypes.String},
		{Name: "l", Type: arrow.ListOf(arrow.PrimitiveTypes.Int64)}, {Name: "none", Type: arrow.BinaryTypes.String, Nullable: true},
	}, nil)
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	for _, x := range []float64{12.5, math.NaN()} {
		b.Field(0).(*array.Int64Builder).Append(math.MaxInt64)
		b.Field(1).(*array.Float64Builder).Append(x)
		b.Field(2).(*array.Float32Builder).Append(0.1)
		b.Field(3).(*array.TimestampBuilder).Append(1772344800500000)
		b.Field(4).(*array.Date32Builder).Append(20513)
		b.Field(5).(*array.StringBuilder).Append("\"Köln\" & \n")
		b.Field(6).(*array.ListBuilder).Append(true)
		b.Field(6).(*array.ListBuilder).ValueBuilder().(*array.Int64Builder).AppendValues([]int64{1, 2}, nil)
		b.Field(7).AppendNull()
	}
	rec := b.NewRecordBatch()
	defer rec.Release()
	for i, x := range []string{`12.5`, `"NaN"`} {
		want := `{"id":9223372036854775807,"x":` + x + `,"f":0.1,"at":"2026-03-01T06:00:00.5Z","day":"2026-03-01","a<b":"\"Köln\" & \n","l":[1,2],"none":null}`
		if got := string(AppendJSON(nil, rec, i)); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

// TestJSONOfAll checks that a row of any schema becomes a JSON object with a member for each column.
func TestJSONOfAll(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		schema := drawSchema(rt)
		rec := drawRows(rt, memory.DefaultAllocator, schema, 1)
		defer rec.Release()
		for i := range int(rec.NumRows()) {
			b := AppendJSON(nil, rec, i)
			var v map[string]any
			if err := json.Unmarshal(b, &v); err != nil || len(v) != schema.NumFields() {
				rt.Fatalf("%s: %v", b, err)
			}
			for k, f := range schema.Fields() {
				if (v[f.Name] == nil) != rec.Column(k).IsNull(i) {
					rt.Fatalf("%s: column %s", b, f.Name)
				}
			}
		}
	})
}
