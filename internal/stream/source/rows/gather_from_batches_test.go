package rows

import (
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"pgregory.net/rapid"
)

func TestGatherEqualsConcatAndTake(t *testing.T) {
	fields := []arrow.Field{
		{Name: "n", Type: arrow.PrimitiveTypes.Int32}, {Name: "s", Type: arrow.BinaryTypes.String}, {Name: "b", Type: arrow.FixedWidthTypes.Boolean},
		{Name: "small", Type: arrow.PrimitiveTypes.Int8}, {Name: "list", Type: arrow.ListOf(arrow.PrimitiveTypes.Int64)}, {Name: "late", Type: arrow.PrimitiveTypes.Float64},
	}
	for i := range fields {
		fields[i].Nullable = true
	}
	older := arrow.NewSchema(fields[:5], nil)
	fields[0].Type = arrow.PrimitiveTypes.Int64
	newer := arrow.NewSchema(fields, nil)
	var batches []arrow.RecordBatch
	for _, b := range []struct {
		schema *arrow.Schema
		text   string
	}{
		{older, `[{"n":1,"s":"","b":true,"small":1,"list":[1,2]},{"s":"a text of more than sixteen bytes"},{"n":3,"s":"c","b":false,"small":-3,"list":[]}]`},
		{newer, `[{"n":4,"s":"dd","b":true,"small":4,"list":[4],"late":0.5},{"n":5,"s":"eeeeeeeeeeeeeeee","b":true,"small":5,"list":[5,5],"late":1.5},{"n":6}]`},
		{newer, `[]`},
	} {
		rec, _, err := array.RecordFromJSON(memory.DefaultAllocator, b.schema, strings.NewReader(b.text))
		if err != nil {
			t.Fatal(err)
		}
		batches = append(batches, rec, rec.NewSlice(min(1, rec.NumRows()), rec.NumRows()))
	}
	rapid.Check(t, func(t *rapid.T) {
		from := rapid.Permutation(batches).Draw(t, "batches")
		var (
			every  []RowRef
			fitted []arrow.RecordBatch
		)
		for k, rec := range from {
			fit, err := NewSchemaConverter(newer, nil).Fit(rec)
			if err != nil {
				t.Fatal(err)
			}
			fitted = append(fitted, fit)
			for i := range rec.NumRows() {
				every = append(every, RowRef{int32(k), int32(i)})
			}
		}
		index := rapid.SliceOfN(rapid.IntRange(0, len(every)-1), 0, 40).Draw(t, "rows")
		var refs []RowRef
		for _, i := range index {
			refs = append(refs, every[i])
		}
		all, err := Concat(fitted, nil)
		if err != nil {
			t.Fatal(err)
		}
		want, err := TakeByIndex(all, index, nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, mem := range []memory.Allocator{nil, Reused} {
			got, err := GatherFromBatches(from, refs, mem)
			if err != nil || !array.RecordEqual(got, want) {
				t.Fatalf("got %v, want %v: %v", got, want, err)
			}
			got.Release()
		}
	})
}

func TestGatherLargeTextsAndUnreadColumns(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "large", Type: arrow.BinaryTypes.LargeString, Nullable: true}, {Name: "unread", Type: arrow.ListOf(arrow.BinaryTypes.String), Nullable: true},
		{Name: "required", Type: arrow.PrimitiveTypes.Int64},
	}, nil)
	parse := func(text string) arrow.RecordBatch {
		rec, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		return rec
	}
	rec := parse(`[{"large":"a","unread":["x"],"required":1},{"unread":[],"required":2},{"large":"","required":3},{"large":"long text","unread":["y"],"required":4}]`)
	want := parse(`[{"large":"long text","required":4},{"large":"a","required":1},{"required":2},{"large":"","required":3}]`)
	for _, mem := range []memory.Allocator{nil, Reused, Reused} { // the second use of the pool gets memory that is not cleared
		got, err := GatherColumns([]arrow.RecordBatch{rec, rec.NewSlice(1, 4)}, []RowRef{{1, 2}, {0, 0}, {1, 0}, {0, 2}}, Columns{Unread: map[string]bool{"unread": true, "required": true}}, mem)
		if err != nil || !array.RecordEqual(got, want) || Validate(got) != nil {
			t.Fatalf("got %v, want %v: %v", got, want, err)
		}
		got.Release()
	}
}
