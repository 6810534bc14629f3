package streams

import (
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
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/eventtime"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/jobs"
)

// timedEvents returns n lines of ts,id,card,x,y. The log-odds of y are slope times x.
func timedEvents(r *rand.Rand, n int, from time.Time, step time.Duration, slope float64) (lines []string) {
	for i := range n {
		x, y := r.NormFloat64(), 0
		if r.Float64() < 1/(1+math.Exp(-slope*x)) {
			y = 1
		}
		lines = append(lines, fmt.Sprintf("%s,e%x,c%d,%.3f,%d", from.Add(time.Duration(i)*step).UTC().Format(time.RFC3339Nano), r.Uint64(), r.IntN(20), x, y))
	}
	return lines
}

func sendEvents(s *e2e.System, topic string, partitions int, lines []string) {
	s.T.Helper()
	text := strings.NewReader("ts,id,card,x,y\n" + strings.Join(lines, "\n") + "\n")
	_, err := produce.Run(s.Ctx, s.Stream(), produce.Config{Topic: topic, Partitions: partitions, Stdin: text, ID: fmt.Sprint(rand.Uint64()), Read: file.Options{Format: file.CSV}})
	if err != nil {
		s.T.Fatal(err)
	}
}

// submitText submits a job file unchanged, and returns the submission's notes.
func submitText(s *e2e.System, format string, args ...any) string {
	s.T.Helper()
	st, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: fmt.Appendf(nil, format, args...), File: "job"})
	if err != nil {
		s.T.Fatal(err)
	}
	return strings.Join(st.Notes, "\n")
}

// answerAtTwo returns a model's prediction for x = 2, or NaN.
func answerAtTwo(s *e2e.System, model string) float64 {
	s.T.Helper()
	conn, err := grpc.NewClient(s.Info().GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		s.T.Fatal(err)
	}
	defer conn.Close()
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{{Name: "x", Type: arrow.PrimitiveTypes.Float64}}, nil))
	b.Field(0).(*array.Float64Builder).Append(2)
	answer, err := oipclient.New(conn).Predict(s.Ctx, model, "", []string{"x"}, b.NewRecordBatch())
	if err != nil {
		return math.NaN()
	}
	return float64(answer.Predictions[0])
}

const onX = "label: {column: y, missing: skip}\ntime: {column: ts}\nfeatures: [{column: x}]\narchitecture: {kind: logistic}\n"

// Old events with the opposite relation to the label are appended to a live topic. The gate holds back the versions
// that learned them, even across a restart, until current rows arrive.
func TestHistoryInALiveTopic(t *testing.T) {
	testrun.SkipUnlessSlow(t, "versions come by the clock")
	r, dir, now := rand.New(rand.NewPCG(1, 0)), t.TempDir(), time.Now()
	s := e2e.Start(t, dir, node.Config{})
	sendEvents(s, "t", 8, timedEvents(r, 3000, now.Add(-time.Hour), time.Second, 3))
	for _, name := range []string{tidemill.HistoryHold, tidemill.HistoryServe} {
		submitText(s, "model: %s\nstream: {topic: t}\ngate: {history: %[1]s}\ntrain: {snapshot: {every: 1s}}\n"+onX, name)
	}
	judged := func(rows int64) {
		t.Helper()
		s.Until("the last version is judged", func() bool {
			all, err := s.Judge().Newest(s.Ctx, "hold", 1, false)
			return err == nil && len(all) == 1 && all[0].Examples == rows && all[0].Reason != ""
		})
	}
	held := func() bool { return strings.Contains(strings.Join(s.Status("hold").Gate, " "), "history was appended") }
	judged(3000)
	s.Until("the model serves", func() bool { return answerAtTwo(s, "hold") > 0.9 })
	for load := range int64(2) {
		sendEvents(s, "t", 8, timedEvents(r, 6000, now.AddDate(0, -1, 0), time.Minute, -3))
		judged(9000 + 6000*load)
		s.Until("versions are held back", held)
		s.Until("the clients get today's model", func() bool { return answerAtTwo(s, "hold") > 0.9 })
		if load == 0 {
			s.Stop()
			s = e2e.Start(t, dir, node.Config{})
		}
	}
	s.Until("the other job has given today's model up", func() bool { return answerAtTwo(s, "serve") < 0.6 })
	for rows := int64(20_000); held(); rows += 5000 {
		if rows > 200_000 {
			t.Fatalf("the hold does not end: %q", s.Status("hold").Gate)
		}
		sendEvents(s, "t", 8, timedEvents(r, 5000, time.Now(), 0, 3))
		judged(rows)
		if p := answerAtTwo(s, "hold"); !(p > 0.9) {
			t.Fatalf("after %d rows the answer is %v", rows, p)
		}
	}
}

// A job can start at an event time within loaded history, even with one wrong timestamp on each side of that time.
func TestStartByEventTime(t *testing.T) {
	r, begin := rand.New(rand.NewPCG(2, 0)), time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)
	lines, at := timedEvents(r, 3000, begin, time.Minute, 1), begin.Add(2000*time.Minute)
	lines[500], lines[2900] = timedEvents(r, 1, begin.AddDate(1, 0, 0), 0, 1)[0], timedEvents(r, 1, begin, 0, 1)[0]
	s := e2e.Start(t, t.TempDir(), node.Config{})
	sendEvents(s, "t", 4, lines)
	for key, want := range map[string]int64{"from": 3000, "from_event_time": 1000} {
		notes := submitText(s, "model: %s\nstream: {topic: t, %[1]s: %s}\ntrain: {until_end: true, lanes: 1}\ngate: {every: 1h}\n"+onX, key, at.Format(time.RFC3339))
		if st := s.Finish(key); st.Examples != want || st.BadRows != 0 || !strings.Contains(notes, "of the 3000 rows") {
			t.Errorf("stream.%s: %d examples, %d bad rows; %s", key, st.Examples, st.BadRows, notes)
		}
		if got := time.UnixMilli(s.Manifest(key).WatermarkMS); !got.Equal(begin.Add(2999 * time.Minute)) {
			t.Errorf("stream.%s: the watermark is %v", key, got)
		}
	}
	topic, err := s.Stream().Open(s.Ctx, "t")
	if err != nil {
		t.Fatal(err)
	}
	defer topic.Close()
	info, err := topic.Info(s.Ctx)
	if err != nil {
		t.Fatal(err)
	}
	cut, strays, err := eventtime.Split(s.Ctx, topic, info, eventtime.NewReaderForJob(&s.Manifest("from").Spec, info.Schema), at)
	if err != nil || !slices.Equal(cut, tidemill.Cut{500, 500, 500, 500}) || strays != 1 {
		t.Errorf("unseen rows begin at %v, with %d older ones: %v", cut, strays, err)
	}
}

// A partition without new rows does not hold the watermark back, whether or not the job merges its partitions by time.
func TestIdlePartition(t *testing.T) {
	t.Parallel()
	r, now := rand.New(rand.NewPCG(3, 0)), time.Now()
	s := e2e.Start(t, t.TempDir(), node.Config{})
	sendEvents(s, "t", 2, timedEvents(r, 200, now.AddDate(0, 0, -1), time.Second, 1))
	sendEvents(s, "t", 2, timedEvents(r, 1, now, 0, 1))
	for name, keys := range map[string]string{"merged": "}", "off": ", order: \"off\"}"} {
		submitText(s, "model: %s\nstream: {topic: t}\ntrain: {snapshot: {every: 1s, keep: 100}%s\n"+onX, name, keys)
		s.Until("all rows are in a snapshot", func() bool { return s.Status(name).SnapshotExamples == 201 })
		if got := s.Manifest(name).WatermarkMS; got != now.UnixMilli() {
			t.Errorf("%s: the watermark is %v", name, time.UnixMilli(got))
		}
	}
}

// With batches of one row, a job that drops duplicates learns exactly as on a topic without duplicates, whichever
// partition a duplicate is in.
func TestDedup(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	clean := timedEvents(r, 1000, time.Now().Add(-time.Hour), time.Second, 3)
	var sent []string
	for i, line := range clean {
		sent = append(sent, line)
		if i%5 == 4 {
			sent = append(sent, clean[i-r.IntN(3)])
		}
	}
	s := e2e.Start(t, t.TempDir(), node.Config{})
	sendEvents(s, "clean", 1, clean)
	sendEvents(s, "sent", 7, sent)
	const windows = `label: {column: y}
time: {column: ts}
columns: [{name: n, count: "*", by: [card], within: 10m}, {name: last, lag: x, within: 1h}, {name: rate, mean: y, rows: 5}, {name: own, mean: y, by: [card], within: 1h}]
features: [{column: x}, {column: n}, {column: last}, {column: rate}, {column: own}]
architecture: {kind: logistic}
optimizer: {dense: {sgd: {lr: 0.05}}} # the empty step of a repeat changes nothing
train: {until_end: true, batch: 1, lanes: 1}
`
	submitText(s, "model: clean\nstream: {topic: clean}\ngate: {every: 1h}\n"+windows)
	keys := map[string]string{
		"windows": windows,
		"plain":   onX + "train: {until_end: true, first_batch: 64}",
		"raw":     strings.Replace(onX, "column: x", "column: x, raw: true", 1) + "train: {until_end: true, first_batch: 64}",
		"auto":    "label: {column: y}\ntrain: {until_end: true}",
	}
	for _, name := range testrun.SlowSize(t, []string{"windows", "plain"}, slices.Sorted(maps.Keys(keys))) {
		submitText(s, "model: %s\nstream: {topic: sent}\ndedup: {column: id}\n%s", name, keys[name])
		if st := s.Finish(name); st.Examples != 1000 || st.Bad.Counts[tidemill.Repeated] != 200 || st.BadRows != 0 {
			t.Errorf("%s: %d examples, and left out %v", name, st.Examples, st.Bad.Counts)
		}
		s.CheckRebuild(name)
	}
	if got, want := s.Status("windows").Progress.Loss, s.Finish("clean").Progress.Loss; math.Abs(got-want) > 1e-9 {
		t.Errorf("the loss is %v, and %v without repeats", got, want)
	}
	s.Until("a request needs neither an id nor a time", func() bool { return answerAtTwo(s, "plain") > 0.5 })
	if notes := submitText(s, "model: keeps\nstream: {topic: sent}\n"+onX); !strings.Contains(notes, "dedup: {column: id}") {
		t.Errorf("without dedup, submit says: %s", notes)
	}
	s.Until("the running job reports the copies", func() bool {
		return slices.ContainsFunc(s.Status("keeps").Notices, func(n jobs.Notice) bool { return n.Kind == jobs.NoticeRepeats })
	})
}

// A job forgets ids as event time passes, so its dedup is refused on a history that was appended twice.
func TestDedupOfRepeatedHistory(t *testing.T) {
	history := timedEvents(rand.New(rand.NewPCG(1, 0)), 5000, time.Now().AddDate(0, -1, 0), time.Minute, 3)
	s := e2e.Start(t, t.TempDir(), node.Config{})
	sendEvents(s, "twice", 2, slices.Concat(history, history))
	job := "model: m\nstream: {topic: %s}\ndedup: {column: id}\n" + onX
	_, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: fmt.Appendf(nil, job, "twice"), File: "job"})
	if err == nil || !strings.Contains(err.Error(), "would forget ids") {
		t.Errorf("a history that was appended twice: %v", err)
	}
	var retried []string
	for _, line := range history {
		retried = append(retried, line, line)
	}
	sendEvents(s, "retried", 2, retried)
	submitText(s, job, "retried")
}

// A broken column raises a drift alarm before its rows have labels, both in the job's own topic and in the input of a
// label join.
func TestDriftWithoutLabels(t *testing.T) {
	t.Parallel()
	testrun.SkipUnlessSlow(t, "notices come at their own pace")
	r, now := rand.New(rand.NewPCG(4, 0)), time.Now()
	s := e2e.Start(t, t.TempDir(), node.Config{})
	old := timedEvents(r, 2000, now.Add(-200*time.Hour), 6*time.Minute, 3)
	sendEvents(s, "t", 1, old)
	sendEvents(s, "labels", 1, slices.DeleteFunc(old, func(line string) bool { return strings.HasSuffix(line, "0") }))
	submitText(s, "model: own\nstream: {topic: t}\n"+onX)
	submitText(s, `CREATE MODEL joined WITH (architecture.kind = 'logistic') AS
SELECT x, EXISTS (SELECT 1 FROM labels l WHERE l.id = t.id AND l.ts BETWEEN t.ts AND t.ts + INTERVAL '2 days') AS label FROM t`)
	s.Until("both models serve", func() bool { return answerAtTwo(s, "own") > 0.5 && answerAtTwo(s, "joined") > 0.5 })
	for _, unit := range []string{"", "e3"} {
		lines := timedEvents(r, 4000, now, 0, 3)
		for i, line := range lines {
			lines[i] = line[:len(line)-2] + unit + ","
		}
		sendEvents(s, "t", 1, lines)
	}
	for _, name := range []string{"own", "joined"} {
		s.Until(name+" reports the drift", func() bool {
			return slices.ContainsFunc(s.Status(name).Notices, func(n jobs.Notice) bool { return n.Kind == jobs.NoticeDrift && n.Column == "x" })
		})
	}
}
