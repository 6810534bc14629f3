package windowed_test

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// With WholeSums, workers, readers of the log and requests all compute the integer sums of snapshot format 4, and pages hold integers.
func TestWholeSums(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	p := compile(t, job(tidemill.MemorySpec{Name: "sum", Sum: "amount", By: []string{"card"}, Within: time.Hour}))
	pages, server := p.NewPagesWithLimit(10), newFakeServer(p)
	var asked windowed.Asked
	var looker windowed.Looker
	pages.WholeSums, asked.WholeSums = true, true
	var units int64
	for i := range 500 {
		amount := r.NormFloat64() * math.Pow10(r.IntN(18)-7) // amounts range from below one unit to above a tile's limit
		if s := units + int64(math.RoundToEven(amount*65536)); -1<<48 < s && s < 1<<48 {
			units = s
		}
		rows := record([]payment{{card: "a", amount: amount}})
		looked, err := p.Look(&looker, []*windowed.Pages{pages}, rows, 0)
		if err != nil {
			t.Fatal(err)
		}
		read, err := p.Batch(pages, rows)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := read.Column(6).(*array.Float64).Value(0), float64(units)/65536; got != want {
			t.Fatalf("row %d: sum %v, want %v", i, got, want)
		}
		same(t, "a request", p, 0, looked, read, i)
		same(t, "a worker", p, 0, server.batch(t, &asked, 0, rows), read, i)
		for _, page := range server.rows[0] {
			for _, word := range page {
				if word != float32(int32(word)) {
					t.Fatalf("row %d: the page has the word %v", i, word)
				}
			}
		}
	}
	if pages.Beyond == 0 {
		t.Error("no amount was too large for its tile")
	}
}
