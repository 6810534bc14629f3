package training

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/node"
)

// A warm-started job may have windowed aggregates that its source job lacked, or had with another length, name or set
// of rows. Their values must equal those of a job that had these aggregates from the first row on.
func TestWarmStartsKnowTheirWindows(t *testing.T) {
	for _, from := range []string{tidemill.OrderOff, tidemill.OrderTime} {
		for _, to := range []string{tidemill.OrderOff, tidemill.OrderTime} {
			t.Run(from+" to "+to, func(t *testing.T) {
				if from != tidemill.OrderOff || to != tidemill.OrderTime {
					testrun.SkipUnlessSlow(t, "a further variant")
				}
				warmStartWindows(t, from, to)
			})
		}
	}
}

// warmStartWindows tests warm starts with windowed aggregates. Its arguments are the train.order of the source job and
// that of the new job.
func warmStartWindows(t *testing.T, from, to string) {
	const seed, n = 45, 400
	r := rand.New(rand.NewPCG(seed, 0))
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 2})
	type log struct{ before, after, next arrow.RecordBatch }
	var logs []log
	var before, after []arrow.RecordBatch
	for p := range 2 {
		all := e2e.RandomPayments(r, p, 2*n+50)
		l := log{all.NewSlice(0, n), all.NewSlice(n, 2*n), all.NewSlice(2*n, 2*n+50)}
		logs, before, after = append(logs, l), append(before, l.before), append(after, l.after)
	}
	fill(s, "fraud", before)
	check := func(name string, change func(*tidemill.Spec)) {
		t.Helper()
		doc := e2e.Parse(t, fmt.Appendf(nil, fraudJob, name, "fraud"), change)
		e2e.OnlyFirstAndLastVersions(doc.Spec)
		doc.Spec.Train.Order = to
		if _, err := s.SubmitWarmStart(doc, "first/first", true); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		s.Finish(name)
		schema := e2e.Payments
		_, plan, err := model.CompileFeaturesAndWindows(doc.Spec, schema)
		if err != nil {
			t.Fatal(err)
		}
		past, err := follow.ReadWindowsFromSnapshot(s.Ctx, s.Bucket(), name, plan, to == tidemill.OrderTime, nil)
		if err != nil || past == nil {
			t.Fatalf("%s: %v, %v", name, past, err)
		}
		for p, l := range logs {
			pages := plan.Pages()
			for _, rows := range []arrow.RecordBatch{l.before, l.after} {
				if err := plan.Note(pages, rows); err != nil {
					t.Fatal(err)
				}
			}
			want, got := columnsOf(t, plan, pages, l.next), columnsOf(t, plan, past.Pages[p%len(past.Pages)], l.next)
			if !array.RecordEqual(want, got) {
				t.Errorf("%s, partition %d, seed %d: the next rows have\n%v\nand had, with the columns from the first row on,\n%v", name, p, seed, got, want)
			}
		}
	}
	first := e2e.Parse(t, fmt.Appendf(nil, fraudJob, "first", "fraud"), func(sp *tidemill.Spec) {
		sp.Columns, sp.Features = sp.Columns[:1], append(sp.Features[:2:2], sp.Features[4:]...)
	})
	first.Spec.Train.Order = from
	trainToSavepoint(s, first, "first")
	topic, err := s.Stream().Open(s.Ctx, "fraud")
	if err != nil {
		t.Fatal(err)
	}
	defer topic.Close()
	for p, rows := range after {
		if _, err := topic.Append(s.Ctx, p, rows, ""); err != nil {
			t.Fatal(err)
		}
	}
	check("added", nil)
	check("longer", func(sp *tidemill.Spec) { sp.Columns[0].Within *= 12 })
	check("renamed", func(sp *tidemill.Spec) {
		sp.Columns = append(sp.Columns, sp.Columns[0])
		sp.Columns[3].Name, sp.Columns[3].By = "shop_1h", []string{"card", "shop"}
	})
	check("others", func(sp *tidemill.Spec) { sp.Where = "cents > 3000" })
	check("same", func(sp *tidemill.Spec) {
		sp.Columns, sp.Features = sp.Columns[:1], append(sp.Features[:2:2], sp.Features[4:]...)
	})
}

func columnsOf(t *testing.T, plan *windowed.Plan, pages *windowed.Pages, rows arrow.RecordBatch) arrow.RecordBatch {
	t.Helper()
	rows.Retain()
	b, err := plan.Follow(pages, tidemill.Batch{Rows: rows})
	if err != nil {
		t.Fatal(err)
	}
	return b.Rows
}
