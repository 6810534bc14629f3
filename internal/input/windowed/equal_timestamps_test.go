package windowed_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// pagesOfItems returns a log in time order in which up to five rows in a row have one card and one time.
func pagesOfItems(r *rand.Rand, n int) (log []payment) {
	for now := int64(1_700_000_000_000); len(log) < n; now += 1 + r.Int64N(300_000) {
		card := string(rune('a' + r.IntN(3)))
		for range 1 + r.IntN(5) {
			log = append(log, payment{card: card, shop: r.Int64N(3), ms: now, cents: r.Int64N(1000), amount: float64(r.IntN(100))})
		}
	}
	return log
}

// sameForWorker checks that a worker, whose pages are on a server, computes the given table.
func sameForWorker(t *testing.T, p *windowed.Plan, r *rand.Rand, log []payment, want arrow.RecordBatch) {
	t.Helper()
	var asked windowed.Asked
	for s, at := newFakeServer(p), 0; at < len(log); {
		n := min(1+r.IntN(40), len(log)-at)
		same(t, "worker", p, at, s.batch(t, &asked, 0, record(log[at:at+n])), want, 0)
		at += n
	}
}

// Rows with one key and time do not see each other's labels, so each gets the values of a request for all of them.
func TestTiesAreHidden(t *testing.T) {
	for _, window := range []tidemill.MemorySpec{{Within: time.Hour, Tile: 5 * time.Minute, By: []string{"card"}}, {Rows: 4}} {
		r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
		s := labelJob(tidemill.Delay{}, window)
		s.Columns = s.Columns[:len(s.Columns)-1]
		log, p := pagesOfItems(r, 600), compile(t, s)
		want := remembered(t, p, p.Pages(), r, log)
		sameForWorker(t, p, r, log, want)
		pages := p.Pages()
		for first := 0; first < len(log); {
			end := first
			for ; end < len(log) && log[end].ms == log[first].ms; end++ {
				checkLabels(t, want, end, arrived(log, first, tidemill.Delay{}, &window))
			}
			got, err := p.Look(&windowed.Looker{Request: true}, []*windowed.Pages{pages}, asRequest(log[first:end]), 0)
			if err == nil {
				err = p.Note(pages, record(log[first:end]))
			}
			if err != nil {
				t.Fatal(err)
			}
			same(t, "request", p, first, got, want, 0)
			first = end
		}
	}
}

// A window over a column that the label is computed from holds only earlier rows, and requests need not have it.
func TestWindowOverTheLabelsSource(t *testing.T) {
	s := job(tidemill.MemorySpec{Name: "large", Expr: "cents > 500"}, tidemill.MemorySpec{Name: "total", Sum: "cents", By: []string{"card"}, Within: time.Hour})
	s.Label = tidemill.LabelSpec{Column: "large", Type: tidemill.Binary}
	p := compile(t, s)
	log := []payment{{card: "a", ms: 1, cents: 900}, {card: "a", ms: 2, cents: 20}, {card: "a", ms: 3, cents: 1}}
	got := remembered(t, p, p.Pages(), rand.New(rand.NewPCG(1, 1)), log)
	if text := got.Column(got.Schema().FieldIndices("total")[0]).String(); text != "[(null) 900 920]" || len(p.Needs()) != 1 {
		t.Errorf("the sums are %s, and requests need %v", text, p.Needs())
	}
}

// With updates.id, each record gets the aggregates that its row's first record would have in a log without updates.
func TestUpdatesCountOnce(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	firsts := random(r, 400)
	var log, open []payment
	for i := range firsts {
		firsts[i].shop, firsts[i].amount, firsts[i].ms = int64(i), math.NaN(), int64(i)*60_000
		log, open = append(log, firsts[i]), append(open, firsts[i])
		at := r.IntN(len(open))
		if r.IntN(5) > 0 {
			update := open[at]
			update.amount, update.cents = 1, r.Int64N(100)
			log, open = append(log, update), slices.Delete(open, at, at+r.IntN(2))
		}
	}
	s := job(columns[0], columns[2], tidemill.MemorySpec{Name: "seen", Recent: "card", N: 3, Within: time.Hour})
	s.Label = tidemill.LabelSpec{Column: "amount", Type: tidemill.Regression}
	without := compile(t, s)
	want := remembered(t, without, without.Pages(), r, firsts)
	updated := *s
	updated.Updates.ID = []string{"shop"}
	p := compile(t, &updated)
	got := remembered(t, p, p.Pages(), r, log)
	for i, row := range log {
		same(t, "record", p, int(row.shop), got.NewSlice(int64(i), int64(i+1)), want, 0)
	}
	sameForWorker(t, p, r, log, got)
}
