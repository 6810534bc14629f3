package windowed_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// The aggregates "lag" and "since" refer to the latest earlier row by event time.
// They are null if three rows with later times in the same tile arrived first.
func TestLagByEventTime(t *testing.T) {
	const within, tile = time.Hour, 300_000
	seed := testrun.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	log := make([]payment, 900)
	for i := range log { // use event times around 1970, some of them equal
		log[i] = payment{card: fmt.Sprint(r.IntN(3)), cents: int64(i), ms: (int64(i-450) - r.Int64N(20)*r.Int64N(2)) * 20_000}
	}
	s := job(tidemill.MemorySpec{Name: "lag", Lag: "cents", By: []string{"card"}, Within: within}, tidemill.MemorySpec{Name: "gap", Since: "*", By: []string{"card"}, Within: within})
	p := compile(t, s)
	got, pages, looker := remembered(t, p, p.Pages(), r, log), p.Pages(), windowed.Looker{}
	tileOf := func(ms int64) int64 { return (ms + 1000*tile) / tile }
	for i, row := range log {
		best, later, inTile := -1, 0, 0
		for k, o := range log[:i] {
			if o.card != row.card || tileOf(o.ms) > tileOf(row.ms) || tileOf(o.ms) < tileOf(row.ms)-12 {
				continue
			}
			if tileOf(o.ms) == tileOf(row.ms) {
				inTile++
			}
			if o.ms > row.ms {
				later++
			} else if best < 0 || o.ms >= log[best].ms {
				best = k
			}
		}
		want := [2]string{"(null)", "(null)"}
		if best >= 0 && (later < 3 || inTile == 3) {
			want = [2]string{fmt.Sprint(best), fmt.Sprint((row.ms - log[best].ms) / 1000)}
		}
		asked, err := p.Look(&looker, []*windowed.Pages{pages}, record(log[i:i+1]), 0)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := p.Batch(pages, record(log[i:i+1])); err != nil {
			t.Fatal(err)
		}
		for k, want := range want {
			if have, request := got.Column(schema.NumFields()+k).ValueStr(i), asked.Column(schema.NumFields()+k).ValueStr(0); have != want || request != want {
				t.Fatalf("seed %d, row %d: column %d is %s, and %s in a request; want %s", seed, i, k, have, request, want)
			}
		}
	}
}
