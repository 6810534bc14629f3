package windowed_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// fakeServer holds pages as a parameter server does.
type fakeServer struct {
	plan *windowed.Plan
	rows []map[uint64][]float32 // pages by id, one map per table
	most int                    // maximum number of rows per table
}

func newFakeServer(p *windowed.Plan) *fakeServer {
	s := &fakeServer{plan: p, most: 1 << 30}
	for range p.Tables() {
		s.rows = append(s.rows, map[uint64][]float32{})
	}
	return s
}

// batch processes rows as a worker does: Ask, pull the pages, Answer, and push them back.
func (s *fakeServer) batch(t *testing.T, a *windowed.Asked, partition int, rows arrow.RecordBatch) arrow.RecordBatch {
	t.Helper()
	out, push := s.answer(t, a, partition, rows)
	push()
	return out
}

// answer is like batch, but leaves it to the caller to push the pages.
func (s *fakeServer) answer(t *testing.T, a *windowed.Asked, partition int, rows arrow.RecordBatch) (out arrow.RecordBatch, push func()) {
	t.Helper()
	if err := s.plan.Ask(a, partition, rows, 7); err != nil {
		t.Fatal(err)
	}
	pages := make([][]float32, len(s.rows))
	for k, ids := range a.IDs {
		dim := s.plan.Tables()[k].Dim
		for _, id := range ids {
			row, ok := s.rows[k][id]
			if !ok {
				row = make([]float32, dim)
				if len(s.rows[k]) >= s.most {
					row[dim-1] = windowed.NoRoom
				}
			}
			pages[k] = append(pages[k], row...)
		}
	}
	out, err := s.plan.Answer(a, pages, rows)
	if err != nil {
		t.Fatal(err)
	}
	return out, func() {
		for k, written := range a.Written {
			dim := s.plan.Tables()[k].Dim
			for _, at := range written {
				s.rows[k][a.IDs[k][at]] = slices.Clone(pages[k][int(at)*dim:][:dim])
			}
		}
	}
}

// same checks that the aggregate columns of got and want are identical, bit for bit.
func same(t *testing.T, what string, p *windowed.Plan, at int, got, want arrow.RecordBatch, lo int) {
	t.Helper()
	for _, name := range p.Made() {
		g, w := got.Column(got.Schema().FieldIndices(name)[0]), want.Column(want.Schema().FieldIndices(name)[0])
		part := array.NewSlice(w, int64(at), int64(at+int(got.NumRows())))
		if !array.Equal(g, part) {
			t.Fatalf("%s: rows %d to %d, %s: %v, want %v", what, at+lo, at+lo+int(got.NumRows()), name, g, part)
		}
	}
}

// Three callers compute the same aggregates: a single reader of the log, a worker whose pages are on parameter servers,
// and a prediction request, which only reads pages. The final pages do not depend on batch boundaries. Partitions do
// not affect each other.
func TestOneFunction(t *testing.T) {
	oneFunction(t, tidemill.Former{LagByPosition: true, EmptyIsText: true})
	oneFunction(t, tidemill.Former{})
}

func oneFunction(t *testing.T, former tidemill.Former) {
	seed := testrun.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	spec := job(slices.Concat(columns, kept, histories, ofMoments)...)
	spec.Former = former
	p := compile(t, spec)
	logs := [][]payment{random(r, 600), random(r, 900)}
	var want []arrow.RecordBatch
	for _, log := range logs {
		want = append(want, remembered(t, p, p.Pages(), r, log))
	}
	var first *fakeServer
	for _, most := range []int{1, 7, 64, 1000} {
		s, at := newFakeServer(p), []int{0, 0}
		var asked [2]windowed.Asked
		asked[0].Cores, asked[1].Cores = engine.NewCoreBudget(3), engine.NewCoreBudget(3)
		for at[0] < len(logs[0]) || at[1] < len(logs[1]) {
			k := r.IntN(2)
			if n := min(most, len(logs[k])-at[k]); n > 0 {
				got := s.batch(t, &asked[k], k, record(logs[k][at[k]:at[k]+n]))
				same(t, fmt.Sprintf("batches of %d, partition %d", most, k), p, at[k], got, want[k], 0)
				at[k] += n
			}
		}
		if first == nil {
			first = s
		}
		for k := range s.rows {
			if !maps.EqualFunc(s.rows[k], first.rows[k], slices.Equal) {
				t.Errorf("batches of %d leave other pages in table %d", most, k)
			}
		}
	}
	// Simulate a replica that has just started: it loads the pages at a cut, and then reads the rows after it.
	const cut = 300
	s := newFakeServer(p)
	var a windowed.Asked
	s.batch(t, &a, 0, record(logs[0][:cut]))
	pages := p.Pages()
	for k, rows := range s.rows {
		for id, row := range rows {
			if windowed.OwnerPartition(row) != 0 {
				t.Fatalf("a page of partition %d", windowed.OwnerPartition(row))
			}
			pages.Restore(k, id, row)
		}
	}
	var l windowed.Looker
	for i := cut; i < len(logs[0]); i++ {
		row := record(logs[0][i : i+1])
		looked, err := p.Look(&l, []*windowed.Pages{pages, p.NewPagesWithLimit(10)}, row, 0)
		if err != nil {
			t.Fatal(err)
		}
		same(t, "a request", p, i, looked, want[0], 0)
		if _, err := p.Batch(pages, row); err != nil {
			t.Fatal(err)
		}
	}
}

// A key for which the server has no space gets null values. Other keys keep their values.
func TestNoRoom(t *testing.T) {
	p := compile(t, job(columns[0]))
	s := newFakeServer(p)
	s.most = 1
	var a windowed.Asked
	s.batch(t, &a, 0, record([]payment{{card: "a", ms: 1}}))
	got := s.batch(t, &a, 0, record([]payment{{card: "b", ms: 2}, {card: "a", ms: 3}, {card: "b", ms: 4}}))
	if text := fmt.Sprint(got.Column(schema.NumFields())); text != "[(null) 2 (null)]" || a.Forgotten != 2 || len(s.rows[0]) != 1 {
		t.Errorf("%s, %d forgotten, %d pages", text, a.Forgotten, len(s.rows[0]))
	}
}

// Rows that already have an aggregate column keep it, and need not have its input columns.
func TestLookBrought(t *testing.T) {
	p := compile(t, job(columns[0], columns[2]))
	row := record([]payment{{card: "a", ms: 1, cents: 5}})
	var l windowed.Looker
	out, err := p.Look(&l, []*windowed.Pages{p.NewPagesWithLimit(10)}, row, 0)
	if err != nil {
		t.Fatal(err)
	}
	again, err := p.Look(&l, []*windowed.Pages{p.NewPagesWithLimit(10)}, out, 0)
	if err != nil || !again.Schema().Equal(out.Schema()) {
		t.Errorf("%v, %v", again, err)
	}
}
