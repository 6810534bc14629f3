package rows

import (
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

func TestListsWidenAsTheirElements(t *testing.T) {
	mem := memory.NewCheckedAllocator(memory.DefaultAllocator)
	defer mem.AssertSize(t, 0)
	ints, floats := arrow.PrimitiveTypes.Int32, arrow.PrimitiveTypes.Float64
	for _, pair := range [][2]arrow.DataType{
		{arrow.ListOf(ints), arrow.ListOf(floats)},
		{arrow.LargeListOf(ints), arrow.LargeListOf(floats)},
		{arrow.FixedSizeListOf(2, ints), arrow.FixedSizeListOf(2, floats)},
	} {
		if !CanWiden(pair[0], pair[1]) || CanWiden(pair[1], pair[0]) || CanWiden(pair[0], arrow.FixedSizeListOf(3, floats)) || CanWiden(ints, pair[1]) {
			t.Errorf("CanWiden is wrong for %v", pair)
		}
		whole, _, err := array.FromJSON(mem, pair[0], strings.NewReader(`[[9,9],[1,2],null,[3,null]]`))
		if err != nil {
			t.Fatal(err)
		}
		part := array.NewSlice(whole, 1, 4)
		wide := widenArray(part, pair[1], mem)
		if got := wide.String(); got != "[[1 2] (null) [3 (null)]]" || !arrow.TypeEqual(wide.DataType(), pair[1]) {
			t.Errorf("%v: %s", pair, got)
		}
		ReleaseAll([]arrow.Array{whole, part, wide})
	}
}
