package windowed_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// orderly returns a log in time order, with bursts of one card, some of them at one time.
func orderly(r *rand.Rand, n int) []payment {
	log, now := make([]payment, n), int64(1_700_000_000_000)
	for i := range log {
		log[i] = payment{card: fmt.Sprint("c", r.IntN(30)), shop: r.Int64N(3), cents: r.Int64N(1000), amount: float64(r.IntN(2))}
		if i > 0 && r.IntN(4) == 0 {
			log[i].card, now = log[i-1].card, now+10_000*r.Int64N(3)
		} else {
			now += r.Int64N(120_000)
		}
		log[i].ms = now
	}
	return log
}

// lostValues returns the values that a replica with these pages cannot give to the rows of a request at the time now.
func lostValues(t *testing.T, p *windowed.Plan, m *windowed.Pages, now int64, rows ...payment) []windowed.LostValue {
	t.Helper()
	l := windowed.Looker{Request: true, Coverage: new(windowed.FullCoverage())}
	if _, err := p.Look(&l, []*windowed.Pages{m}, record(rows), now); err != nil {
		t.Fatal(err)
	}
	return l.Lost
}

// Each aggregate of a past row has the value of its time, or is reported as lost. That holds for events of the log and for others, and
// for pages that have expired or have skipped the first rows.
func TestPastRowsAreRightOrLost(t *testing.T) {
	card, seed := []string{"card"}, testrun.Seed(t)
	for _, column := range []tidemill.MemorySpec{
		{Count: "*", By: card, Within: time.Hour},
		{Count: "*", By: card, Within: time.Hour, ExcludeCurrent: true},
		{Sum: "cents", By: card, Within: 6 * time.Hour},
		{Max: "cents", By: card, Within: time.Hour},
		{First: "cents", By: card, Within: time.Hour},
		{Lag: "cents", By: card, Within: time.Hour},
		{Since: "*", By: card, Within: time.Hour},
		{Distinct: "shop", By: card, Within: time.Hour},
		{Recent: "cents", N: 2, By: card, Within: time.Hour},
		{Mean: "amount", By: card, Within: time.Hour},
		{Lag: "amount", By: card, Within: time.Hour},
		{Recent: "CASE WHEN amount = 1 THEN shop END", N: 2, By: card, Within: time.Hour},
	} {
		for _, delay := range []time.Duration{0, 30 * time.Minute} {
			r := rand.New(rand.NewPCG(seed, 0))
			column.Name = "x"
			s := job(column)
			s.Label = tidemill.LabelSpec{Column: "amount", Type: tidemill.Regression, Delay: tidemill.Delay{Time: delay}}
			p, log := compile(t, s), orderly(r, 600)
			whole, expired, partial, then := p.FollowerPages(), p.Pages(), p.FollowerPages(), p.Pages()
			remembered(t, p, whole, r, log)
			remembered(t, p, expired, r, log)
			expired.Expire(log[400].ms)
			remembered(t, p, partial, r, log[200:])
			skipping := windowed.FullCoverage()
			skipping.Unread = log[200].ms + 1
			answered := 0
			for i, event := range log[:500] {
				other := event
				other.card = fmt.Sprint("c", r.IntN(30))
				request := record([]payment{event, other})
				want, err := p.Look(&windowed.Looker{Request: true}, []*windowed.Pages{then}, request, 0)
				if err != nil {
					t.Fatal(err)
				}
				for m, coverage := range map[*windowed.Pages]windowed.Coverage{whole: windowed.FullCoverage(), expired: windowed.FullCoverage(), partial: skipping} {
					l := windowed.Looker{Request: true, Coverage: &coverage}
					got, err := p.Look(&l, []*windowed.Pages{m}, request, time.Now().UnixMilli())
					if err != nil {
						t.Fatal(err)
					}
					for k := range 2 {
						if slices.ContainsFunc(l.Lost, func(x windowed.LostValue) bool { return x.Row == k }) {
							continue
						}
						answered++
						if a, b := got.Column(schema.NumFields()).ValueStr(k), want.Column(schema.NumFields()).ValueStr(k); a != b {
							t.Fatalf("%+v, delay %v: row %d of the request about event %d gets %s, and had %s", column.Measures(), delay, k, i, a, b)
						}
					}
				}
				remembered(t, p, then, r, log[i:i+1])
			}
			if answered < 200 {
				t.Errorf("%+v, delay %v: only %d of 3,000 rows are answered", column.Measures(), delay, answered)
			}
		}
	}
}

func TestLiveRowsAreNeverLost(t *testing.T) {
	const start, minute = 1_700_000_000_000, 60_000
	var log []payment
	for i := range int64(300) {
		log = append(log, payment{card: "a", ms: start + i*minute})
	}
	newest, longAfter := log[len(log)-1].ms, int64(start+1e11)
	ahead := slices.Repeat([]payment{{card: "b", ms: newest + 1e9}}, 200)
	for name, c := range map[string]struct {
		more         []payment
		slack        time.Duration
		behind, now  int64
		expectedLost int
	}{
		"a little late":                  {behind: 9 * minute, now: newest},
		"a little late, on an old log":   {behind: 9 * minute, now: longAfter},
		"past":                           {behind: 15 * minute, now: newest, expectedLost: 1},
		"within max_out_of_order":        {behind: 65 * minute, slack: time.Hour, now: newest},
		"beyond max_out_of_order":        {behind: 75 * minute, slack: time.Hour, now: newest, expectedLost: 1},
		"a few wrong clocks, an old log": {more: ahead[:5], behind: minute, now: longAfter},
		"many wrong clocks":              {more: ahead, behind: minute, now: newest},
	} {
		s := job(columns[0])
		s.Time.MaxOutOfOrder = c.slack
		p := compile(t, s)
		m := p.Pages()
		if err := p.Note(m, record(slices.Concat(log, c.more))); err != nil {
			t.Fatal(err)
		}
		lost := lostValues(t, p, m, c.now, payment{card: "a", ms: newest - c.behind}, payment{card: "a", ms: newest + 1e10}, payment{card: "new", ms: 0})
		if len(lost) != c.expectedLost {
			t.Errorf("%s: %+v are lost", name, lost)
		}
	}
}

// A row that is later than all others of its key is answered, however late it comes.
func TestNewestRowOfAKeyIsNeverLost(t *testing.T) {
	const start, minute = 1_700_000_000_000, 60_000
	p := compile(t, job(tidemill.MemorySpec{Name: "n", Count: "*", By: []string{"card"}, Within: 30 * 24 * time.Hour}))
	m := p.FollowerPages()
	if err := p.Note(m, record([]payment{{card: "a", ms: start}, {card: "b", ms: start + 99*minute}, {card: "b", ms: start + 100*minute}})); err != nil {
		t.Fatal(err)
	}
	if lost := lostValues(t, p, m, start+100*minute, payment{card: "a", ms: start + 1}, payment{card: "a", ms: start}); len(lost) != 1 || lost[0].Row != 1 {
		t.Errorf("%+v are lost", lost)
	}
}

// If times are rounded down, a row that is a little late has the previous date or hour. In a slow log, earlier events are still past.
func TestLiveRowsOfRoundedAndSlowLogs(t *testing.T) {
	const minute, hour, day, start = 60_000, 3_600_000, 86_400_000, 20_000 * 86_400_000
	for name, c := range map[string]struct{ step, rowsEach, live, past int64 }{
		"dates":              {day, 10, day, 2 * day},
		"hours":              {hour, 10, hour, 2 * hour},
		"every five minutes": {5 * minute, 10, 10 * minute, hour},
		"a row a day":        {day + minute, 1, 5 * minute, day + minute},
	} {
		p := compile(t, job(tidemill.MemorySpec{Name: "n", Count: "*", Within: 7 * 24 * time.Hour}))
		var log []payment
		for i := range 25 * c.rowsEach {
			log = append(log, payment{ms: start + i/c.rowsEach*c.step})
		}
		m, newest := p.Pages(), log[len(log)-1].ms
		if err := p.Note(m, record(log)); err != nil {
			t.Fatal(err)
		}
		if lost := lostValues(t, p, m, 30_000*day, payment{ms: newest - c.live}, payment{ms: newest - c.past}); len(lost) != 1 || lost[0].Row != 1 {
			t.Errorf("%s: %+v are lost", name, lost)
		}
	}
}
