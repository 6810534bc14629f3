package tidemill_test

import (
	"testing"

	"github.com/tidemill/tidemill"
)

// BatchesAt gives the same batches from any starting point, and their sizes grow as the spec prescribes.
func TestBatchesAt(t *testing.T) {
	for name, s := range map[string]tidemill.TrainSpec{
		"doubling": {Batch: 100, FirstBatch: 3}, "by one": {Batch: 32, FirstBatch: 1, Growth: 32}, "as they are": {Batch: 7},
		"resting": {Batch: 128, FirstBatch: 1, Growth: 32, Rest: 32}, "never past the rest": {Batch: 20, FirstBatch: 1, Growth: 32, Rest: 32},
	} {
		t.Run(name, func(t *testing.T) {
			var rows, last int64
			for rows < 200_000 {
				size, count := s.BatchesAt(rows)
				if size < last || size < 1 || size > int64(s.Batch) || count < 1 {
					t.Fatalf("after %d rows: %d batches of %d, before of %d", rows, count, size, last)
				}
				if count > 1 { // one batch later, the size is the same and the count is one lower
					if again, left := s.BatchesAt(rows + size); again != size || left != count-1 && count < 1<<40 {
						t.Fatalf("after %d rows: %d batches of %d, then %d of %d", rows, count, size, left, again)
					}
				}
				if s.Growth > 0 && rows < tidemill.RestGrowth*64 && size != min(int64(s.Batch), 32, 1+rows/int64(s.Growth)) {
					t.Fatalf("after %d rows: batches of %d", rows, size)
				}
				last = size
				rows += size * min(count, 50)
			}
			if last != int64(s.Batch) {
				t.Errorf("batches end at %d rows", last)
			}
		})
	}
}
