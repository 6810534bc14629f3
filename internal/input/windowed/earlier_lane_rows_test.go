package windowed_test

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// counted returns the rows of a log that a plan's windows read.
func counted(p *windowed.Plan, log []payment) arrow.RecordBatch {
	all := record(log)
	return feature.DropRows(all, p.RowsSkippedByWindows(all))
}

// round processes one round as the given number of lanes do. All pull before any pushes, and a lane gets only the
// columns of the earlier rows that the plan asks for.
func (s *fakeServer) round(t *testing.T, lanes []windowed.Asked, log []payment) arrow.RecordBatch {
	t.Helper()
	var (
		outs   []arrow.RecordBatch
		pushes []func()
		refs   []rows.RowRef
	)
	for lane := range lanes {
		a, own := &lanes[lane], log[len(refs):(lane+1)*len(log)/len(lanes)]
		a.Earlier = nil
		if len(refs) > 0 {
			var err error
			if a.Earlier, err = rows.GatherColumns([]arrow.RecordBatch{record(log)}, refs, rows.Columns{Only: s.plan.SourceColumnNames()}, nil); err != nil {
				t.Fatal(err)
			}
		}
		out, push := s.answer(t, a, 0, counted(s.plan, own))
		outs, pushes = append(outs, out), append(pushes, push)
		for range own {
			refs = append(refs, rows.RowRef{Row: int32(len(refs))})
		}
	}
	for _, push := range pushes {
		push()
	}
	all, err := rows.Concat(outs, nil)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// byLanes returns the rows of a log with their aggregates, as eight lanes compute them in rounds of random sizes.
func byLanes(t *testing.T, p *windowed.Plan, r *rand.Rand, log []payment) arrow.RecordBatch {
	t.Helper()
	s, lanes := newFakeServer(p), make([]windowed.Asked, 8)
	var outs []arrow.RecordBatch
	for len(log) > 0 {
		n := min(1+r.IntN(400), len(log))
		outs, log = append(outs, s.round(t, lanes, log[:n])), log[n:]
	}
	all, err := rows.Concat(outs, nil)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// withRepeats returns a log in which shop is an id that often repeats soon, a fifth of the rows share the time and card
// of the row before, and a third have no label.
func withRepeats(r *rand.Rand, n int) []payment {
	log := random(r, n)
	for i := range log {
		row := &log[i]
		row.shop, row.card = int64(i), row.card+"0123456789"[:r.IntN(6)]
		if i > 0 && r.IntN(4) == 0 {
			row.shop = log[max(0, i-1-r.IntN(60))].shop
		}
		if i > 0 && r.IntN(5) == 0 {
			row.card, row.ms = log[i-1].card, log[i-1].ms
		}
		if r.IntN(3) == 0 {
			row.amount = math.NaN()
		}
	}
	return log
}

// Any number of lanes compute the aggregates of one lane, and leave the same pages after each round.
func TestLanesSharePages(t *testing.T) {
	byCard := tidemill.MemorySpec{Within: time.Hour, Tile: 5 * time.Minute, By: []string{"card"}}
	jobs := map[string]*tidemill.Spec{
		"aggregates":      job(slices.Concat(columns, kept, histories)...),
		"labels":          labelJob(tidemill.Delay{}, byCard),
		"delayed labels":  labelJob(tidemill.Delay{Time: 10 * time.Minute}, byCard),
		"labels in rows":  labelJob(tidemill.Delay{Rows: 3}, tidemill.MemorySpec{Rows: 4}),
		"ties in a ring":  labelJob(tidemill.Delay{}, tidemill.MemorySpec{Rows: 4}),
		"label's history": labelJob(tidemill.Delay{}, byCard),
	}
	jobs["aggregates"].Label = jobs["labels"].Label
	jobs["label's history"].Columns = []tidemill.MemorySpec{
		{Name: "large", Recent: "CASE WHEN amount > 500 THEN card END", N: 3, Within: time.Hour},
		{Name: "seen", Recent: "cents", N: 3, By: []string{"card"}, Within: time.Hour},
	}
	variants := map[string]func(*tidemill.Spec){
		"plain":   func(*tidemill.Spec) {},
		"where":   func(s *tidemill.Spec) { s.Where = "CENTS % 3 > 0" },
		"dedup":   func(s *tidemill.Spec) { s.Dedup = tidemill.DedupSpec{Column: "shop", Within: time.Hour} },
		"updates": func(s *tidemill.Spec) { s.Updates.ID, s.Where = []string{"shop"}, "cents > 9000" },
		"both": func(s *tidemill.Spec) {
			s.Updates.ID, s.Dedup = []string{"shop"}, tidemill.DedupSpec{Column: "ts", Within: time.Hour}
		},
	}
	for name, job := range jobs {
		for variant, change := range variants {
			t.Run(name+", "+variant, func(t *testing.T) {
				r, s := rand.New(rand.NewPCG(testrun.Seed(t), 0)), *job
				change(&s)
				p, log := compile(t, &s), withRepeats(r, 600)
				one, many, lanes := newFakeServer(p), newFakeServer(p), make([]windowed.Asked, 8)
				if r.IntN(3) == 0 { // the tables fill up
					one.most = 20 + r.IntN(200)
					many.most = one.most
				}
				for at := 0; at < len(log); {
					n := min(1+r.IntN(150), len(log)-at)
					want := one.batch(t, new(windowed.Asked), 0, counted(p, log[at:at+n]))
					same(t, "lanes", p, 0, many.round(t, lanes[:2+r.IntN(7)], log[at:at+n]), want, at)
					at += n
					for k := range one.rows {
						if !maps.EqualFunc(many.rows[k], one.rows[k], slices.Equal) {
							t.Fatalf("after %d rows, the lanes have left other pages in table %s", at, p.Tables()[k].Name)
						}
					}
				}
			})
		}
	}
}

// A row is a repeat if an earlier row has its id within the window, on either side. One reader, one lane and several
// lanes all find these repeats.
func TestRepeatsOnEitherSide(t *testing.T) {
	const tile, tiles = 5 * 60_000, 12
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	log := random(r, 500)
	for i := range log {
		log[i].shop, log[i].ms = int64(r.IntN(100)), 1_700_000_000_000+r.Int64N(100*tile)
	}
	for onlyLater, ahead := range map[bool]int64{true: 0, false: tiles} {
		var want []int
		for i, row := range log {
			if slices.ContainsFunc(log[:i], func(o payment) bool {
				later := o.ms/tile - row.ms/tile
				return o.shop == row.shop && later >= -tiles && later <= ahead
			}) {
				want = append(want, i)
			}
		}
		s := job()
		s.Former.OnlyLaterRepeats, s.Dedup = onlyLater, tidemill.DedupSpec{Column: "shop", Within: time.Hour}
		p := compile(t, s)
		for name, out := range map[string]arrow.RecordBatch{
			"a reader": remembered(t, p, p.Pages(), r, log),
			"one lane": newFakeServer(p).batch(t, new(windowed.Asked), 0, record(log)),
			"lanes":    newFakeServer(p).round(t, make([]windowed.Asked, 5), log),
		} {
			var got []int
			for i, n := range out.Column(out.Schema().FieldIndices(feature.CopiesColumn)[0]).(*array.Int64).Int64Values() {
				if n > 1 {
					got = append(got, i)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%d tiles ahead, %s: %d repeats, want %d", ahead, name, len(got), len(want))
			}
		}
	}
}
