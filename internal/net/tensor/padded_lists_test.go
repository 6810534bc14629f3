package tensor

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

func TestPaddingIsNoItem(t *testing.T) {
	lists, _, err := array.FromJSON(memory.DefaultAllocator, arrow.ListOf(arrow.PrimitiveTypes.Int64), strings.NewReader(`[[0], [-1, 0]]`))
	if err != nil {
		t.Fatal(err)
	}
	elements, _, _ := FlattenAndPadLists(lists.(*array.List))
	datatype, raw, _ := Encode(elements)
	MarkPadding(datatype, raw, elements)
	if got := arrow.GetData[int64](raw); !slices.Equal(got, []int64{0, math.MinInt64, -1, 0}) {
		t.Errorf("the tensor holds %v", got)
	}
}
