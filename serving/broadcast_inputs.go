package serving

import (
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// An input with one row is used for all rows of its request. A client that ranks many candidates therefore sends the
// user's columns only once.

// chargeBroadcastMemory charges the request's memory account with the bytes needed to repeat its single-row inputs for all rows.
func chargeBroadcastMemory(inputs []Input, place []int, rows int, grown *Growth) error {
	for _, p := range place {
		if p == 0 || inputs[p-1].Shape[0] == int64(rows) {
			continue
		}
		t := &inputs[p-1]
		size := 8*t.elementCount() + len(t.Raw) + len(t.JSON)
		if t.Values != nil {
			size += len(t.Values.Data)
		}
		if err := grown.Add(int64(rows-1) * int64(size)); err != nil {
			return fmt.Errorf("input %s is repeated for %d rows: %w", Quote(t.Name), rows, err)
		}
	}
	return nil
}

// broadcastRow returns an array that repeats the single row of arr n times. It releases arr, and the caller releases the
// result.
func broadcastRow(arr arrow.Array, n int) (arrow.Array, error) {
	for arr.Len() < n {
		more := array.NewSlice(arr, 0, int64(min(arr.Len(), n-arr.Len())))
		longer, err := array.Concatenate([]arrow.Array{arr, more}, memory.DefaultAllocator)
		more.Release()
		arr.Release()
		arr = longer
		if err != nil {
			return nil, err
		}
	}
	return arr, nil
}
