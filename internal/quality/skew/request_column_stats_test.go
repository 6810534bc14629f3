package skew

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/lease"
)

// client sends requests whose rows have the column "x" with some probability.
type client struct {
	rows    int
	present float64
	// whole is set if all rows of a request have the column or lack it together, as with a user's column in a ranking.
	whole bool
}

func (c client) send(r *rand.Rand, to *RequestColumnCounter) {
	have := 0
	for i := range c.rows {
		if c.whole && i > 0 && have > 0 || (!c.whole || i == 0) && r.Float64() < c.present {
			have++
		}
	}
	to.Add(c.rows, []Value{{to.ColumnIndex("x"), have}})
}

func lacks(c *RequestColumnCounter, topic float64) bool {
	return len(c.Stats().MissingColumns([]string{"x"}, &ColumnPresence{Rows: sampleRows, Shares: map[string]float64{"x": topic}})) > 0
}

// Requests that have a column as often as the topic raise no notice, however rare the column is.
func TestNoNoticeByChance(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	for _, present := range []float64{0.01, 0.05, 0.3, 0.7, 1} {
		for _, c := range []client{{1, present, false}, {50, present, false}, {50, present, true}} {
			var counter RequestColumnCounter
			for i := range 100_000 / (1 + c.rows/10) {
				c.send(r, &counter)
				if i%50 == 0 && lacks(&counter, present) {
					t.Fatalf("%+v: a notice after %d requests", c, i)
				}
			}
		}
	}
}

// A column of the whole request, such as a user's age in a ranking, rarely raises a notice by chance, whatever the requests'
// sizes. Once the client drops the column, it does.
func TestColumnOfWholeRequests(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	for _, sizes := range [][]int{{50}, {500}, {20_000}, {1, 1, 1, 1, 1, 1, 1, 1, 1, 500}} {
		for _, present := range []float64{0.05, 0.3, 0.7, 0.95} {
			var counter RequestColumnCounter
			send := func(has bool) {
				rows := sizes[r.IntN(len(sizes))]
				var values []Value
				if has {
					values = []Value{{counter.ColumnIndex("x"), rows}}
				}
				counter.Add(rows, values)
			}
			send(true)
			notices := 0
			for range 5000 {
				send(r.Float64() < present)
				if lacks(&counter, present) {
					notices++
				}
			}
			if notices > 50 { // one check in e^12 may raise a notice, which lasts until the next value
				t.Errorf("sizes %v, share %v: a notice after %d of 5000 requests", sizes, present, notices)
			}
			n := 0
			for ; !lacks(&counter, present) && n <= 3000; n++ {
				send(false)
			}
			if n > 3000 {
				t.Errorf("sizes %v, share %v: no notice after the column was dropped", sizes, present)
			}
		}
	}
}

// One large batch is enough for a notice, unless chance explains it.
func TestOneBatchWithoutColumn(t *testing.T) {
	for _, c := range []struct {
		topic  float64
		before int // rows with a value in an earlier batch of 5,000
		want   bool
	}{{1, 5000, true}, {0.5, 2500, true}, {0.5, 0, true}, {0.5, 5000, false}, {0.05, 0, false}} {
		var counter RequestColumnCounter
		counter.Add(5000, []Value{{counter.ColumnIndex("x"), c.before}})
		counter.Add(5000, nil)
		if got := lacks(&counter, c.topic); got != c.want {
			t.Errorf("%+v: notice %v", c, got)
		}
	}
}

// A client that drops a column, in all requests or in half of them, raises a notice within 2,000 requests. It ends
// within as many after the repair.
func TestDroppedColumn(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	for _, c := range []struct{ topic, requests float64 }{{1, 0}, {1, 0.5}, {0.5, 0}, {0.1, 0}, {0.6, 0.1}} {
		var counter RequestColumnCounter
		until := func(present float64, want bool) (n int) {
			for ; lacks(&counter, c.topic) != want && n <= 2000; n++ {
				client{rows: 1, present: present}.send(r, &counter)
			}
			return n
		}
		for range 50_000 {
			client{rows: 1, present: c.topic}.send(r, &counter)
		}
		raised, ended := until(c.requests, true), until(c.topic, false)
		t.Logf("%+v: raised after %d requests, ended after %d", c, raised, ended)
		if raised == 0 || raised > 2000 || ended > 2000 {
			t.Errorf("%+v: raised after %d requests, ended after %d", c, raised, ended)
		}
	}
}

// The reports of several replicas are added up, apart from those of other models and of replicas that have stopped.
func TestReports(t *testing.T) {
	store, err := lease.NewMem(lease.Options{TTL: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	publish := func(model, replica string, age time.Duration, have int) {
		var c RequestColumnCounter
		c.Add(40, []Value{{c.ColumnIndex("x"), have}})
		r := c.Stats()
		r.At = time.Now().Add(-age)
		if err := PublishReplicaReport(t.Context(), store, model, replica, r); err != nil {
			t.Fatal(err)
		}
	}
	publish("m", "a", 0, 10)
	publish("m", "a", 0, 40)
	publish("m", "b", time.Second, 0)
	publish("m", "stopped", time.Hour, 0)
	publish("m.other", "a", 0, 0)
	reports := ReportReader{Sessions: store}
	if r := reports.MergedReport(t.Context(), "m"); r.Rows != 80 || r.Columns["x"].Values != r.Weight/2 {
		t.Errorf("%+v", r)
	}
	if err := DeleteReports(t.Context(), store, "m"); err != nil {
		t.Fatal(err)
	}
	reports = ReportReader{Sessions: store}
	if reports.MergedReport(t.Context(), "m") != nil || reports.MergedReport(t.Context(), "m.other") == nil {
		t.Error("Withdraw has not deleted exactly the reports of its model")
	}
}

func TestValues(t *testing.T) {
	for _, c := range []struct {
		typ  arrow.DataType
		text string
	}{
		{arrow.PrimitiveTypes.Int64, `[7, 0, null, 1]`}, {arrow.PrimitiveTypes.Float32, `[7, 0, "NaN", 1]`}, {arrow.PrimitiveTypes.Float64, `[7, 0, null, "NaN", 1]`},
		{arrow.BinaryTypes.String, `["x", "a", "", "b"]`}, {arrow.BinaryTypes.String, `["x", "", null, "a", "b"]`}, {arrow.ListOf(arrow.PrimitiveTypes.Int64), `[[7], [], [1], null, [2]]`},
	} {
		col, _, err := array.FromJSON(memory.DefaultAllocator, c.typ, strings.NewReader(c.text))
		if err != nil {
			t.Fatal(err)
		}
		if whole, rest := Values(col), Values(array.NewSlice(col, 1, int64(col.Len()))); whole != 3 || rest != 2 {
			t.Errorf("%s: %d values, and %d without the first", c.text, whole, rest)
		}
	}
}

// A request for quantiles at any replica counts until many others have followed it.
func TestQuantileRequests(t *testing.T) {
	var c, other RequestColumnCounter
	c.Add(1, nil)
	c.AddQuantileRequest()
	for i := range horizon {
		if i == horizon/2 && !mergeRequestStats([]*RequestColumnStats{c.Stats(), other.Stats()}).Quantiles {
			t.Error("a recent request does not count")
		}
		c.Add(1, nil)
	}
	if c.Stats().Quantiles {
		t.Error("an old request counts")
	}
}
