package rows

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
)

// After a burst on two partitions, the newest rows are all scored, and the others still only as a sample. Slow rows are not delayed.
func TestTheEndOfABurstIsScored(t *testing.T) {
	const batch, batches = 250, 2000
	for _, rate := range []int{SampleAbove / 2, 4 * SampleAbove, 200 * SampleAbove} {
		synctest.Test(t, func(t *testing.T) {
			var r Reader
			in, out := make(chan tidemill.Batch), make(chan tidemill.Batch)
			go r.bursts.forward(t.Context(), in, out)
			go func() {
				for i := range int64(batches) {
					<-time.After(batch * time.Second / time.Duration(rate))
					rows := array.NewRecordBatch(arrow.NewSchema(nil, nil), nil, batch)
					in <- tidemill.Batch{Partition: int(i % 2), Range: tidemill.Range{First: i / 2 * batch, Next: (i/2 + 1) * batch}, Rows: rows, Appended: time.Now()}
				}
			}()
			began, scored := time.Now(), 0.0
			for i := range batches {
				b := <-out
				share, delay := r.SampleRate(b, false), time.Since(b.Appended)
				scored += share * batch
				switch {
				case b.Partition != i%2 || b.Range.First != int64(i/2*batch):
					t.Errorf("batch %d is out of order", i)
				case i >= batches-newestRows/batch && share < 1:
					t.Errorf("at %d rows/s, only %.2f of batch %d is scored", rate, share, i)
				case delay > 2*newestWait, delay > 0 && rate < SampleAbove:
					t.Errorf("at %d rows/s, batch %d waits for %v", rate, i, delay)
				}
			}
			if most := burstRows + taperRows + newestRows + SampleAbove*time.Since(began).Seconds(); scored > most {
				t.Errorf("at %d rows/s, %.0f rows are scored, want at most %.0f", rate, scored, most)
			}
		})
	}
}
