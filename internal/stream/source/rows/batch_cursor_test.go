package rows

import (
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

func TestCursorThatAvoidsCopiesJoinsOnlySmallAppends(t *testing.T) {
	appended := map[int64]arrow.RecordBatch{}
	end := int64(0)
	for _, n := range []int64{10, 12, 2, 3, 10, 1} {
		appended[end] = numberedRows(numbersFrom(end, n))
		end += n
	}
	fetch := func(pos int64) (RowsOfOneAppend, bool) {
		rec, found := appended[pos]
		if found {
			rec.Retain()
		}
		return RowsOfOneAppend{First: pos, Rows: rec}, found
	}
	c := NewBatchCursor(0, 0, nil)
	defer c.Close()
	c.AvoidCopies(10)
	var sizes []int64
	for c.Position() < end {
		b, ok, err := c.Next(100, fetch, func() *arrow.Schema { return numberAndText })
		if !ok || err != nil {
			t.Fatalf("no rows at offset %d: %v", c.Position(), err)
		}
		n := b.Rows.NumRows()
		if !array.RecordEqual(b.Rows, numberedRows(numbersFrom(b.Range.First, n))) {
			t.Errorf("offsets %v have the rows %v", b.Range, b.Rows)
		}
		if whole := appended[b.Range.First]; whole.NumRows() == n && whole != b.Rows {
			t.Errorf("offsets %v were copied", b.Range)
		}
		sizes = append(sizes, n)
	}
	if want := []int64{10, 12, 15, 1}; !slices.Equal(sizes, want) {
		t.Errorf("batches of %v rows, want %v", sizes, want)
	}
}
