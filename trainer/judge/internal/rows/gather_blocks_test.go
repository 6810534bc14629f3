package rows

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

// offsetBatch returns a batch whose only column has the offsets of its rows.
func offsetBatch(partition int, first, next int64) tidemill.Batch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{{Name: "at", Type: arrow.PrimitiveTypes.Int64}}, nil))
	defer b.Release()
	for at := first; at < next; at++ {
		b.Field(0).(*array.Int64Builder).Append(at)
	}
	return tidemill.Batch{Partition: partition, Range: tidemill.Range{First: first, Next: next}, Rows: b.NewRecordBatch()}
}

func TestSmallBatchesAreGatheredIntoBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		from, to := make(chan tidemill.Batch), make(chan tidemill.Batch, 4)
		go gatherBlocks(ctx, from, to, 4, time.Minute)
		began := time.Now()
		for _, b := range []tidemill.Batch{offsetBatch(0, 0, 1), offsetBatch(1, 0, 2), offsetBatch(0, 1, 3), offsetBatch(0, 3, 5)} {
			from <- b
		}
		for partition, want := range []struct {
			offsets []int64
			after   time.Duration
		}{{[]int64{0, 1, 2, 3, 4}, 0}, {[]int64{0, 1}, time.Minute}} {
			b := <-to
			got := b.Rows.Column(0).(*array.Int64).Int64Values()
			if b.Partition != partition || !slices.Equal(got, want.offsets) || b.Range != (tidemill.Range{Next: int64(len(got))}) {
				t.Errorf("partition %d has the rows %v in %v", b.Partition, got, b.Range)
			}
			if waited := time.Since(began); waited != want.after {
				t.Errorf("partition %d has waited for %v", partition, waited)
			}
			b.Rows.Release()
		}
	})
}

func TestASampleHasWholeBlocks(t *testing.T) {
	all := offsetBatch(0, 0, 8000)
	defer all.Rows.Release()
	sample := sampleBlocks(all, 0.25, 8)
	defer sample.Rows.Release()
	n := int(sample.Rows.NumRows())
	if n < 1500 || n > 2500 {
		t.Fatalf("the sample has %d rows", n)
	}
	for i := range n {
		if sample.Offset(i)%8 != int64(i%8) {
			t.Fatalf("row %d has the offset %d", i, sample.Offset(i))
		}
	}
}
