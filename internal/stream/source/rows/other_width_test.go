package rows

import (
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

func TestWithWidthsOf(t *testing.T) {
	text, largeText := arrow.BinaryTypes.String, arrow.BinaryTypes.LargeString
	for _, c := range []struct {
		a, b   arrow.DataType
		values string
	}{
		{text, largeText, `["first", "", null, "é"]`},
		{arrow.BinaryTypes.Binary, arrow.BinaryTypes.LargeBinary, `["AAE=", "/w==", null, ""]`},
		{arrow.ListOf(text), arrow.LargeListOf(largeText), `[["a"], ["b", null], null, []]`},
		{arrow.ListOf(largeText), arrow.ListOf(text), `[["a"], ["b", "c"], null, []]`},
		{arrow.FixedSizeListOf(1, text), arrow.FixedSizeListOf(1, largeText), `[["a"], ["b"], null, ["c"]]`},
		{arrow.ListOf(arrow.PrimitiveTypes.Int64), arrow.LargeListOf(arrow.PrimitiveTypes.Int64), `[[1], [2, 3], null, []]`},
	} {
		mem := memory.NewCheckedAllocator(memory.DefaultAllocator)
		withoutFirstRow := func(typ arrow.DataType) arrow.RecordBatch {
			all, _, err := array.FromJSON(mem, typ, strings.NewReader(c.values))
			if err != nil {
				t.Fatal(err)
			}
			defer all.Release()
			rest := array.NewSlice(all, 1, 4)
			defer rest.Release()
			return array.NewRecordBatch(arrow.NewSchema([]arrow.Field{{Name: "x", Type: typ, Nullable: true}}, nil), []arrow.Array{rest}, 3)
		}
		a, b := withoutFirstRow(c.a), withoutFirstRow(c.b)
		for _, pair := range [][2]arrow.RecordBatch{{a, b}, {b, a}} {
			got, err := WithWidthsOf(pair[1].Schema(), pair[0])
			if err != nil {
				t.Fatal(err)
			}
			if !array.RecordEqual(got, pair[1]) {
				t.Errorf("got %v, want %v", got, pair[1])
			}
			got.Release()
		}
		a.Release()
		b.Release()
		mem.AssertSize(t, 0)
	}
	if DifferInWidth(text, arrow.BinaryTypes.LargeBinary) || DifferInWidth(arrow.ListOf(text), largeText) {
		t.Error("types with other values differ only in width")
	}
}
