package training

import (
	"fmt"
	"math/rand/v2"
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
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/jobs"
)

// A pipe scores a topic with a model that has windowed aggregates. Each row's score equals the offline prediction of
// its version on the job's own feature table. The node is restarted midway.
func TestScoredTopic(t *testing.T) {
	t.Parallel()
	const n = 600
	r := rand.New(rand.NewPCG(7, 0))
	var logs []arrow.RecordBatch
	for p := range 2 {
		logs = append(logs, e2e.RandomPayments(r, p, n))
	}
	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{Slots: 2})
	fill(s, "fraud", logs)
	doc := e2e.Parse(t, fmt.Appendf(nil, fraudJob, "fraud", "fraud"), nil)
	s.Submit(doc)
	s.Finish("fraud")
	scored := "INSERT INTO scored SELECT card, ts, cents, shop, PREDICT(fraud) AS risk FROM fraud"
	if _, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(scored), File: "scored.sql"}); err != nil {
		t.Fatal(err)
	}
	s.Until("some rows are scored", func() bool { return s.Status("scored").Examples > 0 })
	s.Stop()
	s = e2e.Start(t, dir, node.Config{Slots: 2})
	s.Until("all rows are scored", func() bool { return s.Status("scored").Examples == 2*n })
	if st := s.Status("scored"); st.State != tidemill.JobRunning || st.Pipe == nil || st.Pipe.Into != "scored" || st.Topic != "fraud" {
		t.Errorf("%+v", st)
	}

	plan, err := windowed.Compile(doc.Spec, e2e.Payments, nil)
	if err != nil {
		t.Fatal(err)
	}
	models := map[int64]*predict.Model{}
	p, at := 0, 0
	var table arrow.RecordBatch
	s.Read("scored", func(rec arrow.RecordBatch) {
		for i := range int(rec.NumRows()) {
			if at == 0 {
				if table, err = plan.Batch(plan.Pages(), logs[p]); err != nil {
					t.Fatal(err)
				}
			}
			version := rec.Column(5).(*array.Int64).Value(i)
			if models[version] == nil {
				files, err := snapshot.ReadVersion(s.Ctx, s.Bucket(), "fraud", version)
				if err != nil {
					t.Fatal(err)
				}
				if models[version], err = predict.Load(files); err != nil {
					t.Fatal(err)
				}
			}
			one := table.NewSlice(int64(at), int64(at+1))
			want, err := models[version].NewScorer().Predict(nil, one)
			if err != nil {
				t.Fatal(err)
			}
			if got := rec.Column(4).(*array.Float32).Value(i); got != want[0] || rec.Column(2).(*array.Int64).Value(i) != one.Column(2).(*array.Int64).Value(0) {
				t.Fatalf("row %d of partition %d: %v by version %d, which gives %v", at, p, got, version, want[0])
			}
			if at++; at == n {
				p, at = p+1, 0
			}
		}
	})
	if p != 2 || at != 0 {
		t.Errorf("%d rows are missing", 2*n-p*n-at)
	}
}

// A single statement defines a model with delayed labels. It trains on the events joined with their labels. Requests
// use windowed aggregates of the current events, not of the rows that waited days for their labels.
func TestModelWithLaterLabels(t *testing.T) {
	t.Parallel()
	const n = 500
	rows := e2e.RandomPayments(rand.New(rand.NewPCG(9, 0)), 0, n)
	id, ts := arrow.Field{Name: "id", Type: arrow.PrimitiveTypes.Int64}, e2e.Payments.Field(3)
	labels := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{{Name: "payment", Type: id.Type}, ts}, nil))
	ids := array.NewInt64Builder(memory.DefaultAllocator)
	for i := range n {
		ids.Append(int64(i))
		if rows.Column(4).(*array.Int64).Value(i) == 1 {
			labels.Field(0).(*array.Int64Builder).Append(int64(i))
			// the label arrives up to three days after the event
			labels.Field(1).(*array.TimestampBuilder).Append(rows.Column(3).(*array.Timestamp).Value(i) + arrow.Timestamp(i*500_000))
		}
	}
	const hour = arrow.Timestamp(time.Hour / time.Millisecond)
	times := rows.Column(3).(*array.Timestamp)
	// add chargebacks of unrelated payments until all label windows have closed
	for at := times.Value(0); at < times.Value(n-1)+8*24*hour; at += hour {
		labels.Field(0).(*array.Int64Builder).Append(-1)
		labels.Field(1).(*array.TimestampBuilder).Append(at)
	}
	events := array.NewRecordBatch(arrow.NewSchema(append(e2e.Payments.Fields(), id), nil), append(slices.Clone(rows.Columns()), ids.NewArray()), n)
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 1})
	fill(s, "pay", []arrow.RecordBatch{events})
	fill(s, "chargebacks", []arrow.RecordBatch{labels.NewRecordBatch()})
	statement := `CREATE MODEL late WITH (architecture.kind = 'logistic', gate.mode = 'off', time.max_out_of_order = '1h') AS
SELECT cents, COUNT(*) OVER h AS card_1h,
       EXISTS (SELECT 1 FROM chargebacks c WHERE c.payment = pay.id AND c.ts BETWEEN pay.ts AND pay.ts + INTERVAL '7' DAY) AS label
FROM pay WINDOW h AS (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW)`
	submit := func(statement string) (jobs.SubmitStatus, error) {
		return s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(statement), File: "late.sql", UntilEnd: true})
	}
	for wrong, want := range map[string]string{"cents,": "late.sql:2:8: ", "chargebacks c": "late.sql:3:30: ", "c.payment =": "late.sql:3:50: "} {
		if _, err := submit(strings.Replace(statement, wrong, "x"+wrong, 1)); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: %v, want %s", wrong, err, want)
		}
	}
	if _, err := submit(statement); err != nil {
		t.Fatal(err)
	}
	if st := s.Finish("late"); st.Examples != n || st.Topic != "late.rows" {
		t.Errorf("%+v", st)
	}
	s.Read("late.rows", func(rec arrow.RecordBatch) {
		for i := range int(rec.NumRows()) {
			if is := rec.Column(rec.Schema().FieldIndices("label")[0]).(*array.Boolean).Value(i); is != (rec.Column(4).(*array.Int64).Value(i) == 1) {
				t.Fatalf("row %v has the label %v", rec.Column(5).(*array.Int64).Value(i), is)
			}
		}
	})
	if yaml, err := s.Jobs().Spec(s.Ctx, "late"); err != nil || !strings.Contains(yaml, "follow: pay") {
		t.Errorf("%s\n%v", yaml, err)
	}

	// Append ten more payments within the hour. A request must reflect them at once.
	s.Until("a version serves", func() bool { return s.Serving().Live("late") > 0 })
	conn, err := grpc.NewClient(s.Info().GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	now := rows.Column(3).(*array.Timestamp).Value(n - 1)
	ask := func() float32 {
		answer, err := oipclient.New(conn).Predict(s.Ctx, "late", "", []string{"card", "cents", "ts"}, request("new", rows, now))
		if err != nil {
			t.Fatal(err)
		}
		return answer.Predictions[0]
	}
	before := ask()
	topic, err := s.Stream().Open(s.Ctx, "pay")
	if err != nil {
		t.Fatal(err)
	}
	defer topic.Close()
	more := request("new", rows, now)
	for i := range 10 {
		one := array.NewRecordBatch(events.Schema(), append(slices.Clone(more.Columns()), array.NewSlice(events.Column(5), int64(i), int64(i+1))), 1)
		if _, err := topic.Append(s.Ctx, 0, one, ""); err != nil {
			t.Fatal(err)
		}
	}
	s.Until("requests know of new payments", func() bool { return ask() != before })
}
