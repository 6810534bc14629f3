package training

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
)

// delayedJob returns a job of architecture auto on shopData, with a label delay.
func delayedJob(t *testing.T, model, topic, delay, rest string, change func(*tidemill.Spec)) *spec.Document {
	t.Helper()
	doc := e2e.Parse(t, fmt.Appendf(nil, "model: %s\nstream: {topic: %s}\nlabel: {column: fraud, positive: ['1'], negative: ['0'], delay: %s}\n%s", model, topic, delay, rest), change)
	doc.Spec.Train.Snapshot.Keep = 100 // a rebuild from the first row needs every manifest
	return doc
}

const (
	cardFeatures = "time: {column: ts}\nfeatures: [{column: amount}, {column: card}]\narchitecture: {kind: auto}\n"
	cardWindows  = "time: {column: ts}\ncolumns: [{name: n, count: '*', by: [card], within: 12s}]\nfeatures: [{column: n}, {column: card}]\narchitecture: {kind: auto}\n"
)

// With a label delay, many partitions give the same bits as one partition, and versions can be rebuilt.
func TestLabelDelayIsReproducible(t *testing.T) {
	text := shopData(testrun.Seed(t), testrun.SlowSize(t, 600, 3000), 500)
	s := e2e.Start(t, t.TempDir(), node.Config{})
	byShop(s, "one", "0", 1, text)
	byShop(s, "many", "0", testrun.SlowSize(t, 4, 12), text)
	cases := map[string]struct{ delay, rest string }{
		"none":    {"0", cardFeatures},
		"time":    {"90s", cardFeatures},
		"rows":    {"50 rows", cardFeatures},
		"forever": {"forever", cardFeatures},
		"long":    {"7d", cardWindows},
		"windows": {"90s", cardWindows},
		"lanes":   {"90s", cardFeatures + "train: {lanes: 3, round: 30}\n"},
	}
	rebuilt := testrun.SlowSize(t, []string{"windows"}, []string{"time1", "windows", "lanes", "apart"})
	submit := func(model, topic, delay, rest string) {
		doc := delayedJob(t, model, topic, delay, rest, nil)
		if !slices.Contains(rebuilt, model) {
			e2e.OnlyFirstAndLastVersions(doc.Spec)
		}
		s.Submit(doc)
	}
	digests := map[string]string{}
	for _, name := range testrun.SlowSize(t, []string{"rows", "windows"}, slices.Sorted(maps.Keys(cases))) {
		c := cases[name]
		submit(name+"1", "one", c.delay, c.rest)
		submit(name, "many", c.delay, c.rest)
		one, many := s.Finish(name+"1"), s.Finish(name)
		if many.Digest != one.Digest || many.Progress.Loss != one.Progress.Loss {
			t.Errorf("%s: digest %s and loss %v; in one partition %s and %v", name, many.Digest, many.Progress.Loss, one.Digest, one.Progress.Loss)
		}
		if other, ok := digests[one.Digest]; ok {
			t.Errorf("%s and %s have one digest", name, other)
		}
		digests[one.Digest] = name
	}
	submit("apart", "many", "90s", cardFeatures+"train: {order: off}\n")
	s.Finish("apart")
	for _, name := range rebuilt {
		s.CheckRebuild(name)
	}
}

// A warm start can add a delay, change it and remove it. The model keeps what it has learned.
func TestWarmStartChangesTheDelay(t *testing.T) {
	each := testrun.SlowSize(t, 600, 1500)
	text := shopData(5, 5*each, 0)
	s := e2e.Start(t, t.TempDir(), node.Config{})
	from := ""
	for i, delay := range []string{"0", "1m0s", "50 rows", "2m0s", "0"} {
		name := fmt.Sprint("m", i)
		byShop(s, "pay", name, 1, e2e.Lines(text, i*each, (i+1)*each))
		st, err := s.SubmitWarmStart(delayedJob(t, name, "pay", delay, cardWindows, e2e.OnlyFirstAndLastVersions), from, false)
		if err != nil {
			t.Fatal(err)
		}
		if told := strings.Contains(fmt.Sprint(st.Carried), "and is "+delay); told != (i > 0) {
			t.Errorf("%s: %v", name, st.Carried)
		}
		done := s.Finish(name)
		if done.Examples != int64((i+1)*each) || !(done.Progress.Loss < 0.8*done.Progress.PriorLoss) {
			t.Errorf("%s: %d examples, %+v", name, done.Examples, done.Progress)
		}
		from = fmt.Sprintf("%s/%d", name, done.Snapshot)
	}
}

// A label join implies the label delay and its time column, unless the job states a delay.
func TestLabelJoinImpliesTheDelay(t *testing.T) {
	t.Parallel()
	s := e2e.Start(t, t.TempDir(), node.Config{})
	s.Produce("pay", 1, []byte("id,amount,ts\n1,10,2026-01-01T00:00:00Z\n2,20,2026-01-02T00:00:00Z\n3,30,2026-01-09T00:00:00Z\n"))
	s.Produce("backs", 1, []byte("payment,ts\n1,2026-01-02T00:00:00Z\n9,2026-02-01T00:00:00Z\n"))
	const label = "EXISTS (SELECT 1 FROM backs b WHERE b.payment = pay.id AND b.ts BETWEEN pay.TS AND pay.TS + INTERVAL '2' DAY) AS label FROM pay"
	submit := func(text, rivalOf string) jobs.SubmitStatus {
		t.Helper()
		st, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(text), File: "job", UntilEnd: true, RivalOf: rivalOf})
		if err != nil {
			t.Fatal(err)
		}
		return st
	}
	for _, pipe := range []string{"renamed SELECT amount, ts AS paid, ", "timeless SELECT amount, "} {
		s.AwaitState(submit("INSERT INTO "+pipe+label, "").Job, tidemill.JobFinished)
	}
	_, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte("CREATE MODEL f AS SELECT amount, label FROM timeless"), File: "job"})
	if err == nil || !strings.Contains(err.Error(), "such as '500 rows'") {
		t.Errorf("a job that cannot measure its label delay gets %v", err)
	}
	twoDays := tidemill.Delay{Time: 48 * time.Hour}
	for _, c := range []struct {
		text, rivalOf string
		want          tidemill.Delay
		column, note  string
	}{
		{text: "CREATE MODEL a AS SELECT amount, " + label, want: twoDays, column: "ts", note: "label.delay is 2d"},
		{text: "CREATE MODEL b WITH (label.delay = 0) AS SELECT amount, " + label},
		{text: "CREATE MODEL c WITH (label.delay = '1h') AS SELECT amount, " + label, want: tidemill.Delay{Time: time.Hour}, column: "ts"},
		{text: "CREATE MODEL e AS SELECT amount, label FROM renamed", want: twoDays, column: "paid"},
		{text: "CREATE MODEL f WITH (label.delay = '500 rows') AS SELECT amount, label FROM timeless", want: tidemill.Delay{Rows: 500}},
		{text: "CREATE MODEL g AS SELECT id, " + label, rivalOf: "c", want: tidemill.Delay{Time: time.Hour}, column: "ts", note: "that of model c"},
		{text: "CREATE MODEL h WITH (label.delay = '5 rows') AS SELECT id, " + label, rivalOf: "b", want: tidemill.Delay{Rows: 5}},
	} {
		st := submit(c.text, c.rivalOf)
		if !strings.Contains(strings.Join(st.Notes, "\n"), c.note) {
			t.Errorf("%s: notes %q", st.Job, st.Notes)
		}
		for _, job := range []string{st.Job, st.Job + "2"} { // the job with the suffix 2 is submitted from the spec that the first job prints
			text, err := s.Jobs().Spec(s.Ctx, job)
			if err != nil {
				t.Fatal(err)
			}
			if got := e2e.Parse(t, []byte(text), nil).Spec; got.Label.Delay != c.want || got.Time.Column != c.column {
				t.Errorf("%s has delay %s by column %q", job, got.Label.Delay, got.Time.Column)
			}
			if job == st.Job {
				submit(strings.Replace(text, "model: "+job, "model: "+job+"2", 1), "")
			}
		}
	}
	_, err = s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte("CREATE MODEL i WITH (label.delay = 0) AS SELECT id, " + label), File: "job", RivalOf: "c"})
	if err == nil || !strings.Contains(err.Error(), "a rival is compared at that delay") {
		t.Errorf("a rival without its model's delay gets %v", err)
	}
}

// A job without listed features infers the time column for its delay, even if the rows span too little time for that
// column to be a feature.
func TestDelayInfersTheTimeColumn(t *testing.T) {
	text := []byte("seen,created_at,x,fraud\n")
	for i := range 200 {
		seen := time.Date(2026, 3, 1+i*37%100/5, i*7%24, 0, 0, 0, time.UTC).AddDate(0, 0, -i)
		text = fmt.Appendf(text, "%s,%d,%d.5,%d\n", seen.Format(time.RFC3339), 1_780_002_000+i, i%7, i%2)
	}
	s := e2e.Start(t, t.TempDir(), node.Config{})
	s.Produce("pay", 1, text)
	s.Submit(delayedJob(t, "m", "pay", "10s", "", e2e.OnlyFirstAndLastVersions))
	if yaml, err := s.Jobs().Spec(s.Ctx, "m"); err != nil || !strings.Contains(yaml, "time: {column: created_at}") {
		t.Errorf("%v\n%s", err, yaml)
	}
}
