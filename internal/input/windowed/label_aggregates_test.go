package windowed_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// labelJob predicts the amount, with windows over it and one over another column.
func labelJob(delay tidemill.Delay, window tidemill.MemorySpec) *tidemill.Spec {
	s := &tidemill.Spec{Label: tidemill.LabelSpec{Column: "amount", Type: tidemill.Regression, Delay: delay}, Time: tidemill.TimeSpec{Column: "ts"}}
	for _, name := range []string{"lag", "last", "first", "mean", "count", "sum", "min", "max"} {
		m := window
		m.Name = name
		*map[string]*string{"lag": &m.Lag, "last": &m.Last, "first": &m.First, "mean": &m.Mean, "count": &m.Count, "sum": &m.Sum, "min": &m.Min, "max": &m.Max}[name] = "amount"
		s.Columns = append(s.Columns, m)
	}
	s.Columns = append(s.Columns, columns[0])
	return s
}

// arrived returns the labels that the window of row i holds according to its definition, oldest first.
func arrived(log []payment, i int, delay tidemill.Delay, m *tidemill.MemorySpec) []float64 {
	tile := func(ms int64) int64 { return int64(math.Floor(float64(ms) / float64(m.Tile.Milliseconds()))) }
	var seen []payment
	for j, p := range log[:i] {
		switch {
		case delay.Forever || math.IsNaN(p.amount) || len(m.By) > 0 && p.card != log[i].card:
		case m.Rows > 0:
			if age := int64(i - 1 - j); age >= delay.Rows && age < delay.Rows+int64(m.Rows) {
				seen = append(seen, p)
			}
		default:
			newest := tile(log[i].ms)
			for delay.Time > 0 && (newest+1)*m.Tile.Milliseconds()-1 > log[i].ms-delay.Time.Milliseconds() {
				newest--
			}
			if tile(p.ms) <= newest && tile(p.ms) >= newest-int64(m.Within/m.Tile) {
				seen = append(seen, p)
			}
		}
	}
	if m.Rows == 0 {
		slices.SortStableFunc(seen, func(a, b payment) int { return int(tile(a.ms) - tile(b.ms)) })
	}
	var labels []float64
	for _, p := range seen {
		labels = append(labels, p.amount)
	}
	return labels
}

// valueAt returns a column's value, NaN for a null.
func valueAt(rows arrow.RecordBatch, name string, i int) float64 {
	switch col := rows.Column(rows.Schema().FieldIndices(name)[0]).(type) {
	case *array.Int64:
		return float64(col.Value(i))
	case *array.Float64:
		if col.IsValid(i) {
			return col.Value(i)
		}
	}
	return math.NaN()
}

func checkLabels(t *testing.T, rows arrow.RecordBatch, i int, labels []float64) {
	t.Helper()
	want := map[string]float64{"count": float64(len(labels))}
	if len(labels) > 0 {
		for _, y := range labels {
			want["sum"] += y
		}
		want["lag"], want["last"], want["first"] = labels[len(labels)-1], labels[len(labels)-1], labels[0]
		want["mean"], want["min"], want["max"] = want["sum"]/want["count"], slices.Min(labels), slices.Max(labels)
	}
	for _, name := range []string{"lag", "last", "first", "mean", "count", "sum", "min", "max"} {
		w, has := want[name]
		if got := valueAt(rows, name, i); has == math.IsNaN(got) || math.Abs(got-w) > 1e-6 {
			t.Fatalf("row %d: %s is %v, of the labels %v", i, name, got, labels)
		}
	}
}

// asRequest returns rows without their label.
func asRequest(log []payment) arrow.RecordBatch {
	rows := record(log)
	return array.NewRecordBatch(arrow.NewSchema(schema.Fields()[:4], nil), rows.Columns()[:4], rows.NumRows())
}

// A reader of the log, a worker and a request all get the labels that are at least the delay old, and no others.
func TestWindowsOverTheLabel(t *testing.T) {
	inTime := tidemill.MemorySpec{Within: time.Hour, Tile: 5 * time.Minute}
	byCard := tidemill.MemorySpec{Within: 2 * time.Hour, Tile: 2 * time.Minute, By: []string{"card"}}
	for _, c := range []struct {
		delay  tidemill.Delay
		window tidemill.MemorySpec
	}{
		{tidemill.Delay{}, inTime}, {tidemill.Delay{}, byCard}, {tidemill.Delay{Time: 7 * time.Minute}, inTime}, {tidemill.Delay{Time: 3 * time.Hour}, byCard},
		{tidemill.Delay{}, tidemill.MemorySpec{Rows: 1}}, {tidemill.Delay{Rows: 9}, tidemill.MemorySpec{Rows: 20}},
		{tidemill.Delay{Forever: true}, byCard}, {tidemill.Delay{Forever: true}, tidemill.MemorySpec{Rows: 3}},
	} {
		t.Run(fmt.Sprint(c.delay, c.window.By, c.window.Rows), func(t *testing.T) {
			r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
			s := labelJob(c.delay, c.window)
			s.Former = tidemill.Former{VisibleTies: true, InexactDelay: true} // whole tiles; the tests of ties and of the exact delay cover their ends
			log, p := random(r, 800), compile(t, s)
			want := remembered(t, p, p.Pages(), r, log)
			for i := range log {
				checkLabels(t, want, i, arrived(log, i, c.delay, &c.window))
			}
			var asked windowed.Asked
			for server, at := newFakeServer(p), 0; at < len(log); {
				n := min(1+r.IntN(100), len(log)-at)
				same(t, "worker", p, at, server.batch(t, &asked, 0, record(log[at:at+n])), want, 0)
				at += n
			}
			// A serving replica has read only the rows whose labels have arrived. The last row of a request, of one or
			// more rows, comes a full label delay after them.
			overLabel, _, err := p.Split()
			if err != nil {
				t.Fatal(err)
			}
			pages, looker := overLabel.Pages(), windowed.Looker{Request: true}
			for known := 0; known+int(c.delay.Rows) < len(log); known++ {
				last := known + int(c.delay.Rows)
				first := last - r.IntN(int(c.delay.Rows)+1)
				got, err := overLabel.Look(&looker, []*windowed.Pages{pages}, asRequest(log[first:last+1]), 0)
				if err == nil {
					_, err = overLabel.Batch(pages, record(log[known:known+1]))
				}
				if err != nil {
					t.Fatal(err)
				}
				same(t, "request", overLabel, first, got, want, 0)
			}
		})
	}
}

// Windows in rows need no time, requests need no label, and a binary label counts as 0 or 1 whatever its values are.
func TestWindowInRowsOfABinaryLabel(t *testing.T) {
	p := compile(t, &tidemill.Spec{
		Label:   tidemill.LabelSpec{Column: "card", Type: tidemill.Binary, Positive: []string{"stolen"}},
		Columns: []tidemill.MemorySpec{{Name: "share", Mean: "card", Rows: 3}},
	})
	if len(p.Needs()) > 0 || len(p.TimeFields()) > 0 {
		t.Errorf("requests need %v and %v", p.Needs(), p.TimeFields())
	}
	out, err := p.Batch(p.NewPagesWithLimit(1), record([]payment{{card: "own"}, {card: "stolen"}, {}, {card: "stolen"}, {card: "own"}}))
	if err != nil {
		t.Fatal(err)
	}
	if got := out.Column(out.Schema().FieldIndices("share")[0]).String(); got != "[(null) 0 0.5 0.5 1]" {
		t.Error(got)
	}
}

func TestWrongWindowsOverTheLabel(t *testing.T) {
	for want, change := range map[string]func(*tidemill.Spec, *tidemill.MemorySpec){
		"distinct cannot read the label": func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.Mean, m.Distinct = "", "amount" },
		"is multiclass":                  func(s *tidemill.Spec, _ *tidemill.MemorySpec) { s.Label.Type = tidemill.Multiclass },
		"label.delay is in event time":   func(s *tidemill.Spec, _ *tidemill.MemorySpec) { s.Label.Delay.Time = time.Hour },
		"label.delay is in rows":         func(s *tidemill.Spec, m *tidemill.MemorySpec) { s.Label.Delay.Rows, m.Rows, m.Within = 5, 0, time.Hour },
		"1024 rows together":             func(s *tidemill.Spec, _ *tidemill.MemorySpec) { s.Label.Delay.Rows = math.MaxInt64 },
		"must be over the label":         func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.Mean = "cents" },
		"have no key":                    func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.By = []string{"card"} },
		"in rows and one in event time":  func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.Within = time.Hour },
		"a window of -1 rows":            func(_ *tidemill.Spec, m *tidemill.MemorySpec) { m.Rows = -1 },
	} {
		s := labelJob(tidemill.Delay{}, tidemill.MemorySpec{})
		s.Columns = []tidemill.MemorySpec{{Name: "level", Mean: "amount", Rows: 8}}
		change(s, &s.Columns[0])
		if _, err := windowed.Compile(s, schema, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
