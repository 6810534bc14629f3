package lookup

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// Blocks of all levels give the summary of their rows, also after late rows have moved them. An interval needs few of them.
func TestBlocksAgreeWithRows(t *testing.T) {
	const n = 20_000
	r, h := rand.New(rand.NewPCG(testrun.Seed(t), 1)), new(history)
	for i := range int64(n) {
		at := i - r.Int64N(2)*r.Int64N(500)
		o := Origin{Arrivals: []int64{i}}
		h.rows = append(h.rows, row(binary.LittleEndian.AppendUint64(o.appendHeader(nil, 0, at, 0), math.Float64bits(float64(r.IntN(100))))))
		if r.IntN(300) == 0 || i == n-1 {
			h.summarizeFrom(h.merge())
		}
	}
	for range 200 {
		from, to, arrival := r.Int64N(n/2), r.Int64N(n), r.Int64N(2*n)
		var want summary
		for _, row := range h.rows {
			if row.time() >= from && row.time() <= to && row.arrival() <= arrival {
				want.add(new(summaryOf(row)))
			}
		}
		if got, _ := h.summarize(from, to, arrival); got != want {
			t.Fatalf("from %d to %d as of %d: %+v, want %+v", from, to, arrival, got, want)
		}
	}
	steps := 0
	for i := 1; i < n; steps++ {
		if block := h.largestBlock(i, n, math.MaxInt64); block != nil {
			i += int(block.rows)
		} else {
			i++
		}
	}
	if steps > 70 {
		t.Errorf("an interval of %d rows takes %d steps", n, steps)
	}
}
