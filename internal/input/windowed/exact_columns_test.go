package windowed_test

import (
	"bytes"
	"cmp"
	"encoding/gob"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// exactWindows returns a window for each function, with random frames.
func exactWindows(r *rand.Rand) []tidemill.MemorySpec {
	all := []tidemill.MemorySpec{
		{Count: "*"}, {Count: "cents"}, {Sum: "cents"}, {Sum: "cents"}, {Sum: "amount"}, {Mean: "cents"}, {Stddev: "amount"}, {Min: "cents"}, {Max: "amount"},
		{Distinct: "cents"}, {Distinct: "card"}, {First: "cents"}, {Last: "card"}, {Last: "cents IGNORE NULLS"}, {Lag: "amount"}, {Lag: "card"},
		{Lag: "cents IGNORE NULLS"}, {Since: "*"}, {Recent: "cents", N: 3},
	}
	for i := range all {
		m := &all[i]
		m.Name, m.Exact = fmt.Sprint("w", i), true
		m.By = [][]string{nil, {"card"}, {"shop"}}[r.IntN(3)]
		m.Within = []time.Duration{0, 7 * time.Second, 61 * time.Second, 50 * time.Minute}[r.IntN(4)]
		m.ExcludeCurrent = r.IntN(2) == 0 && !windowed.NeverHoldsCurrentRow(m.Measures()[0].Kind)
		if m.Within == 7*time.Second && m.Lag+m.Since+m.Recent == "" && r.IntN(2) == 0 {
			m.Period, m.Within, m.ExcludeCurrent = m.Within, time.Duration(1+r.IntN(3))*m.Within, false
		}
	}
	return all
}

// tiedLog returns rows in whole seconds, so that many are tied or lie on the edge of a frame. One in lateEvery is late, unless that is 0.
func tiedLog(r *rand.Rand, n, lateEvery int) []payment {
	log, now := make([]payment, n), int64(900_000_000_000)
	for i := range log {
		now += 1000 * r.Int64N(3)
		p := payment{card: []string{"", "a", "b", "c"}[r.IntN(4)], shop: r.Int64N(2), ms: now, cents: r.Int64N(60) - 1, amount: 1e6 + r.Float64()}
		if lateEvery > 0 && r.IntN(lateEvery) == 0 {
			p.ms -= 1000 * r.Int64N(1<<r.IntN(10))
		}
		if r.IntN(8) == 0 {
			p.cents, p.amount = -1, math.NaN()
		}
		log[i] = p
	}
	return log
}

// valueByDefinition computes window m for the last row of a log. Null is NaN, and a card is the code of its letter.
func valueByDefinition(m *tidemill.MemorySpec, log []payment) []float64 {
	x, row, null := m.Measures()[0], log[len(log)-1], math.NaN()
	value := func(p payment) float64 {
		switch {
		case x.Of == "*":
			return 0
		case x.Of == "cents" && p.cents >= 0:
			return float64(p.cents)
		case x.Of == "amount":
			return p.amount
		case x.Of == "card" && p.card != "":
			return float64(p.card[0])
		}
		return null
	}
	if m.ExcludeCurrent || windowed.NeverHoldsCurrentRow(x.Kind) {
		log = log[:len(log)-1]
	}
	keepsNull := m.First+m.Last+m.Lag == x.Of
	frame := slices.DeleteFunc(slices.Clone(log), func(p payment) bool {
		otherKey := slices.Contains(m.By, "card") && p.card != row.card || slices.Contains(m.By, "shop") && p.shop != row.shop
		otherSeason := m.Period > 0 && (p.ms == row.ms || (row.ms-p.ms)%m.Period.Milliseconds() != 0)
		return otherKey || otherSeason || p.ms > row.ms || m.Within > 0 && p.ms < row.ms-m.Within.Milliseconds() || !keepsNull && math.IsNaN(value(p))
	})
	slices.SortStableFunc(frame, func(a, b payment) int { return cmp.Compare(a.ms, b.ms) })
	var values []float64
	sum, squares, n := 0.0, 0.0, float64(len(frame))
	for _, p := range frame {
		values, sum = append(values, value(p)), sum+value(p)
	}
	for _, v := range values {
		squares += (v - sum/n) * (v - sum/n)
	}
	switch {
	case x.Kind == tidemill.MeasureCount:
		return []float64{n}
	case x.Kind == tidemill.MeasureDistinct:
		return []float64{float64(len(slices.Compact(slices.Sorted(slices.Values(values)))))}
	case n == 0:
		return []float64{null}
	case x.Kind == tidemill.MeasureRecent:
		slices.Reverse(values)
		return values[:min(m.N, len(values))]
	}
	return []float64{map[string]float64{
		tidemill.MeasureSum: sum, tidemill.MeasureMean: sum / n, tidemill.MeasureStddev: math.Sqrt(squares / (n - 1)),
		tidemill.MeasureMin: slices.Min(values), tidemill.MeasureMax: slices.Max(values),
		tidemill.MeasureFirst: values[0], tidemill.MeasureLast: values[len(values)-1], tidemill.MeasureLag: values[len(values)-1],
		tidemill.MeasureSince: float64(row.ms-frame[len(frame)-1].ms) / 1000,
	}[x.Kind]}
}

// cellAsNumbers returns a cell in the form of valueByDefinition.
func cellAsNumbers(a arrow.Array, i int) (all []float64) {
	if a.IsNull(i) {
		return []float64{math.NaN()}
	}
	switch a := a.(type) {
	case *array.String:
		return []float64{float64(a.Value(i)[0])}
	case *array.List:
		for from, to := a.ValueOffsets(i); from < to; from++ {
			all = append(all, cellAsNumbers(a.ListValues(), int(from))...)
		}
		return all
	}
	v, _ := strconv.ParseFloat(a.ValueStr(i), 64)
	return []float64{v}
}

func addPayments(t testing.TB, plan *windowed.Plan, m *windowed.Pages, log []payment) []arrow.Array {
	batch := record(log)
	defer batch.Release()
	made, err := plan.Columns(m, batch)
	if err != nil {
		t.Fatal(err)
	}
	return made
}

func exactPlan(t testing.TB, windows ...tidemill.MemorySpec) *windowed.Plan {
	plan, err := windowed.Compile(job(windows...), schema, nil)
	if err != nil {
		t.Fatal(err)
	}
	return plan
}

func savedState(t testing.TB, m *windowed.Pages) *bytes.Buffer {
	var saved bytes.Buffer
	if err := m.Save(gob.NewEncoder(&saved)); err != nil {
		t.Fatal(err)
	}
	return &saved
}

// Exact windows equal their definition, across expiry and checkpoints. A row may be reported as too late only if rows were dropped at a later time.
func TestExactWindowsEqualTheirDefinition(t *testing.T) {
	isClose := func(a, b float64) bool {
		return math.Abs(a-b) <= 1e-8+1e-13*math.Abs(b) || math.IsNaN(a) && math.IsNaN(b)
	}
	first := testrun.Seed(t)
	for seed := first; seed < first+uint64(testrun.Size(4, 1000)); seed++ {
		r := rand.New(rand.NewPCG(seed, 0))
		windows, log := exactWindows(r), tiedLog(r, 700, []int{0, 20, 2}[r.IntN(3)])
		plan, expires, droppedAt := exactPlan(t, windows...), r.IntN(3) > 0, int64(0)
		m := plan.Pages()
		for from, to := 0, 0; from < len(log); from = to {
			to = min(len(log), from+1+r.IntN(80))
			made := addPayments(t, plan, m, log[from:to])
			for i := from; i < to; i++ {
				if slices.Contains(m.TooLate(), i-from) && log[i].ms < droppedAt {
					continue
				}
				for k := range windows {
					if got, want := cellAsNumbers(made[k], i-from), valueByDefinition(&windows[k], log[:i+1]); !slices.EqualFunc(got, want, isClose) {
						t.Fatalf("TIDEMILL_TEST_SEED=%d: row %d has %v, want %v, in %+v", seed, i, got, want, windows[k])
					}
				}
			}
			rows.ReleaseAll(made)
			if expires && r.IntN(3) == 0 {
				droppedAt = max(droppedAt, log[to-1].ms)
				plan.DropExactRows(m, droppedAt)
			}
			if r.IntN(4) == 0 {
				var err error
				if m, err = plan.LoadPages(gob.NewDecoder(savedState(t, m))); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
}

// The heap that exact windows take stays below the figures of docs/cluster/sizing.md. Run with -v to see it.
func TestExactWindowsMemory(t *testing.T) {
	const n = 200_000
	heap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	for _, c := range []struct {
		name   string
		window tidemill.MemorySpec
		keys   int64
		most   float64
	}{
		{"a sum over few keys", tidemill.MemorySpec{Sum: "cents"}, 100, 25},
		{"a sum with 20 rows for each key", tidemill.MemorySpec{Sum: "cents"}, n / 20, 35},
		{"a key for each row, as in dedup", tidemill.MemorySpec{Count: "*"}, n, 100},
		{"distinct values that never repeat", tidemill.MemorySpec{Distinct: "cents"}, 100, 160},
	} {
		c.window.Name, c.window.By, c.window.Within, c.window.Exact = "w", []string{"shop"}, 24*time.Hour, true
		plan, log, before := exactPlan(t, c.window), make([]payment, 1000), heap()
		m := plan.Pages()
		for i := range int64(n) {
			log[i%1000] = payment{shop: i % c.keys, ms: i, cents: i}
			if i%1000 == 999 {
				rows.ReleaseAll(addPayments(t, plan, m, log))
			}
		}
		perRow := (heap() - before) / n
		t.Logf("%s: %.0f bytes for each row, estimated as %d", c.name, perRow, m.ExactBytes()/n)
		if perRow > c.most {
			t.Errorf("want at most %.0f", c.most)
		}
	}
}

// A state that loads can be used.
func FuzzLoadPages(f *testing.F) {
	r := rand.New(rand.NewPCG(1, 0))
	plan, log := exactPlan(f, append(exactWindows(r), columns[0])...), tiedLog(r, 40, 5)
	m := plan.Pages()
	rows.ReleaseAll(addPayments(f, plan, m, log))
	plan.DropExactRows(m, log[30].ms)
	f.Add(savedState(f, m).Bytes())
	f.Fuzz(func(t *testing.T, data []byte) {
		if m, err := plan.LoadPages(gob.NewDecoder(bytes.NewReader(data))); err == nil {
			rows.ReleaseAll(addPayments(t, plan, m, log))
			plan.DropExactRows(m, log[39].ms)
		}
	})
}

// Keys that differ by a nanosecond are two keys, and an integer above 2⁶³ is not cut off.
func TestExactWindowsKeepAllBits(t *testing.T) {
	fields := []arrow.Field{{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ns}, {Name: "u", Type: arrow.PrimitiveTypes.Uint64}}
	batch, _, err := array.RecordFromJSON(memory.DefaultAllocator, arrow.NewSchema(fields, nil), strings.NewReader(`[
		{"ts": "2026-01-01T00:00:00.000000001Z", "u": "18446744073709551615"}, {"ts": "2026-01-01T00:00:00.000000002Z", "u": 1}]`))
	if err != nil {
		t.Fatal(err)
	}
	defer batch.Release()
	for _, c := range []struct {
		window tidemill.MemorySpec
		want   string
	}{
		{tidemill.MemorySpec{Count: "*", By: []string{"ts"}}, "[1 1]"},
		{tidemill.MemorySpec{Distinct: "ts"}, "[1 2]"},
		{tidemill.MemorySpec{Min: "u"}, "[(null) 1]"},
		{tidemill.MemorySpec{Recent: "u", N: 1}, "[(null) [18446744073709551615]]"},
	} {
		c.window.Name, c.window.Within, c.window.Exact = "w", time.Hour, true
		s := job(c.window)
		s.Time.Column = "ts"
		plan, err := windowed.Compile(s, batch.Schema(), nil)
		if err != nil {
			t.Fatal(err)
		}
		made, err := plan.Columns(plan.Pages(), batch)
		if err != nil || made[0].String() != c.want {
			t.Errorf("got %v (%v), want %s", made, err, c.want)
		}
		rows.ReleaseAll(made)
	}
}
