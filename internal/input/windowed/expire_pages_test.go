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
		whole.KeepPagesOfThisBlock()
		want, err := p.Batch(whole, rows)
		if err != nil {
			t.Fatal(err)
		}
		if !array.RecordEqual(got, want) {
			t.Fatalf("the windows of the rows from %d on differ", first)
		}
	}
	if kept, all := countPages(expiring), countPages(whole); kept > all/3 {
		t.Errorf("%d of %d pages remain, want those of the last quarter of the log", kept, all)
	}
}

// A follower of a slow topic drops pages long before a block of rows is full. Rows that are late, but not older than all recent
// rows, keep their values. A wrong time in the future drops no page.
func TestFollowerOfSlowTopicExpiresPages(t *testing.T) {
	const batch, batches, minute = 1000, 100, 60_000
	s := job(tidemill.MemorySpec{Name: "n", Count: "*", By: []string{"shop"}, Within: time.Hour})
	p := compile(t, s)
	follower, whole := p.FollowerPages(), p.Pages()
	log := make([]payment, batch)
	for first := 0; first < batches*batch; first += batch {
		for i := range log {
			log[i] = payment{shop: int64(i % 10), ms: 1_600_000_000_000 + int64(first+i)/10*minute}
		}
		log[7].ms -= 24 * 60 * minute
		log[9].ms += 1000 * 60 * minute
		rows := record(log)
		got, err := p.Batch(follower, rows)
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
	if kept, all := countPages(follower), countPages(whole); kept > all/3 {
		t.Errorf("%d of %d pages remain", kept, all)
	}
}

func TestLagWithoutLimitDoesNotKeepOtherPages(t *testing.T) {
	shop := []string{"shop"}
	p := compile(t, job(tidemill.MemorySpec{Name: "ever", Lag: "cents", By: shop, Within: windowed.Unbounded}, tidemill.MemorySpec{Name: "recent", Lag: "cents", By: shop, Within: time.Hour}))
	m, log := p.FollowerPages(), make([]payment, 100_000)
	for i := range log {
		log[i].ms = 1_600_000_000_000 + int64(i)*60_000
	}
	if err := p.Note(m, record(log)); err != nil {
		t.Fatal(err)
	}
	if kept := countPages(m); kept > 200 {
		t.Errorf("%d of 1,250 pages remain", kept)
	}
}

func countPages(m *windowed.Pages) (pages int) {
	m.Export(0, func(int, uint64, []float32) { pages++ })
	return pages
}
