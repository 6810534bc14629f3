package training

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/node/rebuild"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/jobs"
)

// fraudJob uses windowed aggregates of each card's earlier payments: as a number, in buckets, and in a cross.
const fraudJob = `
model: %s
stream: {topic: %s}
label: {column: fraud}
time: {column: ts, max_out_of_order: 1h}
columns:
  - {name: card_1h, count: "*", by: [card], within: 1h}
  - {name: spent_1d, sum: cents, by: [card], within: 24h}
  - {name: mean_1d, mean: cents, by: [card], within: 24h}
features:
  - {name: cents, column: cents, log1p: true, standardize: {}}
  - {name: often, column: card_1h, bucketize: {edges: [2, 3, 5, 10]}}
  - {name: spent, column: spent_1d, log1p: true, standardize: {}}
  - {name: mean, column: mean_1d, standardize: {}}
  - {cross: [often, shop]}
  - {name: shop, column: shop, hash: {}}
architecture: {kind: logistic}
train: {batch: 32, linger: 20ms, snapshot: {every: 400 rows, keep: 1000}}
gate: {mode: "off"}
`

// fill creates a topic with one partition for each batch in parts.
func fill(s *e2e.System, topic string, parts []arrow.RecordBatch) {
	s.T.Helper()
	t, err := s.Stream().Create(s.Ctx, topic, len(parts), parts[0].Schema())
	if err != nil {
		s.T.Fatal(err)
	}
	defer t.Close()
	for p, rows := range parts {
		if _, err := t.Append(s.Ctx, p, rows, ""); err != nil {
			s.T.Fatal(err)
		}
	}
}

// paged collects the parameter rows in which a snapshot stores its windowed aggregates, by table and id.
type paged struct {
	layout snapshot.Layout
	pages  map[string]string
}

func (p *paged) Rows(_, table int, ids []uint64, rows []float32) error {
	t := p.layout.Tables[table]
	for i, id := range ids {
		if t.Lasts > 0 {
			p.pages[fmt.Sprint(t.Name, id)] = fmt.Sprint(t.Weight(rows[i*t.Width() : (i+1)*t.Width()]))
		}
	}
	return nil
}
func (p *paged) Block(int, snapshot.Block) error { return nil }
func (p *paged) Aux(int, string, []byte) error   { return nil }

func pagesOf(t *testing.T, s *e2e.System, job string) map[string]string {
	t.Helper()
	m := s.Manifest(job)
	p := paged{m.Layout, map[string]string{}}
	if err := snapshot.ReadParts(s.Ctx, s.Bucket(), m.Parts, m.Layout, nil, &p); err != nil {
		t.Fatal(err)
	}
	return p.pages
}

// The worker, the judge, a replica and `tidemill features` compute bit-identical windowed aggregates. A job on a topic
// with precomputed aggregates learns the same weights and gets the same evaluations. Requests get the same predictions
// as a scorer on the feature table.
func TestRememberedAlike(t *testing.T) {
	const seed, n = 40, 500
	r := rand.New(rand.NewPCG(seed, 0))
	var logs, tables []arrow.RecordBatch
	doc := func(name string, change func(*tidemill.Spec)) *spec.Document {
		return e2e.Parse(t, fmt.Appendf(nil, fraudJob, name, name), change)
	}
	plan, err := windowed.Compile(doc("fraud", nil).Spec, e2e.Payments, nil)
	if err != nil {
		t.Fatal(err)
	}
	var pages []*windowed.Pages
	for p := range 2 {
		logs = append(logs, e2e.RandomPayments(r, p, n))
		pages = append(pages, plan.Pages())
		table, err := plan.Batch(pages[p], logs[p])
		if err != nil {
			t.Fatal(err)
		}
		tables = append(tables, table)
	}
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 2})
	fill(s, "fraud", logs)
	fill(s, "table", tables)
	judged := func(sp *tidemill.Spec) { // keep judging until the rows end
		sp.Gate.Mode, sp.Gate.Prove, sp.Gate.MinExamples = tidemill.GateOn, tidemill.ProveNotWorse, 2*n
	}
	s.Submit(doc("fraud", judged))
	s.Submit(doc("table", judged))
	got, want := s.Finish("fraud"), s.Finish("table")
	if got.Examples != 2*n || got.Progress != want.Progress {
		t.Errorf("trained on what it remembers: %+v; on the table: %+v", got.Progress, want.Progress)
	}
	// On all rows after a snapshot, both jobs must have the same loss. Decisions on fewer rows cannot be compared, because timing
	// determines how many of those come from each partition.
	afterSnapshot := regexp.MustCompile(`beats_prior on (200|600) rows$`)
	a, b := evidence(s, "fraud"), evidence(s, "table")
	alike := 0
	for key, loss := range a {
		if other, ok := b[key]; ok && afterSnapshot.MatchString(key) {
			alike++
			if math.Abs(loss-other) > 1e-9 { // allow for rounding, because losses are summed in the order in which partitions were read
				t.Errorf("%s lost %v on what it remembers, %v on the table", key, loss, other)
			}
		}
	}
	if alike == 0 {
		t.Errorf("nothing to compare: %v, %v", a, b)
	}
	version := func(name string) *snapshot.VersionFiles {
		all, err := registry.ListVersions(s.Ctx, s.Bucket(), name)
		if err != nil || len(all) == 0 {
			t.Fatalf("versions %v of %s, %v", all, name, err)
		}
		files, err := snapshot.ReadVersion(s.Ctx, s.Bucket(), name, all[len(all)-1])
		if err != nil {
			t.Fatal(err)
		}
		return files
	}
	own, other := version("fraud"), version("table")
	if !reflect.DeepEqual(own.Tables, other.Tables) || !reflect.DeepEqual(own.Tensors, other.Tensors) {
		t.Error("the weights differ")
	}
	if r := s.Rebuild("fraud", own.Version.Number, rebuild.Nearest); r.Outcome != rebuild.Same {
		t.Errorf("%+v", r)
	}
	if got.Champion == 0 {
		t.Fatal("nothing serves")
	}
	// Build a request from the row that would come next in a partition.
	next := e2e.RandomPayments(r, 1, 1)
	card := logs[1].Column(0).(*array.String).Value(n - 1)
	at := logs[1].Column(3).(*array.Timestamp).Value(n - 1)
	next = request(card, next, at+1000)
	row, err := plan.Batch(pages[1], next)
	if err != nil {
		t.Fatal(err)
	}
	files, err := snapshot.ReadVersion(s.Ctx, s.Bucket(), "fraud", got.Champion)
	if err != nil {
		t.Fatal(err)
	}
	m, err := predict.Load(files)
	if err != nil {
		t.Fatal(err)
	}
	should, err := m.NewScorer().Predict(nil, row)
	if err != nil {
		t.Fatal(err)
	}
	asks := func(s *e2e.System) {
		t.Helper()
		s.Until("the champion serves", func() bool { return s.Serving().Live("fraud") == got.Champion })
		conn, err := grpc.NewClient(s.Info().GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		c := oipclient.New(conn)
		names, err := c.Columns(s.Ctx, "fraud")
		if err != nil || !slices.Contains(names, "card") || slices.Contains(names, "card_1h") {
			t.Fatalf("requests have %v, %v", names, err)
		}
		names = append(names, "ts") // without a timestamp, the request would use the current time
		answer, err := c.Predict(s.Ctx, "fraud", "", names, next)
		if err != nil {
			t.Fatal(err)
		}
		if math.Float32bits(answer.Predictions[0]) != math.Float32bits(should[0]) {
			t.Errorf("serving says %v, the table's row %v", answer.Predictions, should)
		}
		brought, err := c.Predict(s.Ctx, "fraud", "", append(names, "card_1h", "spent_1d", "mean_1d"), row)
		if err != nil || brought.Predictions[0] != should[0] {
			t.Errorf("with the columns it says %v, %v", brought.Predictions, err)
		}
		made := plan.Made()
		shown, err := c.Explain(s.Ctx, "fraud", "", names, next, made, oipclient.NoDetail)
		if err != nil {
			t.Fatal(err)
		}
		defer shown.Made.Release()
		if shown.Predictions[0] != should[0] || time.Since(shown.MemoryThrough).Abs() > time.Hour {
			t.Errorf("explained: %v, which remembers up to %v", shown.Predictions, shown.MemoryThrough)
		}
		for i, name := range made {
			if want := row.Column(row.Schema().FieldIndices(name)[0]); !array.Equal(shown.Made.Column(i), want) {
				t.Errorf("%s is shown as %v, and is %v", name, shown.Made.Column(i), want)
			}
		}
	}
	asks(s)
}

// request returns a copy of a template row, with the given card and time.
func request(card string, like arrow.RecordBatch, at arrow.Timestamp) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, e2e.Payments)
	defer b.Release()
	b.Field(0).(*array.StringBuilder).Append(card)
	b.Field(1).(*array.Int64Builder).Append(like.Column(1).(*array.Int64).Value(0))
	b.Field(2).(*array.Int64Builder).Append(like.Column(2).(*array.Int64).Value(0))
	b.Field(3).(*array.TimestampBuilder).Append(at)
	b.Field(4).(*array.Int64Builder).Append(0)
	return b.NewRecordBatch()
}

// evidence returns the losses of a model's versions, keyed by version, check and number of rows.
func evidence(s *e2e.System, name string) map[string]float64 {
	s.T.Helper()
	numbers, err := registry.ListVersions(s.Ctx, s.Bucket(), name)
	if err != nil {
		s.T.Fatal(err)
	}
	out := map[string]float64{}
	for _, n := range numbers {
		d, err := registry.ReadDecision(s.Ctx, s.Bucket(), name, n)
		if err != nil {
			continue
		}
		for _, c := range d.Evidence {
			if rows := c.Values["rows"]; rows > 0 {
				out[fmt.Sprintf("version %d, %s on %v rows", n, c.Name, rows)] = c.Values["loss"]
			}
		}
	}
	return out
}

// The final stored state of windowed aggregates does not depend on the batch size, the staleness, the number of
// training loops, or restarts.
func TestSamePages(t *testing.T) {
	const seed, n = 41, 700
	r := rand.New(rand.NewPCG(seed, 0))
	var logs []arrow.RecordBatch
	for p := range 3 {
		logs = append(logs, e2e.RandomPayments(r, p, n))
	}
	want := map[string]map[string]string{} // expected state of the aggregates, by value of train.order
	cases := []struct {
		slots, batch, staleness int
		order                   string
	}{{1, 32, 0, "off"}, {3, 256, 2, "off"}, {1, 32, 0, "time"}, {3, 256, 2, "time"}, {3, 1, 0, "off"}, {2, 7, -1, "off"}, {2, 7, -1, "time"}}
	for _, c := range cases[:testrun.SlowSize(t, 4, len(cases))] {
		s := e2e.Start(t, t.TempDir(), node.Config{Slots: c.slots})
		fill(s, "fraud", logs)
		s.Submit(e2e.Parse(t, fmt.Appendf(nil, fraudJob, "fraud", "fraud"), func(sp *tidemill.Spec) {
			e2e.OnlyFirstAndLastVersions(sp)
			sp.Train.Batch, sp.Train.FirstBatch, sp.Train.Staleness, sp.Train.Order = c.batch, c.batch, c.staleness, c.order
		}))
		if st := s.Finish("fraud"); st.Examples != 3*n {
			t.Errorf("%+v: %d examples", c, st.Examples)
		}
		got := pagesOf(t, s, "fraud")
		if want[c.order] == nil {
			want[c.order] = got
		}
		if len(got) < 100 || !reflect.DeepEqual(got, want[c.order]) {
			t.Errorf("%+v: %d pages, want the %d of the first run", c, len(got), len(want[c.order]))
		}
		past, err := follow.ReadWindowsFromSnapshot(context.Background(), s.Bucket(), "fraud", compiledPlan(t), c.order != tidemill.OrderOff, nil)
		if err != nil || past == nil || past.Cut.Rows() != 3*n {
			t.Errorf("%+v: %+v, %v", c, past, err)
		}
		s.Stop()
	}
}

func compiledPlan(t *testing.T) *windowed.Plan {
	t.Helper()
	p, err := windowed.Compile(e2e.Parse(t, fmt.Appendf(nil, fraudJob, "fraud", "fraud"), nil).Spec, e2e.Payments, nil)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// A job file with windows cannot turn the time order off, because the rows of a key may be in any partition.
func TestWindowsKeepTheTimeOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(42, 0))
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 1})
	fill(s, "fraud", []arrow.RecordBatch{e2e.RandomPayments(r, 0, 300), e2e.RandomPayments(r, 0, 300)})
	doc := e2e.Parse(t, []byte(`{model: m, stream: {topic: fraud}, label: {column: fraud}, time: {column: ts}, features: [{column: n}],
  columns: [{name: n, count: "*", by: [card], within: 1h}], train: {order: "off", until_end: true}}`), e2e.OnlyFirstAndLastVersions)
	st, err := s.Jobs().SubmitFrom(s.Ctx, doc, jobs.From{})
	if err != nil || doc.Spec.Train.Lanes == 0 || !strings.Contains(strings.Join(st.Notes, "\n"), "train.order: off has no effect") {
		t.Fatalf("%d lanes: %v", doc.Spec.Train.Lanes, err)
	}
	s.Finish("m")
}

// A job without listed features adds windowed counts for the keys where they help, and reports that, also if a key's rows span
// partitions.
func TestRecalled(t *testing.T) {
	testrun.SkipUnlessSlow(t, "auto tries windows by each key")
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 1})
	for topic, parts := range map[string][]int{"together": {0, 1}, "merged": {0, 0}} {
		r := rand.New(rand.NewPCG(43, 0))
		var logs []arrow.RecordBatch
		for _, p := range parts {
			logs = append(logs, e2e.RandomPayments(r, p, 6000))
		}
		fill(s, topic, logs)
		doc := e2e.Parse(t, fmt.Appendf(nil, "{model: %s, stream: {topic: %s}, label: {column: fraud}, train: {until_end: true}}", topic, topic), e2e.OnlyFirstAndLastVersions)
		st, err := s.Jobs().SubmitFrom(s.Ctx, doc, jobs.From{})
		if err != nil {
			t.Fatal(err)
		}
		counts := slices.ContainsFunc(st.Choice.Columns, func(u tidemill.ColumnUse) bool { return u.As == tidemill.AsCount })
		told, want := strings.Join(st.Choice.Notes, "\n"), "added windowed counts of earlier rows"
		if !counts || !doc.Spec.Remembers() || !strings.Contains(told, want) {
			t.Errorf("%s: %+v", topic, st.Choice)
		}
		s.Finish(topic)
	}
	// A warm start from this job inherits its windowed aggregates.
	again := e2e.Parse(t, []byte("{model: again, stream: {topic: together}, label: {column: fraud}, train: {until_end: true}}"), e2e.OnlyFirstAndLastVersions)
	if _, err := s.Jobs().SubmitFrom(s.Ctx, again, jobs.From{Name: fmt.Sprintf("together/%d", s.Status("together").Snapshot)}); err != nil || !again.Spec.Remembers() {
		t.Errorf("%v: %+v", err, again.Spec.Columns)
	}
	s.Finish("again")
}

// This job's windowed aggregates feed only numeric features, so its other inputs are prepared in advance. It must learn
// the same as a job on precomputed columns.
func TestRememberedNumbers(t *testing.T) {
	const job = `
model: %s
stream: {topic: %s}
label: {column: fraud}
time: {column: ts, max_out_of_order: 1h}
columns:
  - {name: card_1h, count: "*", by: [card], within: 1h}
  - {name: mean_1d, mean: cents, by: [card], within: 24h}
features:
  - {column: shop, hash: {}}
  - {column: card_1h, log1p: true, standardize: false}
  - {column: cents, log1p: true, standardize: false}
  - {column: mean_1d, impute: 5, log1p: true, standardize: false}
architecture: {kind: %s}
train: {batch: 32, staleness: %d, linger: 20ms, snapshot: {every: 400 rows}}
gate: {mode: "off"}
`
	r := rand.New(rand.NewPCG(44, 0))
	var logs, tables []arrow.RecordBatch
	plan, err := windowed.Compile(e2e.Parse(t, fmt.Appendf(nil, job, "log", "log", "fm", 0), nil).Spec, e2e.Payments, nil)
	if err != nil {
		t.Fatal(err)
	}
	for p := range 2 {
		logs = append(logs, e2e.RandomPayments(r, p, 500))
		table, err := plan.Batch(plan.Pages(), logs[p])
		if err != nil {
			t.Fatal(err)
		}
		tables = append(tables, table)
	}
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 2})
	fill(s, "log", logs)
	fill(s, "table", tables)
	for _, kind := range []string{"fm", "auto"} {
		for _, of := range []string{"log", "table"} {
			text := fmt.Appendf(nil, job, kind+"-"+of, of, kind, 0)
			if kind == "auto" {
				text = []byte(strings.ReplaceAll(string(text), ", standardize: false", ""))
			}
			s.Submit(e2e.Parse(t, text, e2e.OnlyFirstAndLastVersions))
		}
		a, b := s.Finish(kind+"-log"), s.Finish(kind+"-table")
		if a.Examples != 1000 || a.Progress != b.Progress {
			t.Errorf("%s learned from the log: %+v; from the table: %+v", kind, a.Progress, b.Progress)
		}
		if pages := pagesOf(t, s, kind+"-log"); len(pages) < 100 {
			t.Errorf("%d pages are left", len(pages))
		}
	}
}
