package serving

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// listsOf decodes an input for a column of lists of integers, and prints its rows or the error.
func listsOf(t *testing.T, in Input) string {
	c, err := newInputColumn("c", arrow.ListOf(arrow.PrimitiveTypes.Int64))
	if err != nil {
		t.Fatal(err)
	}
	var arr arrow.Array
	if err = in.checkShape(100); err == nil {
		err = in.measureRowLengths()
	}
	if err == nil {
		arr, err = c.decodeToArrow(&in)
	}
	if err != nil {
		if !errors.Is(err, tidemill.ErrInvalid) {
			t.Fatalf("%v is not ErrInvalid", err)
		}
		return err.Error()
	}
	defer arr.Release()
	if int64(arr.Len()) != in.Shape[0] {
		t.Fatalf("%d rows for shape %v", arr.Len(), in.Shape)
	}
	return fmt.Sprint(arr)
}

func TestListsOfDifferentLengths(t *testing.T) {
	for _, c := range []struct {
		rows, width         int64
		data, lengths, want string
	}{
		{4, 2, `[null, [1, 2], [], [3]]`, "", "[(null) [1 2] [] [3]]"},
		{4, 2, `[1,2,3]`, "-1,2,0,1", "[(null) [1 2] [] [3]]"},
		{2, 0, `[null,null]`, "", "[(null) (null)]"},
		{2, 0, `[[],[]]`, "", "[[] []]"},
		{2, 0, `[]`, "", "[[] []]"},
		{2, 1, `[null,4]`, "", "[[(null)] [4]]"}, // in a flat array, the null is an element, not a missing list
		{2, 2, `[["5"],[null,6]]`, "", "[[5] [(null) 6]]"},
		{3, 2, `[[1],[],[2,2.5]]`, "", "row 2, element 1"},
		{2, 1, `[[1],[2,3]]`, "", "row 1 has 2 elements"},
		{2, 1, `[[1],2]`, "", "row 1 is not a list"},
		{1, 2, `[[[1],2]]`, "", "not nested"},
		{2, 1, `[[1]]`, "", "1 lists where the shape wants 2"},
		{1, 1, `[[1],[2]]`, "", "more lists"},
		{2, 2, `[1,2,3]`, "1,1", "more than 2 elements"},
		{2, 2, `[1]`, "1,-2", "not a valid list length"},
	} {
		if got := listsOf(t, Input{Shape: []int64{c.rows, c.width}, JSON: []byte(c.data), Lengths: c.lengths}); !strings.Contains(got, c.want) {
			t.Errorf("%s, lengths %q: %s, want %s", c.data, c.lengths, got, c.want)
		}
	}
	if got := listsOf(t, Input{Datatype: "INT8", Shape: []int64{3, 2}, Raw: []byte{1, 2, 3}, Lengths: "1,-1,2", Nulls: "1"}); got != "[[1] (null) [(null) 3]]" {
		t.Errorf("in binary: %s", got)
	}
}

func FuzzLists(f *testing.F) {
	f.Add(uint8(3), uint8(2), []byte(`[null,[1,"2"],[]]`), "")
	f.Add(uint8(2), uint8(2), []byte(`[1,2]`), "2,-1")
	f.Fuzz(func(t *testing.T, rows, width uint8, data []byte, lengths string) {
		listsOf(t, Input{Shape: []int64{int64(rows), int64(width)}, JSON: data, Lengths: lengths})
	})
}
