package training

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
)

// An integer column starts to receive decimals while a pipe copies it and a job uses it directly, in an expression and
// in a sum. Both continue without interruption, and windows combine the old and the new values.
func TestDecimalsLater(t *testing.T) {
	t.Parallel()
	const n = 300
	r := rand.New(rand.NewPCG(46, 0))
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 1})
	all := e2e.RandomPayments(r, 0, 2*n)
	fill(s, "fraud", []arrow.RecordBatch{all.NewSlice(0, n)})
	doc := e2e.Parse(t, fmt.Appendf(nil, fraudJob, "fraud", "fraud"), func(sp *tidemill.Spec) {
		sp.Train.UntilEnd = false
		sp.Columns = append(sp.Columns, tidemill.MemorySpec{Name: "more", Expr: "cents * 2 + shop"})
		sp.Features = append(sp.Features, tidemill.FeatureSpec{Name: "more", Column: "more"})
		sp.Where = "cents > 0"
	})
	s.Submit(doc)
	if _, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte("INSERT INTO copied SELECT *, cents / 10 AS ten, cents * 3 AS three FROM fraud"), File: "copied.sql"}); err != nil {
		t.Fatal(err)
	}
	s.Until("the first rows are there", func() bool { return s.Status("fraud").Examples == n && s.Status("copied").Examples == n })

	topic, err := s.Stream().Open(s.Ctx, "fraud")
	if err != nil {
		t.Fatal(err)
	}
	defer topic.Close()
	later := all.NewSlice(n, 2*n)
	fields, columns := e2e.Payments.Fields(), append([]arrow.Array(nil), later.Columns()...)
	b := array.NewFloat64Builder(memory.DefaultAllocator)
	for i := range n {
		b.Append(float64(later.Column(2).(*array.Int64).Value(i)) + 0.5)
	}
	fields[2].Type, columns[2] = arrow.PrimitiveTypes.Float64, b.NewArray()
	wide := arrow.NewSchema(fields, nil)
	if err := topic.Evolve(s.Ctx, wide); err != nil {
		t.Fatal(err)
	}
	if _, err := topic.Append(s.Ctx, 0, array.NewRecordBatch(wide, columns, n), ""); err != nil {
		t.Fatal(err)
	}
	s.Until("the others are, too", func() bool { return s.Status("fraud").Examples == 2*n && s.Status("copied").Examples == 2*n })
	if st := s.Status("fraud"); st.State != tidemill.JobRunning || st.BadRows != 0 {
		t.Errorf("%+v", st)
	}
	s.End("fraud")
	s.Finish("fraud")

	// The job's windowed aggregates must equal those of a plan that had the decimal type from the first row on.
	_, plan, err := model.CompileFeaturesAndWindows(doc.Spec, wide)
	if err != nil {
		t.Fatal(err)
	}
	fresh, next := plan.Pages(), e2e.RandomPayments(r, 0, 20)
	var sum, ten, three float64
	s.Read("fraud", func(rec arrow.RecordBatch) {
		if err := plan.Note(fresh, rec); err != nil {
			t.Fatal(err)
		}
		for i := range int(rec.NumRows()) {
			sum += rec.Column(2).(*array.Float64).Value(i)
		}
	})
	s.Read("copied", func(rec arrow.RecordBatch) {
		for i := range int(rec.NumRows()) {
			ten += 10 * rec.Column(5).(*array.Float64).Value(i)
			three += rec.Column(6).(*array.Float64).Value(i) / 3
		}
	})
	if d := ten - sum; d*d > 1e-6 || (three-sum)*(three-sum) > 1e-6 {
		t.Errorf("copied: %v and %v, want %v", ten, three, sum)
	}
	_, was, err := model.CompileFeaturesAndWindows(doc.Spec, e2e.Payments)
	if err != nil {
		t.Fatal(err)
	}
	past, err := follow.ReadWindowsFromSnapshot(s.Ctx, s.Bucket(), "fraud", was, false, nil)
	if err != nil || past == nil {
		t.Fatalf("%v, %v", past, err)
	}
	old, wanted := columnsOf(t, was, past.Pages[0], next), columnsOf(t, plan, fresh, next)
	for i := e2e.Payments.NumFields(); i < int(old.NumCols()); i++ {
		for row := range next.Column(0).Len() {
			if a, b := old.Column(i).ValueStr(row), wanted.Column(i).ValueStr(row); a != b {
				t.Errorf("%s of row %d is %s, want %s", old.ColumnName(i), row, a, b)
			}
		}
	}
}
