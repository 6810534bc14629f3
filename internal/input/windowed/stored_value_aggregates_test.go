package windowed_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

var kept = []tidemill.MemorySpec{
	{Name: "min", Min: "amount", By: []string{"card"}, Within: time.Hour}, {Name: "max", Max: "cents", By: []string{"card"}, Within: 2 * time.Hour},
	{Name: "first", First: "cents", By: []string{"card"}, Within: time.Hour}, {Name: "last", Last: "cents", By: []string{"card"}, Within: time.Hour},
	{Name: "known", Last: "amount IGNORE NULLS", By: []string{"shop"}, Within: time.Hour}, {Name: "lag", Lag: "cents", By: []string{"card"}, Within: 24 * time.Hour},
	{Name: "gap", Since: "*", By: []string{"card"}, Within: 24 * time.Hour}, {Name: "quiet", Since: "NULLIF(cents % 2, 0)", By: []string{"card"}, Within: 24 * time.Hour},
	{Name: "shops", Distinct: "shop", By: []string{"card"}, Within: 24 * time.Hour}, {Name: "cards", Distinct: "card", Within: time.Hour},
}

// keeps is the reference implementation: it computes column m for row i with a loop over the log.
func keeps(log []payment, i int, m *tidemill.MemorySpec) string {
	tile, _ := windowed.DefaultTileLength(m.Within)
	number := func(ms int64) int64 { return int64(math.Floor(float64(ms) / float64(tile.Milliseconds()))) }
	own, best, out := number(log[i].ms), int64(0), "(null)"
	different, newest := map[any]bool{}, int64(math.MinInt64)
	measure := m.Measures()[0]
	for k, p := range log[:i+1] {
		if n := number(p.ms); n > own || n < own-m.Within.Milliseconds()/tile.Milliseconds() ||
			len(m.By) > 0 && m.By[0] == "card" && p.card != log[i].card || len(m.By) > 0 && m.By[0] == "shop" && p.shop != log[i].shop {
			continue
		}
		cents := fmt.Sprint(p.cents)
		if p.cents < 0 {
			cents = "(null)"
		}
		n := number(p.ms)
		switch measure.Kind {
		case "min":
			was := 0.0
			if !math.IsNaN(p.amount) {
				if _, err := fmt.Sscan(out, &was); err != nil || p.amount < was {
					out = fmt.Sprint(p.amount)
				}
			}
		case "max":
			was := int64(0)
			if p.cents >= 0 {
				if _, err := fmt.Sscan(out, &was); err != nil || p.cents > was {
					out = cents
				}
			}
		case "first":
			if out == "(null)" && best == 0 || n < best {
				out, best = cents, n
			}
		case "last", "lag":
			if measure.Kind == "lag" && k == i || measure.Known && math.IsNaN(p.amount) {
				continue
			}
			if best == 0 || n >= best {
				out, best = cents, n
				if measure.Known {
					out = fmt.Sprint(p.amount)
				}
			}
		case "since":
			if k != i && (measure.Of == "*" || p.cents >= 0 && p.cents%2 != 0) {
				newest = max(newest, p.ms)
				out = fmt.Sprint(float64(max(0, log[i].ms-newest)) / 1000)
			}
		case "distinct":
			if m.Name == "shops" {
				different[p.shop] = true
			} else if p.card != "" {
				different[p.card] = true
			}
			out = fmt.Sprint(len(different))
		}
	}
	if measure.Kind == "distinct" {
		return fmt.Sprint(len(different))
	}
	return out
}

// Aggregates that keep values match a plain loop over the log, regardless of batch boundaries. Requests get the same
// values.
func TestKept(t *testing.T) {
	seed := testrun.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	log := random(r, 900)
	s := job(kept...)
	s.Former.LagByPosition = true // TestLagByEventTime has the reference for the order by time
	p := compile(t, s)
	got := remembered(t, p, p.Pages(), r, log)
	asks, look := p.Pages(), windowed.Looker{}
	for i := range log {
		rows := record(log[i : i+1])
		asked, err := p.Look(&look, []*windowed.Pages{asks}, rows, 0)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := p.Batch(asks, rows); err != nil {
			t.Fatal(err)
		}
		for k := range kept {
			m := &kept[k]
			have, want := got.Column(schema.NumFields()+k).ValueStr(i), keeps(log, i, m)
			if request := asked.Column(schema.NumFields() + k).ValueStr(0); have != want || request != want {
				t.Fatalf("seed %d, row %d: %s is %s, and %s in a request; want %s", seed, i, m.Name, have, request, want)
			}
		}
	}
}

// Large distinct counts are estimated within a few tenths of the true count, and each window counts only its own rows.
func TestManyDifferent(t *testing.T) {
	seed := testrun.Seed(t)
	p := compile(t, job(tidemill.MemorySpec{Name: "n", Distinct: "cents", By: []string{"card"}, Within: time.Hour}))
	m, r := p.NewPagesWithLimit(1000), rand.New(rand.NewPCG(seed, 0))
	off, n := 0.0, 0
	for _, size := range []int{10, 31, 100, 1000, testrun.SlowSize(t, 4000, 20_000)} {
		for run := range 8 {
			log := make([]payment, 2*size)
			for i := range log {
				log[i] = payment{card: fmt.Sprint(size, run), ms: int64(i) * 1000_000 / int64(size), cents: r.Int64N(1e12)}
				if i >= size {
					log[i].cents = log[i-size].cents
				}
			}
			out, err := p.Batch(m, record(log))
			if err != nil {
				t.Fatal(err)
			}
			got := float64(out.Column(schema.NumFields()).(*array.Int64).Value(2*size - 1))
			if size < 100 && got != float64(size) || math.Abs(got/float64(size)-1) > 0.45 {
				t.Errorf("%v different values, of %d", got, size)
			}
			if size >= 100 {
				off, n = off+math.Pow(got/float64(size)-1, 2), n+1
			}
		}
	}
	if rms := math.Sqrt(off / float64(n)); rms > 0.14 {
		t.Errorf("seed %d: off by %.0f %% on average", seed, 100*rms)
	} else {
		t.Logf("off by %.0f %% on average", 100*rms)
	}
}
