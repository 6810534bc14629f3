package windowed_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// Regular rows read the label that is exactly one delay old, wherever it lies in its tile.
func TestLabelOfExactlyOneDelay(t *testing.T) {
	for _, c := range []struct{ step, phase, tile time.Duration }{
		{oneDay, 0, 12 * time.Hour}, {oneDay, 23 * time.Hour, oneDay}, {7 * oneDay, 0, 7 * oneDay}, {time.Hour, time.Minute, time.Hour},
	} {
		var log []payment
		for k := range int64(60) {
			log = append(log, payment{card: "a", ms: aMonday*dayMillis + c.phase.Milliseconds() + k*c.step.Milliseconds(), amount: float64(k)})
		}
		for delay, back := range map[time.Duration]int{c.step: 1, c.step + time.Millisecond: 2, 3 * c.step: 3} {
			p := compile(t, labelJob(tidemill.Delay{Time: delay}, tidemill.MemorySpec{Within: 14 * c.tile, Tile: c.tile, By: []string{"card"}}))
			got := remembered(t, p, p.Pages(), rand.New(rand.NewPCG(1, 2)), log)
			for i := back; i < len(log); i++ {
				if lag := valueAt(got, "lag", i); lag != float64(i-back) {
					t.Fatalf("%+v, delay %v: row %d reads the label of row %v", c, delay, i, lag)
				}
			}
		}
	}
}

// Events get the same values whether or not the labels that are younger than the delay are known, in a reader and in a worker.
func TestExactDelayLeaksNoLabel(t *testing.T) {
	const delay = 7 * time.Minute
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	log := make([]payment, 600)
	for i, ms := 0, int64(aMonday*dayMillis); i < len(log); i++ {
		ms += 30_000 * r.Int64N(4) // many rows have equal times, or lie exactly one delay apart
		log[i] = payment{card: []string{"a", "b"}[r.IntN(2)], ms: ms, amount: float64(r.IntN(100))}
		if r.IntN(10) == 0 {
			log[i].amount = math.NaN()
		}
	}
	p := compile(t, labelJob(tidemill.Delay{Time: delay}, tidemill.MemorySpec{Within: time.Hour, Tile: 5 * time.Minute, By: []string{"card"}}))
	want := remembered(t, p, p.Pages(), r, log)
	var asked windowed.Asked
	for s, at := newFakeServer(p), 0; at < len(log); at += 50 {
		same(t, "worker", p, at, s.batch(t, &asked, 0, record(log[at:at+50])), want, 0)
	}

	overLabel, _, err := p.Split()
	if err != nil {
		t.Fatal(err)
	}
	pages, looker, known := overLabel.Pages(), windowed.Looker{Request: true}, 0
	for i, row := range log {
		arrived := slices.IndexFunc(log, func(p payment) bool { return p.ms > row.ms-delay.Milliseconds() })
		if arrived > known {
			_, err = overLabel.Batch(pages, record(log[known:arrived]))
			known = arrived
		}
		if err != nil {
			t.Fatal(err)
		}
		got, err := overLabel.Look(&looker, []*windowed.Pages{pages}, asRequest(log[i:i+1]), 0)
		if err != nil {
			t.Fatal(err)
		}
		same(t, "request", overLabel, i, got, want, 0)
	}
}
