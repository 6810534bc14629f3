package windowed_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// histories has one column for each kind of aggregate that is stored in a history.
var histories = []tidemill.MemorySpec{
	{Name: "last_cards", Recent: "card", N: 4, By: []string{"shop"}, Within: time.Hour},
	{Name: "same_cards", Recent: "card", N: 4, By: []string{"shop"}, Within: time.Hour},
	{Name: "prices", Recent: "cents", N: 3, By: []string{"card"}, Within: 24 * time.Hour},
	{Name: "amounts", Recent: "amount", N: 30, By: []string{"card"}, Within: 50 * time.Minute},
	{Name: "card_before", Lag: "card", By: []string{"shop"}, Within: time.Hour},
	{Name: "card_first", First: "card", By: []string{"shop"}, Within: time.Hour, MaxBytes: 2},
	{Name: "card_last", Last: "card IGNORE NULLS", By: []string{"shop"}, Within: time.Hour},
}

// listAt returns the elements of row i of a history as text.
func listAt(t *testing.T, rows arrow.RecordBatch, name string, i int) (all []string) {
	t.Helper()
	lists := rows.Column(rows.Schema().FieldIndices(name)[0]).(*array.List)
	from, to := lists.ValueOffsets(i)
	if lists.IsNull(i) != (from == to) {
		t.Fatalf("row %d of %s has %d values, and null is %v", i, name, to-from, lists.IsNull(i))
	}
	for k := from; k < to; k++ {
		all = append(all, lists.ListValues().ValueStr(int(k)))
	}
	return all
}

// recent computes the history of row i from its definition: the values of the card's earlier rows whose times lie in
// [from, to].
func recent(log []payment, i, n int, from, to int64, value func(payment) string) (all []string) {
	earlier := slices.DeleteFunc(slices.Clone(log[:i]), func(p payment) bool { return p.card != log[i].card || p.ms < from || p.ms > to || value(p) == "" })
	slices.SortStableFunc(earlier, func(a, b payment) int { return int(a.ms - b.ms) })
	slices.Reverse(earlier)
	for _, p := range earlier[:min(n, len(earlier))] {
		all = append(all, value(p))
	}
	return all
}

// steady returns a log with times around 1970, including equal times, pauses and a few late rows. The values in its
// column cents exceed 2⁵³, so a float64 cannot hold them all exactly.
func steady(r *rand.Rand, n int) []payment {
	log, now := make([]payment, n), int64(-3*3600_000)
	for i := range log {
		now += 10_000 * r.Int64N(4)
		if r.IntN(150) == 0 {
			now += 3600_000
		}
		log[i] = payment{card: fmt.Sprint("ü", r.IntN(4)), shop: r.Int64N(1000), ms: now - 30_000*(r.Int64N(10)/9), cents: 1<<53 + int64(i), amount: float64(r.IntN(2))}
		if r.IntN(8) == 0 {
			log[i].cents, log[i].amount = -1, math.NaN()
		}
	}
	return log
}

// A log reader, a worker and a request all get the histories that the definition gives, with and without a delay.
func TestHistories(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	log, by := steady(r, 700), []string{"card"}
	const within = 20 * time.Minute
	for _, delay := range []tidemill.Delay{{}, {Time: 30 * time.Minute}, {Forever: true}} {
		s := job(tidemill.MemorySpec{Name: "seen", Recent: "cents", N: 12, By: by, Within: within},
			tidemill.MemorySpec{Name: "liked", Recent: "CASE WHEN amount = 0 THEN 'no' ELSE card || CAST(shop AS VARCHAR) END", N: 3, By: by, Within: within})
		s.Label = tidemill.LabelSpec{Column: "amount", Type: tidemill.Regression, Delay: delay}
		p := compile(t, s)
		table, pages, looker := remembered(t, p, p.Pages(), r, log), p.Pages(), windowed.Looker{Request: true}
		same(t, "a worker", p, 0, newFakeServer(p).batch(t, &windowed.Asked{}, 0, record(log)), table, 0)
		for i, row := range log {
			seen := recent(log, i, 12, row.ms-within.Milliseconds(), row.ms, func(p payment) string { return strings.TrimPrefix(fmt.Sprint(p.cents), "-1") })
			end := row.ms - delay.Time.Milliseconds()
			if delay.IsZero() { // the labels of the row's own time are not known
				end--
			}
			liked := recent(log, i, 3, row.ms-(delay.Time+within).Milliseconds(), end, func(p payment) string {
				if delay.Forever {
					return ""
				}
				return map[float64]string{0: "no", 1: fmt.Sprint(p.card, p.shop)}[p.amount]
			})
			other := row
			other.card = "new"
			asked, err := p.Look(&looker, []*windowed.Pages{pages}, asRequest([]payment{row, row, other, other, row}), 0)
			if err != nil {
				t.Fatal(err)
			}
			for name, want := range map[string][]string{"seen": seen, "liked": liked} {
				if got := listAt(t, table, name, i); !slices.Equal(got, want) {
					t.Fatalf("delay %v, row %d: %s is %v, want %v", delay, i, name, got, want)
				}
				for k, want := range [][]string{want, want, nil, nil, want} {
					if got := listAt(t, asked, name, k); !slices.Equal(got, want) {
						t.Fatalf("delay %v, row %d: %s is %v in row %d of a request, want %v", delay, i, name, got, k, want)
					}
				}
			}
			if _, err := p.Batch(pages, record(log[i:i+1])); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// If more values are waiting for the delay than a page holds, a history stays full and recent, and reveals no value
// early. It is exact again afterwards. In this test the label is a computed column, and the history reads its source.
func TestHistoryOfABurst(t *testing.T) {
	s := job(tidemill.MemorySpec{Name: "fraud", Expr: "amount > 0"},
		tidemill.MemorySpec{Name: "liked", Recent: "CASE WHEN amount > 0 THEN cents END", N: 3, Within: 24 * time.Hour})
	s.Label.Type, s.Label.Delay = tidemill.Binary, tidemill.Delay{Time: 200 * time.Second}
	log := make([]payment, 600)
	for i := range log {
		log[i] = payment{ms: 1000 * int64(i), cents: int64(i), amount: 1}
	}
	log[599].ms = 3600_000
	p := compile(t, s)
	table := remembered(t, p, p.Pages(), rand.New(rand.NewPCG(1, 0)), log)
	lists := table.Column(schema.NumFields()).(*array.List)
	for i := range 599 {
		from, to := lists.ValueOffsets(i)
		values := lists.ListValues().(*array.Int64).Int64Values()[from:to]
		if len(values) != min(3, max(0, i-199)) || len(values) > 0 && (values[0] > int64(i-200) || values[0] < int64(i-400)) {
			t.Fatalf("row %d has %v", i, values)
		}
	}
	if got := listAt(t, table, "liked", 599); !slices.Equal(got, []string{"598", "597", "596"}) {
		t.Errorf("after the burst: %v", got)
	}
}

// Lag, first and last pick the same row for a text as for a number.
func TestTextLikeNumbers(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	log := steady(r, 900)
	for _, nulls := range []string{"", " IGNORE NULLS"} {
		s := job()
		for _, of := range []string{"cents" + nulls, "CAST(cents AS VARCHAR)" + nulls} {
			by, within := []string{"card"}, 20*time.Minute
			s.Columns = append(s.Columns, tidemill.MemorySpec{Name: "lag " + of, Lag: of, By: by, Within: within}, tidemill.MemorySpec{Name: "first " + of, First: of, By: by, Within: within})
		}
		p := compile(t, s)
		table := remembered(t, p, p.Pages(), r, log)
		for k := range 2 {
			number, text := table.Column(schema.NumFields()+k), table.Column(schema.NumFields()+k+2).(*array.String)
			for i := range log {
				late := i > 0 && log[i].ms < log[i-1].ms // for a very late row, the numeric lag may be null while the text lag is not
				if number.ValueStr(i) != text.ValueStr(i) && !(late && number.IsNull(i)) {
					t.Fatalf("row %d: %s is %s, and %s as text", i, s.Columns[k].Name, number.ValueStr(i), text.ValueStr(i))
				}
			}
		}
	}
	p := compile(t, job(tidemill.MemorySpec{Name: "last", Last: "card", Within: time.Hour}, tidemill.MemorySpec{Name: "known", Last: "card IGNORE NULLS", Within: time.Hour}))
	table := remembered(t, p, p.Pages(), r, []payment{{}, {card: "a"}, {ms: 1}, {ms: 7200_000}})
	if got := fmt.Sprint(table.Columns()[schema.NumFields():]); got != `[[(null) "a" (null) (null)] [(null) "a" "a" (null)]]` {
		t.Error(got)
	}
}

// A history keeps the values of each type exactly.
func TestHistoryTypes(t *testing.T) {
	for _, c := range []struct {
		of           arrow.DataType
		values, want string
	}{
		{arrow.PrimitiveTypes.Uint64, `["18446744073709551615", null, 1]`, `[18446744073709551615]`},
		{arrow.PrimitiveTypes.Int8, `[-3, 4, 1]`, `[4 -3]`},
		{arrow.FixedWidthTypes.Boolean, `[true, false, true]`, `[0 1]`},
		{arrow.BinaryTypes.LargeString, `["", "größer", "c"]`, `["größer"]`},
		{arrow.BinaryTypes.Binary, `["/wD+AQ==", null, ""]`, `["\xff\x00\xfe\x01"]`},
		{&arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int32, ValueType: arrow.BinaryTypes.String}, `["a", "b", null]`, `["b" "a"]`},
	} {
		items, _, err := array.FromJSON(memory.DefaultAllocator, c.of, strings.NewReader(c.values))
		if err != nil {
			t.Fatal(err)
		}
		rows := record(make([]payment, 3))
		rows = array.NewRecordBatch(arrow.NewSchema(append(schema.Fields(), arrow.Field{Name: "item", Type: c.of, Nullable: true}), nil), append(rows.Columns(), items), 3)
		p, err := windowed.Compile(job(tidemill.MemorySpec{Name: "h", Recent: "item", N: 5, Within: time.Second}), rows.Schema(), nil)
		if err != nil {
			t.Fatal(err)
		}
		made, err := p.Columns(p.NewPagesWithLimit(10), rows)
		if err != nil {
			t.Fatal(err)
		}
		if got := made[0].String(); !strings.HasSuffix(got, " "+c.want+"]") {
			t.Errorf("%s: %s, want %s at the end", c.of, got, c.want)
		}
	}
}

// CheckTexts rejects a text that is too long. Without that check, the text is counted and treated as null.
func TestLongTexts(t *testing.T) {
	s := job(tidemill.MemorySpec{Name: "h", Recent: "card", N: 5, Within: time.Hour, MaxBytes: 4})
	p, log := compile(t, s), []payment{{card: "four"}, {card: "fiver", shop: 1}, {}}
	if err := p.CheckTexts(record(log)); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "up to 4 bytes, and card has one of 5") {
		t.Error(err)
	}
	pages := p.NewPagesWithLimit(10)
	table, err := p.Batch(pages, record(log))
	if err != nil {
		t.Fatal(err)
	}
	if got := listAt(t, table, "h", 2); !slices.Equal(got, []string{"four"}) || pages.Long != 1 {
		t.Errorf("%v, and %d long texts", got, pages.Long)
	}
	s.Where = "shop = 0"
	if err := compile(t, s).CheckTexts(record(log)); err != nil {
		t.Errorf("a row that the job excludes: %v", err)
	}
}

func TestWrongHistories(t *testing.T) {
	type column = tidemill.MemorySpec
	for want, change := range map[string]func(s *tidemill.Spec, m *column){
		"has no length": func(_ *tidemill.Spec, m *column) { m.N = 0 },
		"513 values is out of range (write 1 to 512)": func(_ *tidemill.Spec, m *column) { m.N = 513 },
		"write 1 to 1024":            func(_ *tidemill.Spec, m *column) { m.MaxBytes = 1025 },
		"is larger than 32768 bytes": func(_ *tidemill.Spec, m *column) { m.N, m.MaxBytes = 100, 1000 },
		"max_bytes applies only to":  func(_ *tidemill.Spec, m *column) { m.Recent, m.MaxBytes = "cents", 8 },
		"n applies only to recent":   func(_ *tidemill.Spec, m *column) { m.Recent, m.Lag = "", "card" },
		"has no tiles":               func(_ *tidemill.Spec, m *column) { m.Tile = time.Minute },
		"has no window in rows":      func(_ *tidemill.Spec, m *column) { m.Rows = 5 },
		`"h" has no window`:          func(_ *tidemill.Spec, m *column) { m.Within = 0 },
		"is a time and has no":       func(_ *tidemill.Spec, m *column) { m.Recent = "ts" },
		"such as recent: item":       func(_ *tidemill.Spec, m *column) { m.Recent = "*" },
		`did you mean "card"?`:       func(_ *tidemill.Spec, m *column) { m.Recent = "crd" },
		"label.delay is in rows":     func(s *tidemill.Spec, m *column) { s.Label.Delay.Rows, m.Recent = 5, "cents * fraud" },
	} {
		s := job(column{Name: "h", Recent: "card", N: 5, Within: time.Hour})
		change(s, &s.Columns[0])
		if _, err := windowed.Compile(s, schema, nil); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

// BenchmarkHistory measures 4,096 rows of a log with histories of 20, and a request of 500 rows for one key with a history of 50.
func BenchmarkHistory(b *testing.B) {
	log := make([]payment, 4096)
	for i := range log {
		log[i] = payment{card: fmt.Sprint("item", i), shop: int64(i % 40), ms: int64(i) * 1000, cents: int64(i)}
	}
	for _, of := range []string{"cents", "card"} {
		for name, n := range map[string]int{"log": 20, "request": 50} {
			b.Run(name+"/"+of, func(b *testing.B) {
				p, err := windowed.Compile(job(tidemill.MemorySpec{Name: "h", Recent: of, N: n, By: []string{"shop"}, Within: time.Hour}), schema, nil)
				if err != nil {
					b.Fatal(err)
				}
				rows, request, pages, looker := record(log), record(slices.Repeat(log[4095:], 500)), p.NewPagesWithLimit(1024), windowed.Looker{}
				_, err = p.Batch(pages, rows)
				for b.Loop() && err == nil {
					if name == "log" {
						_, err = p.Batch(p.NewPagesWithLimit(128), rows)
					} else {
						_, err = p.Look(&looker, []*windowed.Pages{pages}, request, 0)
					}
				}
				if err != nil {
					b.Fatal(err)
				}
			})
		}
	}
}
