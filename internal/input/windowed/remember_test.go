package windowed_test

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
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
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// payment is a row of the generated test logs.
type payment struct {
	card   string // "" stands for null
	shop   int64
	ms     int64
	cents  int64   // -1 stands for null
	amount float64 // NaN stands for a missing value
}

var schema = arrow.NewSchema([]arrow.Field{
	{Name: "card", Type: arrow.BinaryTypes.String, Nullable: true},
	{Name: "shop", Type: arrow.PrimitiveTypes.Int64},
	{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms, Nullable: true},
	{Name: "cents", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	{Name: "amount", Type: arrow.PrimitiveTypes.Float64, Nullable: true},
	{Name: "fraud", Type: arrow.PrimitiveTypes.Int64},
}, nil)

func record(log []payment) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	for _, p := range log {
		if card := b.Field(0).(*array.StringBuilder); p.card == "" {
			card.AppendNull()
		} else {
			card.Append(p.card)
		}
		b.Field(1).(*array.Int64Builder).Append(p.shop)
		b.Field(2).(*array.TimestampBuilder).Append(arrow.Timestamp(p.ms))
		if cents := b.Field(3).(*array.Int64Builder); p.cents < 0 {
			cents.AppendNull()
		} else {
			cents.Append(p.cents)
		}
		b.Field(4).(*array.Float64Builder).Append(p.amount)
		b.Field(5).(*array.Int64Builder).Append(0)
	}
	return b.NewRecordBatch()
}

// random makes a log in which some rows come late and some clocks are wrong.
func random(r *rand.Rand, n int) []payment {
	log := make([]payment, n)
	now := int64(1_700_000_000_000)
	for i := range log {
		now += r.Int64N(60_000)
		p := payment{card: fmt.Sprint("c", r.IntN(8)), shop: r.Int64N(3), ms: now, cents: r.Int64N(100_000), amount: math.Round(r.Float64()*1e5) / 100}
		switch r.IntN(20) {
		case 0:
			p.ms -= r.Int64N(3 * 3600_000)
		case 1:
			p.ms += r.Int64N(1000 * 86400_000)
		case 2:
			p.ms = -r.Int64N(1e9)
		case 3:
			p.card = ""
		case 4, 5:
			p.cents, p.amount = -1, math.NaN()
		}
		log[i] = p
	}
	return log
}

func job(columns ...tidemill.MemorySpec) *tidemill.Spec {
	return &tidemill.Spec{Label: tidemill.LabelSpec{Column: "fraud"}, Time: tidemill.TimeSpec{Column: "ts"}, Columns: columns}
}

var columns = []tidemill.MemorySpec{
	{Name: "card_1h", Count: "*", By: []string{"card"}, Within: time.Hour},
	{Name: "card_2h", Count: "*", By: []string{"card"}, Within: 2 * time.Hour},
	{Name: "cents_1h", Sum: "cents", By: []string{"card"}, Within: time.Hour},
	{Name: "known_1h", Count: "cents", By: []string{"card"}, Within: time.Hour},
	{Name: "mean_1d", Mean: "cents", By: []string{"card", "shop"}, Within: 24 * time.Hour},
	{Name: "amount_1d", Sum: "amount", By: []string{"shop"}, Within: 24 * time.Hour},
	{Name: "all_10m", Count: "*", Within: 10 * time.Minute, Tile: time.Minute},
	{Name: "both_1h", Sum: "cents * 2 + shop", By: []string{"card"}, Within: time.Hour},
	{Name: "odd_1d", Count: "NULLIF(cents % 2, 0)", By: []string{"card", "shop"}, Within: 24 * time.Hour},
}

// remembered runs a log through a plan in batches of random sizes, and returns the rows with their aggregates.
func remembered(t *testing.T, p *windowed.Plan, m *windowed.Pages, r *rand.Rand, log []payment) arrow.RecordBatch {
	t.Helper()
	var parts []arrow.RecordBatch
	for at := 0; at < len(log); {
		n := min(1+r.IntN(300), len(log)-at)
		rows := record(log[at : at+n])
		out, err := p.Batch(m, rows)
		if err != nil {
			t.Fatal(err)
		}
		parts, at = append(parts, out), at+n
	}
	cols := make([]arrow.Array, p.Schema().NumFields())
	for i := range cols {
		var all []arrow.Array
		for _, part := range parts {
			all = append(all, part.Column(i))
		}
		c, err := array.Concatenate(all, memory.DefaultAllocator)
		if err != nil {
			t.Fatal(err)
		}
		cols[i] = c
	}
	return array.NewRecordBatch(p.Schema(), cols, int64(len(log)))
}

func compile(t *testing.T, s *tidemill.Spec) *windowed.Plan {
	t.Helper()
	p, err := windowed.Compile(s, schema, nil)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// plain is the reference implementation: it computes column m for row i with a loop over the log.
func plain(log []payment, i int, m *tidemill.MemorySpec) (count int64, sum float64) {
	tile := m.Tile.Milliseconds()
	if tile == 0 {
		d, _ := windowed.DefaultTileLength(m.Within)
		tile = d.Milliseconds()
	}
	number := func(ms int64) int64 { return int64(math.Floor(float64(ms) / float64(tile))) }
	card, shop := slices.Contains(m.By, "card"), slices.Contains(m.By, "shop")
	own := number(log[i].ms)
	for _, p := range log[:i+1] {
		if n := number(p.ms); n > own || n < own-m.Within.Milliseconds()/tile || card && p.card != log[i].card || shop && p.shop != log[i].shop {
			continue
		}
		switch m.Count + m.Sum + m.Mean {
		case "cents":
			if p.cents < 0 {
				continue
			}
			sum += float64(p.cents)
		case "cents * 2 + shop":
			if p.cents < 0 {
				continue
			}
			sum += float64(p.cents*2 + p.shop)
		case "NULLIF(cents % 2, 0)":
			if p.cents < 0 || p.cents%2 == 0 {
				continue
			}
		case "amount":
			if math.IsNaN(p.amount) {
				continue
			}
			sum += p.amount
		}
		count++
	}
	return count, sum
}

// On random logs with late rows and wrong timestamps, the aggregates match a plain loop over the log, regardless of
// batch boundaries.
func TestLaw(t *testing.T) {
	seed := testrun.Seed(t)
	for run := range 6 {
		r := rand.New(rand.NewPCG(seed, uint64(run)))
		log := random(r, 700)
		p := compile(t, job(columns...))
		m := p.Pages()
		got := remembered(t, p, m, r, log)
		if m.Forgotten+m.Late+m.Beyond > 0 {
			t.Errorf("%d forgotten, %d late, %d beyond", m.Forgotten, m.Late, m.Beyond)
		}
		for k := range columns {
			c := &columns[k]
			col := got.Column(schema.NumFields() + k)
			for i := range log {
				count, sum := plain(log, i, c)
				want, value := 0.0, 0.0
				switch {
				case c.Count != "":
					want = float64(count)
				case count == 0:
					want = math.NaN()
				case c.Sum != "":
					want = sum
				default:
					want = sum / float64(count)
				}
				switch a := col.(type) {
				case *array.Int64:
					value = float64(a.Value(i))
				case *array.Float64:
					value = a.Value(i)
				}
				if col.IsNull(i) {
					value = math.NaN()
				}
				near := 0.0
				if c.Sum == "amount" {
					near = 1e-12 * math.Abs(want)
				}
				if math.IsNaN(want) != math.IsNaN(value) || math.Abs(want-value) > near {
					t.Fatalf("run %d, row %d: %s is %v, want %v", run, i, c.Name, value, want)
				}
			}
		}
	}
}

// A full table evicts expired pages, which changes no value if rows are in time order. If that does not free enough
// space, values are missing but never wrong.
func TestRoom(t *testing.T) {
	seed := testrun.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	log := make([]payment, 20_000)
	for i := range log {
		log[i] = payment{card: fmt.Sprint(r.IntN(i/4 + 1)), ms: int64(i) * 10_000, cents: 1}
	}
	s := job(tidemill.MemorySpec{Name: "n", Count: "*", By: []string{"card"}, Within: time.Hour})
	p := compile(t, s)
	want := remembered(t, p, p.Pages(), r, log).Column(schema.NumFields()).(*array.Int64)
	for _, most := range []int{4000, 100} {
		m := p.NewPagesWithLimit(most)
		got := remembered(t, p, m, r, log).Column(schema.NumFields()).(*array.Int64)
		missing := int64(0)
		for i := range log {
			if got.IsNull(i) {
				missing++
			} else if got.Value(i) > want.Value(i) || most == 4000 && got.Value(i) != want.Value(i) {
				t.Fatalf("%d pages, row %d: %d, want %d", most, i, got.Value(i), want.Value(i))
			}
		}
		if missing != m.Forgotten || (missing > 0) != (most == 100) || m.Late > 0 {
			t.Errorf("%d pages: %d values are missing, %d were counted; %d late", most, missing, m.Forgotten, m.Late)
		}
	}
}

// Values that would overflow a tile are left out and counted.
func TestBeyond(t *testing.T) {
	p := compile(t, job(tidemill.MemorySpec{Name: "s", Sum: "amount", By: []string{"card"}, Within: time.Hour}, tidemill.MemorySpec{Name: "c", Sum: "cents", By: []string{"card"}, Within: time.Hour}))
	log := []payment{{card: "a", cents: 1 << 47, amount: 3e9}, {card: "a", cents: 1 << 47, amount: 3e9}, {card: "a", cents: 5, amount: math.Inf(-1)}, {card: "a", cents: math.MaxInt64, amount: -4e9}, {card: "a", cents: 0, amount: -0.25}}
	m := p.NewPagesWithLimit(10)
	got := remembered(t, p, m, rand.New(rand.NewPCG(1, 1)), log)
	if text := fmt.Sprint(got.Column(6), got.Column(7)); text != "[3e+09 6e+09 6e+09 2e+09 1.99999999975e+09] [140737488355328 281474976710656 281474976710661 281474976710661 281474976710661]" || m.Beyond != 2 {
		t.Errorf("%s, %d beyond", text, m.Beyond)
	}
}

// Sums and means keep their precision at any magnitude, from tiny to huge amounts. Requests get the same bits.
func TestUnits(t *testing.T) {
	seed := testrun.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	p := compile(t, job(
		tidemill.MemorySpec{Name: "sum", Sum: "amount", By: []string{"card"}, Within: time.Hour}, tidemill.MemorySpec{Name: "mean", Mean: "amount", By: []string{"card"}, Within: time.Hour},
		tidemill.MemorySpec{Name: "whole", Sum: "cents", By: []string{"card"}, Within: time.Hour},
	))
	log := make([]payment, 3000)
	sums, counts, wholes := map[string]*big.Float{}, map[string]float64{}, map[string]int64{}
	m, look := p.NewPagesWithLimit(1000), windowed.Looker{}
	for i := range log {
		unit := r.IntN(22) - 9
		card := fmt.Sprint("c", unit)
		log[i] = payment{card: card, ms: int64(i) * 1000, cents: r.Int64N(1e12), amount: (1 + r.Float64()) * math.Pow10(unit)}
		if sums[card] == nil {
			sums[card] = new(big.Float).SetPrec(200)
		}
		sums[card].Add(sums[card], big.NewFloat(log[i].amount))
		counts[card]++
		wholes[card] += log[i].cents
		rows := record(log[i : i+1])
		asked, err := p.Look(&look, []*windowed.Pages{m, p.NewPagesWithLimit(1)}, rows, 0)
		if err != nil {
			t.Fatal(err)
		}
		got, err := p.Batch(m, rows)
		if err != nil {
			t.Fatal(err)
		}
		if !array.RecordEqual(asked, got) {
			t.Fatalf("row %d: a request has %v, the table %v", i, asked, got)
		}
		want, _ := sums[card].Float64()
		sum, mean, whole := got.Column(6).(*array.Float64).Value(0), got.Column(7).(*array.Float64).Value(0), got.Column(8).(*array.Int64).Value(0)
		if math.Abs(sum-want) > 1e-12*want || math.Abs(mean-want/counts[card]) > 1e-12*want || whole != wholes[card] {
			t.Fatalf("row %d of %s: sum %v, mean %v, whole %v; want %v of %v, and %v", i, card, sum, mean, whole, want, counts[card], wholes[card])
		}
	}
}

func TestTile(t *testing.T) {
	for within, want := range map[string]string{
		"1m": "5s", "1h": "5m", "24h": "1h", "168h": "12h", "720h": "1d", "90s": "5s", "12s": "1s",
		"8760h": "5d", "4320h": "15d", "2424h": "202h", "17520h": "10d", "1009ms": "12s",
		"5s": "250ms", "3601s": "4m37s", "61m": "1m", "2400000h": "700d",
	} {
		d, err := time.ParseDuration(within)
		if err != nil {
			t.Fatal(err)
		}
		tile, near := windowed.DefaultTileLength(d)
		got := windowed.Span(tile)
		if tile == 0 {
			got = windowed.Span(near)
			if again, _ := windowed.DefaultTileLength(near); again == 0 {
				t.Errorf("%s: %s has no tile either", within, got)
			}
		}
		if got != want {
			t.Errorf("%s: %s, want %s", within, got, want)
		}
	}
}

func TestProblems(t *testing.T) {
	good := tidemill.MemorySpec{Name: "n", Count: "*", By: []string{"card"}, Within: time.Hour}
	for want, change := range map[string]func(s *tidemill.Spec, m *tidemill.MemorySpec){
		"names no time column":            func(s *tidemill.Spec, _ *tidemill.MemorySpec) { s.Time.Column = "" },
		"has no name":                     func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.Name = "" },
		"has no window":                   func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.Within = 0 },
		"(write 1h, or give a tile":       func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.Within = time.Hour + time.Microsecond },
		"a tile of 7m does not divide":    func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.Tile = 7 * time.Minute },
		"3600 tiles, more than 100":       func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.Tile = time.Second },
		`did you mean "card"?`:            func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.By = []string{"crd"} },
		"in the key twice":                func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.By = []string{"card", "card"} },
		"aggregate function, not 2":       func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.Sum = "cents" },
		"is text and has no sum":          func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.Count, m.Sum = "", "card" },
		"is true or false":                func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.Count, m.Sum = "", "cents + (shop > 1)" },
		`"fraud" is the label, w`:         func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.Count, m.Sum = "", "cents * fraud" },
		"this job computes it":            func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.Count = "n" },
		"is the label, the time or the w": func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.Name = "ts" },
	} {
		s := job(good)
		change(s, &s.Columns[0])
		if _, err := windowed.Compile(s, schema, nil); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
	if _, err := windowed.Compile(job(good, good), schema, nil); err == nil || !strings.Contains(err.Error(), "already defined, as columns[0]") {
		t.Errorf("two of one name: %v", err)
	}
}

// Rows that already have an aggregate column keep it.
func TestBrought(t *testing.T) {
	s := job(tidemill.MemorySpec{Name: "shop", Count: "*", By: []string{"card"}, Within: time.Hour})
	p := compile(t, s)
	out, err := p.Batch(p.NewPagesWithLimit(10), record([]payment{{card: "a", shop: 7}}))
	if err != nil || len(p.Made()) > 0 || !out.Schema().Equal(schema) || out.Column(1).(*array.Int64).Value(0) != 7 {
		t.Errorf("%v %v", out, err)
	}
}

func TestCheck(t *testing.T) {
	p := compile(t, job(columns...))
	log := []payment{{card: "a", ms: 1}, {card: "b", ms: math.MinInt64}, {card: "c", ms: 1}}
	if bad := p.Check(record(log)); len(bad) != 1 || bad[0].Row != 1 || bad[0].Cause != tidemill.BadTime {
		t.Errorf("%v", bad)
	}
	if _, err := p.Batch(p.NewPagesWithLimit(10), feature.DropRows(record(log), p.Check(record(log)))); err != nil {
		t.Error(err)
	}
}

// The aggregates of one reader and of eight lanes match DuckDB's result for the equivalent SQL query.
func TestDuckDB(t *testing.T) {
	if err := exec.Command("python3", "-c", "import duckdb").Run(); err != nil {
		t.Skip("python3 has no duckdb: pip install duckdb")
	}
	seed := testrun.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	log := random(r, 3000)
	p := compile(t, job(columns...))
	got := byLanes(t, p, r, log)
	same(t, "eight lanes", p, 0, got, remembered(t, p, p.Pages(), r, log), 0)
	var in bytes.Buffer
	w := csv.NewWriter(&in)
	_ = w.Write([]string{"pos", "card", "shop", "ms", "cents", "card_1h", "card_2h", "cents_1h", "known_1h", "mean_1d"})
	for i, row := range log {
		line := []string{strconv.Itoa(i), row.card, fmt.Sprint(row.shop), fmt.Sprint(row.ms), fmt.Sprint(row.cents)}
		if row.cents < 0 {
			line[4] = ""
		}
		for k := range 5 {
			text := ""
			if col := got.Column(schema.NumFields() + k); !col.IsNull(i) {
				text = col.ValueStr(i)
			}
			line = append(line, text)
		}
		_ = w.Write(line)
	}
	w.Flush()
	const ask = `
import duckdb, sys
p = duckdb.read_csv(sys.argv[1], header=True, dtype={"card": "VARCHAR", "mean_1d": "DOUBLE"})
duckdb.sql("CREATE TABLE p AS SELECT * FROM p")
def over(what, key, tile, tiles):
    return f"(SELECT {what} FROM p b WHERE {' AND '.join(f'b.{k} IS NOT DISTINCT FROM a.{k}' for k in key)} AND b.pos <= a.pos AND floor(b.ms / {tile}000) BETWEEN floor(a.ms / {tile}000) - {tiles} AND floor(a.ms / {tile}000))"
wants = {
    "card_1h": over("count(*)", ["card"], 300, 12),
    "card_2h": over("count(*)", ["card"], 300, 24),
    "cents_1h": over("sum(b.cents)", ["card"], 300, 12),
    "known_1h": over("count(b.cents)", ["card"], 300, 12),
    "mean_1d": over("sum(b.cents)::DOUBLE / nullif(count(b.cents), 0)", ["card", "shop"], 3600, 24),
}
for name, want in wants.items():
    wrong = duckdb.sql(f"SELECT pos, {name}, want FROM (SELECT *, {want} AS want FROM p a) WHERE {name} IS DISTINCT FROM want").fetchall()
    if wrong:
        sys.exit(f"{name}: {len(wrong)} rows differ, first {wrong[0]}")
print(duckdb.sql("SELECT count(*), sum(card_1h), count(cents_1h) FROM p").fetchall()[0])
`
	name := filepath.Join(t.TempDir(), "log.csv")
	if err := os.WriteFile(name, in.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("python3", "-c", ask, name).CombinedOutput()
	if err != nil || !strings.HasPrefix(string(out), "(3000, ") {
		t.Errorf("%v: %s", err, out)
	}
	t.Logf("%s", out)
}
