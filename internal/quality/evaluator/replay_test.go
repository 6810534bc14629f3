package evaluator

import (
	"context"
	"errors"
	"fmt"
	"maps"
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
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

const job = `
model: m
stream: {topic: t}
label: {column: y}
time: {column: ts}
where: country <> 'test'
columns: [{name: n, count: "*", by: [card], within: 1h, tile: 1m}]
features: [{column: n}, {column: id}]
architecture: {kind: logistic}
`

var schema = arrow.NewSchema([]arrow.Field{
	{Name: "id", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms, Nullable: true},
	{Name: "card", Type: arrow.BinaryTypes.String, Nullable: true},
	{Name: "country", Type: arrow.BinaryTypes.String, Nullable: true},
	{Name: "y", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
}, nil)

type payment struct {
	id, minute, y int64
	card, country string
}

// payments returns n rows in time order, with perMinute rows in each minute.
func payments(n, perMinute int) []payment {
	r, all := rand.New(rand.NewPCG(1, 1)), make([]payment, n)
	for i := range all {
		all[i] = payment{int64(i), int64(i / perMinute), r.Int64N(2), fmt.Sprint("c", r.IntN(12)), []string{"test", "de", "fr", "us"}[r.IntN(4)]}
	}
	return all
}

// counts computes the expected windowed count of each row, by id, without package windowed. A request counts itself
// even if the job excludes its row.
func counts(all []payment) map[int64]int64 {
	out := map[int64]int64{}
	for i, p := range all {
		out[p.id] = 1
		for k := i - 1; k >= 0 && all[k].minute >= p.minute-60; k-- {
			if all[k].card == p.card && all[k].country != "test" {
				out[p.id]++
			}
		}
	}
	return out
}

func batchOf(all []payment) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	for _, p := range all {
		b.Field(0).(*array.Int64Builder).Append(p.id)
		b.Field(1).(*array.TimestampBuilder).Append(arrow.Timestamp((28_000_000 + p.minute) * 60_000))
		b.Field(2).(*array.StringBuilder).Append(p.card)
		b.Field(3).(*array.StringBuilder).Append(p.country)
		b.Field(4).(*array.Int64Builder).Append(p.y)
	}
	return b.NewRecordBatch()
}

// tableOf returns a table of rows, without the named columns.
func tableOf(all []payment, lacks ...string) rowset.Set {
	keep := func(name string) bool { return !slices.Contains(lacks, name) }
	return rowset.Set{Name: "rows.csv", Schema: rowset.SelectColumns(batchOf(nil), keep).Schema(), Scan: func(_ context.Context, f rowset.Visitor) error {
		for part := range slices.Chunk(all, 700) {
			if err := f(rowset.SelectColumns(batchOf(part), keep)); err != nil {
				return err
			}
		}
		return nil
	}}
}

// fill creates a topic, distributes the rows over its partitions round-robin, and returns its end.
func fill(t *testing.T, s source.Stream, name string, partitions int, all []payment) tidemill.Cut {
	t.Helper()
	topic, err := s.Create(t.Context(), name, partitions, schema)
	must(t, err)
	for p := range partitions {
		if part := slices.DeleteFunc(slices.Clone(all), func(x payment) bool { return int(x.id)%partitions != p }); len(part) > 0 {
			_, err := topic.Append(t.Context(), p, batchOf(part), "")
			must(t, err)
		}
	}
	info, err := topic.Info(t.Context())
	must(t, err)
	return info.Next
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newReplay(t *testing.T, text string) Replay {
	t.Helper()
	doc, err := spec.Parse([]byte(text), "job.yaml")
	must(t, err)
	return Replay{Spec: doc.Spec, Stream: mem.New(mem.Config{})}
}

// replay prepares a table, and scans it.
func replay(t *testing.T, r *Replay, use rowset.Use, table rowset.Set, f rowset.Visitor) error {
	prepared, done, err := r.Prepare(t.Context(), table, rowset.Options{Use: use})
	if err != nil {
		return err
	}
	defer done()
	return prepared.Scan(t.Context(), f)
}

func ints(batch arrow.RecordBatch, name string) []int64 {
	return batch.Column(batch.Schema().FieldIndices(name)[0]).(*array.Int64).Int64Values()
}

// seen records the ids and windowed counts of replayed rows.
type seen struct {
	ids    []int64
	counts map[int64]int64
}

func (s *seen) visit(batch arrow.RecordBatch) error {
	if s.counts == nil {
		s.counts = map[int64]int64{}
	}
	for i, id := range ints(batch, "id") {
		s.ids, s.counts[id] = append(s.ids, id), ints(batch, "n")[i]
	}
	return nil
}

// check verifies that exactly the given rows were seen, in order, with the windowed counts that they have among all
// rows.
func (s *seen) check(t *testing.T, rows, all []payment) {
	t.Helper()
	want := counts(all)
	if !slices.EqualFunc(s.ids, rows, func(id int64, p payment) bool { return id == p.id }) {
		t.Fatalf("%d rows were replayed, want %d in their order", len(s.ids), len(rows))
	}
	for _, id := range s.ids {
		if s.counts[id] != want[id] {
			t.Fatalf("row %d counts %d rows, want %d", id, s.counts[id], want[id])
		}
	}
}

func included(all []payment) []payment {
	return slices.DeleteFunc(slices.Clone(all), func(p payment) bool { return p.country == "test" })
}

func TestTableStartsFromTheTopicsHistory(t *testing.T) {
	for _, partitions := range testrun.SlowSize(t, []int{16}, []int{1, 16}) {
		for _, perMinute := range testrun.SlowSize(t, []int{90}, []int{1, 90}) { // With 90 rows per minute, the table begins in the middle of rows that have the same time.
			for name, inTopic := range map[string]int{"follows": 4000, "overlaps": 4020, "is inside": 10000} {
				t.Run(fmt.Sprintf("%s, %d partitions, %d a minute", name, partitions, perMinute), func(t *testing.T) {
					all, r := payments(10000, perMinute), newReplay(t, job)
					fill(t, r.Stream, "t", partitions, all[:inTopic])
					var got seen
					table := all[4000:9500]
					must(t, replay(t, &r, rowset.Examples, tableOf(table), got.visit))
					got.check(t, included(table), all)
					if want := int64(len(table) - len(got.ids)); r.LeftOut[tidemill.Excluded] != want || r.Notes != nil {
						t.Errorf("%d rows are excluded, want %d; notes %q", r.LeftOut[tidemill.Excluded], want, r.Notes)
					}
				})
			}
		}
	}
}

func TestAllRowsKeepsExcludedRows(t *testing.T) {
	all, r := payments(6000, 3), newReplay(t, job)
	fill(t, r.Stream, "t", 2, all)
	var got seen
	must(t, replay(t, &r, rowset.Requests, tableOf(all[900:]), got.visit))
	got.check(t, all[900:], all)
	if err := replay(t, &r, rowset.Requests, tableOf(all, "ts"), got.visit); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("without times: %v", err)
	}
}

func TestTableOutOfTimeOrder(t *testing.T) {
	all, r := payments(3000, 1), newReplay(t, job)
	fill(t, r.Stream, "t", 1, all)
	table := slices.Clone(all[1000:])
	slices.Reverse(table)
	var got seen
	must(t, replay(t, &r, rowset.Examples, tableOf(table), got.visit))
	got.check(t, included(all[1000:]), all)
	got = seen{}
	must(t, replay(t, &r, rowset.Requests, tableOf(table), got.visit))
	got.check(t, table, all)
	if len(r.Notes) != 1 || !strings.Contains(r.Notes[0], "were sorted") {
		t.Errorf("notes %q", r.Notes)
	}
}

// With a label join, the job's own topic lacks the newest events.
func TestHistoryComesFromTheFollowedTopic(t *testing.T) {
	all, r := payments(3000, 2), newReplay(t, job)
	r.Spec.Stream.Follow = "events"
	fill(t, r.Stream, "t", 1, all[:500])
	fill(t, r.Stream, "events", 3, all[:2500])
	var got seen
	must(t, replay(t, &r, rowset.Examples, tableOf(all[2000:]), got.visit))
	got.check(t, included(all[2000:]), all)
}

// Rows that were appended before their event time are still found as history.
func TestHistoryWithEarlyAppends(t *testing.T) {
	all, r := payments(3000, 2), newReplay(t, job)
	r.Stream = mem.New(mem.Config{Now: func() time.Time { return time.Unix(1e9, 0) }})
	fill(t, r.Stream, "t", 2, all[:2000])
	var got seen
	must(t, replay(t, &r, rowset.Examples, tableOf(all[2000:]), got.visit))
	got.check(t, included(all[2000:]), all)
}

func TestNotesSayWhatIsMissing(t *testing.T) {
	all := payments(500, 1)
	for lacks, want := range map[string]string{"": "windows start empty", "country": "was not applied", "ts": "separate requests"} {
		r := newReplay(t, job)
		if lacks != "" {
			fill(t, r.Stream, "t", 1, all)
		}
		rows := 0
		must(t, replay(t, &r, rowset.Examples, tableOf(all, lacks), func(b arrow.RecordBatch) error { rows += int(b.NumRows()); return nil }))
		if len(r.Notes) != 1 || !strings.Contains(r.Notes[0], want) || rows+int(r.LeftOut[tidemill.Excluded]) != len(all) {
			t.Errorf("without column %q: %d rows, notes %q", lacks, rows, r.Notes)
		}
	}
}

// evaluator returns an Evaluator whose model predicts 1/(1+n) and records the windowed counts that it receives.
func evaluator(r Replay, got *seen) *Evaluator {
	return &Evaluator{
		Replay: r, Options: Options{Bins: evalmetrics.AutoBins}, Version: tidemill.Version{Model: "m", Number: 3},
		NewMeter: func(e *Evaluator) (Meter, error) { return NewLabelMeter(e) },
		Inputs:   func(*arrow.Schema) []string { return []string{"id", "n", "card"} },
		Format:   func(c arrow.Array, i int) string { return c.ValueStr(i) },
		Predict: func(_ context.Context, batch arrow.RecordBatch) (out []float32, err error) {
			for _, n := range ints(batch, "n") {
				out = append(out, 1/float32(1+n))
			}
			if got != nil {
				err = got.visit(batch)
			}
			return out, err
		},
	}
}

func TestTopicCountsOnlyUnseenRows(t *testing.T) {
	for _, partitions := range []int{1, 5, 32} {
		all, r := payments(9000, 1), newReplay(t, job)
		var got seen
		e := evaluator(r, &got)
		e.Version.Cut = fill(t, r.Stream, "t", partitions, all[:3001])
		if _, err := e.EvaluateTopic(t.Context(), "t"); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("without new rows: %v", err)
		}
		fill(t, r.Stream, "t", partitions, all[3001:])
		out, err := e.EvaluateTopic(t.Context(), "t")
		must(t, err)
		got.check(t, included(all[3001:]), all)
		if out.Rows != int64(len(got.ids)) || out.Rows+out.LeftOut[tidemill.Excluded] != 5999 || out.Version != 3 {
			t.Errorf("%d partitions: version %d on %d rows, %d excluded", partitions, out.Version, out.Rows, out.LeftOut[tidemill.Excluded])
		}

		// Another topic is treated as a table, with the job's own topic as its history.
		fill(t, r.Stream, "copy", partitions, all[5000:])
		got = seen{}
		_, err = evaluator(r, &got).EvaluateTopic(t.Context(), "copy")
		must(t, err)
		got.check(t, included(all[5000:]), all)
	}
}

func TestRefusedRowsOfATopicAreSkipped(t *testing.T) {
	all, r := included(payments(2000, 1)), newReplay(t, job)
	fill(t, r.Stream, "t", 1, all)
	refusing := func(bad func(id int64) bool) *Evaluator {
		e := evaluator(r, nil)
		predict := e.Predict
		e.Predict = func(ctx context.Context, batch arrow.RecordBatch) ([]float32, error) {
			if slices.ContainsFunc(ints(batch, "id"), bad) {
				return nil, tidemill.Invalid("a number is not finite", "")
			}
			return predict(ctx, batch)
		}
		return e
	}
	two := func(id int64) bool { return id == all[0].id || id == all[900].id }
	out, err := refusing(two).EvaluateTopic(t.Context(), "t")
	must(t, err)
	if out.Refused != 2 || out.Rows != int64(len(all)-2) {
		t.Errorf("%d rows count, and %d were refused", out.Rows, out.Refused)
	}
	if _, err := refusing(two).EvaluateTable(t.Context(), tableOf(all)); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("a file with such rows: %v", err)
	}
	if _, err := refusing(func(int64) bool { return true }).EvaluateTopic(t.Context(), "t"); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("a topic with only such rows: %v", err)
	}
}

func TestImportanceOfAWindowsKey(t *testing.T) {
	all, r := payments(3000, 1), newReplay(t, job)
	for id, n := range counts(all) {
		all[id].y = 0
		if n < 4 {
			all[id].y = 1
		}
	}
	fill(t, r.Stream, "t", 1, all)
	e := evaluator(r, nil)
	e.Importance, e.By = true, "n"
	out, err := e.EvaluateTable(t.Context(), tableOf(all))
	must(t, err)
	of := map[string]float64{}
	for _, c := range out.Importance.Columns {
		of[c.Name] = c.Importance
	}
	if of["n"] < 0.05 || of["card"] != of["n"] || of["id"] != 0 {
		t.Errorf("importance %v", of)
	}
	for _, g := range out.Slices {
		if low := slices.Contains([]string{"1", "2", "3"}, g.Value); low != (*g.Positives == g.Rows) {
			t.Errorf("n = %s: %d of %d rows are positive", g.Value, *g.Positives, g.Rows)
		}
	}
}

func TestOtherLabels(t *testing.T) {
	all := included(payments(400, 1))
	const head = "model: m\nstream: {topic: t}\nfeatures: [{column: id}]\n"
	constant := func(label string, values ...float32) *Evaluator {
		e := evaluator(newReplay(t, head+label), nil)
		e.Predict = func(_ context.Context, b arrow.RecordBatch) ([]float32, error) {
			return slices.Repeat(values, int(b.NumRows())), nil
		}
		return e
	}
	e := constant("label: {column: land, type: multiclass, classes: [de, fr]}\narchitecture: {kind: softmax}", 0.5, 0.5)
	if _, err := e.EvaluateTable(t.Context(), tableOf(all)); err == nil || !strings.Contains(err.Error(), "--label") {
		t.Errorf("without the label's column: %v", err)
	}
	e.Label = "country"
	out, err := e.EvaluateTable(t.Context(), tableOf(all))
	known := int64(len(slices.DeleteFunc(slices.Clone(all), func(p payment) bool { return p.country == "us" })))
	must(t, err)
	if out.Rows != known || out.Unlabelled != int64(len(all))-known || math.Abs(*out.LogLoss-math.Ln2) > 1e-9 || out.Curve != nil {
		t.Errorf("several classes: %+v", out)
	}
	e = constant("label: {column: y, type: regression}\narchitecture: {kind: linear}", 0.5)
	e.By, e.Bins = "ts", 4
	out, err = e.EvaluateTable(t.Context(), tableOf(all))
	must(t, err)
	if *out.RMSE != 0.5 || len(out.Slices) != 4 || !strings.HasPrefix(out.Slices[0].Value, "2023-03-28 ") {
		t.Errorf("regression: %+v", out)
	}
	e.Goals = []evalmetrics.Goal{{Metric: evalmetrics.Recall, Wanted: 1}}
	if _, err := e.EvaluateTable(t.Context(), tableOf(all)); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("a threshold for regression: %v", err)
	}
}

func TestRecentIsSpreadOverRecentRows(t *testing.T) {
	const before = recentRows + 50_000
	all, r := payments(before+20_000, 1), newReplay(t, job)
	cut := fill(t, r.Stream, "t", 3, all[:before])
	fill(t, r.Stream, "t", 3, all[before:])
	features, _, err := model.CompileFeaturesAndWindows(r.Spec, schema)
	must(t, err)
	var got, again seen
	for _, s := range []*seen{&got, &again} {
		sample, err := r.SampleRecentRows(t.Context(), features, cut)
		must(t, err)
		must(t, s.visit(sample))
	}
	want := counts(all)
	for _, n := range []int{4, SampleRows} { // a prefix of the sample must be spread evenly too
		ids := slices.Sorted(slices.Values(got.ids[:n]))
		for k, id := range ids {
			if at := float64(id-(before-recentRows)) / recentRows; math.Abs(at-float64(k)/float64(n)) > 0.04 || id >= before {
				t.Fatalf("the first %d rows of the sample are %v", n, ids)
			}
			if all[id].country == "test" || got.counts[id] != want[id] {
				t.Fatalf("row %+v counts %d rows, want %d", all[id], got.counts[id], want[id])
			}
		}
	}
	if !maps.Equal(got.counts, again.counts) {
		t.Error("the same rows give another sample")
	}
}
