package windowed_test

import (
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// The number of pages levels off in a long log, and the windows keep their values. Neither late rows nor wrong times hold expiry back.
func TestPagesExpireBehindTheLog(t *testing.T) {
	const block, batch, hourMillis = 1 << 18, 1 << 14, 3_600_000
	p := compile(t, job(tidemill.MemorySpec{Name: "n", Count: "*", By: []string{"shop"}, Within: time.Hour}))
	expiring, whole := p.Pages(), p.Pages()
	expiring.Expires, whole.Expires = true, false
	count := func(m *windowed.Pages) (pages int) {
		m.Export(0, func(int, uint64, []float32) { pages++ })
		return pages
	}
	log := make([]payment, batch)
	for first := 0; first < 4*block; first += batch {
		for i := range log {
			log[i] = payment{shop: int64(i % 50), ms: 1_600_000_000_000 + int64(first+i)*1000}
		}
		log[7].ms -= 24 * hourMillis
		log[9].shop, log[9].ms = int64(100+first), 0
		rows := record(log)
		got, err := p.Batch(expiring, rows)
		if err != nil {
			t.Fatal(err)
		}
		want, err := p.Batch(whole, rows)
		if err != nil {
			t.Fatal(err)
		}
		if !array.RecordEqual(got, want) {
			t.Fatalf("the windows of the rows from %d on differ", first)
		}
	}
	if kept, all := count(expiring), count(whole); kept > all/3 {
		t.Errorf("%d of %d pages remain, want those of the last quarter of the log", kept, all)
	}
}
