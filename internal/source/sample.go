package source

import (
	"context"
	"errors"
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// places is the number of positions in a topic at which Sample reads rows.
const places = 8

// Sample calls f with a sample of a topic's rows, in offset order. The argument most is the maximum number of rows.
// Each partition contributes the same number of rows, read at several positions. f must retain any record that it
// keeps.
func Sample(ctx context.Context, topic Topic, info Info, most int64, f func(partition int, rec arrow.RecordBatch)) error {
	left, partitions := most, int64(info.Partitions)
	for p := range info.Partitions {
		first, next := info.First[p], info.Next[p]
		want := min(left/(partitions-int64(p)), next-first)
		left -= want
		if want <= 0 {
			continue
		}
		places := max(1, places/partitions)
		if want == next-first || want < 2*places {
			places = 1
		}
		for k := range places {
			// Divide the partition into equal parts and read the first rows of each.
			part := tidemill.Range{First: first + (next-first)*k/places, Next: first + (next-first)*(k+1)/places}
			for b, err := range ScanHead(ctx, topic, p, part, want/places, math.MaxInt) {
				if errors.Is(err, tidemill.ErrNotFound) { // retention has deleted the rows meanwhile
					break
				}
				if err != nil {
					return err
				}
				f(p, b.Rows)
			}
		}
	}
	return nil
}
