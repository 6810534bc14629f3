package streams

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/node/rebuild"
	"github.com/tidemill/tidemill/internal/stream/deadletter"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

const deadJob = `
model: dead
stream: {topic: dead}
label: {column: y, type: regression}
weight: w
time: {column: at}
features:
  - {name: x, column: x, raw: true}
  - {name: c, column: c, hash: {}}
architecture: {kind: linear}
optimizer: {sparse: {adagrad: {lr: 0.1}}, dense: {adagrad: {lr: 0.1}}}
train: {batch: 8, linger: 20ms, staleness: %d, snapshot: {every: 150 rows}, max_bad_rows: 50%%}
gate: {mode: off}
`

// poison returns the reason why row i is bad, or "" if it is good.
func poison(i int) string {
	if i%37 != 5 {
		return ""
	}
	return []string{
		tidemill.BadValue, tidemill.BadLabel, tidemill.BadWeight, tidemill.BadTime, tidemill.BadGradient,
	}[i/37%5]
}

// fillDead appends the rows [from, next). Row i goes to partition i mod partitions.
func fillDead(s *e2e.System, partitions, from, next int) {
	s.T.Helper()
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "i", Type: arrow.PrimitiveTypes.Int64},
		{Name: "x", Type: arrow.PrimitiveTypes.Float64, Nullable: true},
		{Name: "c", Type: arrow.BinaryTypes.String, Nullable: true},
		{Name: "w", Type: arrow.PrimitiveTypes.Float64, Nullable: true},
		{Name: "at", Type: arrow.BinaryTypes.String, Nullable: true},
		{Name: "y", Type: arrow.PrimitiveTypes.Float64, Nullable: true},
	}, nil)
	topic, err := s.Stream().Create(s.Ctx, "dead", partitions, schema)
	if err != nil {
		s.T.Fatal(err)
	}
	defer topic.Close()
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	for p := range partitions {
		for i := from; i < next; i++ {
			if i%partitions != p {
				continue
			}
			x, c, w, at, y := float64(i%7)/7, fmt.Sprintf("c%d", i%3), 1.0, "2026-01-02T03:04:05Z", float64(i%7)/3
			switch poison(i) {
			case tidemill.BadValue:
				x = math.Inf(1)
			case tidemill.BadLabel:
				y = math.NaN()
			case tidemill.BadWeight:
				w = -1
			case tidemill.BadTime:
				at = "yesterday"
			case tidemill.BadGradient:
				x = 3e38
			}
			b.Field(0).(*array.Int64Builder).Append(int64(i))
			b.Field(1).(*array.Float64Builder).Append(x)
			b.Field(2).(*array.StringBuilder).Append(c)
			b.Field(3).(*array.Float64Builder).Append(w)
			b.Field(4).(*array.StringBuilder).Append(at)
			b.Field(5).(*array.Float64Builder).Append(y)
		}
		rec := b.NewRecordBatch()
		_, err := topic.Append(s.Ctx, p, rec, "")
		rec.Release()
		if err != nil {
			s.T.Fatal(err)
		}
	}
}

// A stream of four partitions has bad rows of every kind, and the node restarts midway. Exactly the good rows are
// trained. The dead-letter topic holds each bad row once, with its original columns.
func TestDeadLettersOnce(t *testing.T) {
	const n, partitions = 2400, 4
	want := map[string]int64{}
	bad := 0
	for i := range n {
		if c := poison(i); c != "" {
			want[c]++
			bad++
		}
	}
	for _, staleness := range []int{0, 2} {
		t.Run(fmt.Sprintf("staleness %d", staleness), func(t *testing.T) {
			if staleness > 0 {
				testrun.SkipUnlessSlow(t, "a further variant")
			}
			dir := t.TempDir()
			s := e2e.Start(t, dir, node.Config{})
			fillDead(s, partitions, 0, n)
			s.Submit(e2e.Parse(t, fmt.Appendf(nil, deadJob, staleness), nil))
			for _, at := range []int64{1, n / 3, 2 * n / 3} {
				s.Until("some rows are trained", func() bool {
					st := s.Status("dead")
					if st.State == tidemill.JobFailed || st.State == tidemill.JobPaused {
						t.Fatalf("the job is %s: %s", st.State, st.Reason)
					}
					return st.Examples >= at || st.State == tidemill.JobFinished
				})
				s.Stop()
				s = e2e.Start(t, dir, node.Config{})
			}
			st := s.Finish("dead")
			if st.Examples != int64(n-bad) || st.Progress.Examples != st.Examples || st.BadRows != int64(bad) || !maps.Equal(st.Bad.Counts, want) {
				t.Errorf("%d examples, %d judged, %d bad rows %v; want %d and %d %v", st.Examples, st.Progress.Examples, st.BadRows, st.Bad.Counts, n-bad, bad, want)
			}
			letters := s.AwaitDeadLetters("dead")
			seen := map[int]bool{}
			for _, l := range letters {
				i := int(l.Offset)*partitions + l.Partition
				if seen[i] || l.Cause != poison(i) || l.Topic != "dead" || l.Attempts != 1 || l.Part != l.Partition || l.At != l.Offset || l.Time.IsZero() {
					t.Errorf("row %d is a letter (again: %v), and bad for %q: %+v", i, seen[i], poison(i), l)
				}
				seen[i] = true
			}
			if len(letters) != bad || st.Bad.Letters != int64(bad) || st.Bad.Topic != deadletter.TopicName("dead") {
				t.Errorf("%d letters, %+v; %d rows are bad", len(letters), st.Bad, bad)
			}
			at := 0
			s.Read(deadletter.TopicName("dead"), func(rec arrow.RecordBatch) {
				for k, i := range rec.Column(0).(*array.Int64).Int64Values() {
					if l := letters[at]; i != l.Offset*partitions+int64(l.Partition) {
						t.Errorf("the letter of offset %d of partition %d has row %d", l.Offset, l.Partition, i)
					}
					if x := rec.Column(1).(*array.Float64).Value(k); poison(int(i)) == tidemill.BadGradient && x != 3e38 {
						t.Errorf("row %d: x is %v", i, x)
					}
					at++
				}
			})
			// A trainer that takes the job over writes no duplicate dead letters.
			s.Stop()
			s = e2e.Start(t, dir, node.Config{})
			s.Until("the trainer has looked at the job", func() bool { return !s.Jobs().Busy("dead") })
			if again := s.AwaitDeadLetters("dead"); len(again) != bad {
				t.Errorf("%d letters after another start", len(again))
			}
		})
	}
}

// replay sends a job's dead letters back to training.
func replay(s *e2e.System, job, reason string, limit int) control.ReplayStatus {
	s.T.Helper()
	st, err := s.Jobs().ReplayDead(s.Ctx, job, reason, limit)
	if err != nil {
		s.T.Fatal(err)
	}
	return st
}

// A job pauses because its spec lacks a label value. It is restarted from its snapshot with a corrected spec. A replay
// then trains each dead letter exactly once, despite restarts and repeated commands. Rows that are still bad become
// dead letters again.
func TestReplayAfterAFix(t *testing.T) {
	const n = 1000
	var labels []int
	for i := range 12 {
		labels = append(labels, 110+37*i)
	}
	numbers := []int{120, 700}
	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{})
	fillBad(s, 2, n, labels, numbers)
	s.Submit(e2e.Parse(t, fmt.Appendf(nil, badJob, 4, 5), nil))
	s.AwaitState("bad", tidemill.JobPaused)
	s.Cancel("bad")
	s.Until("the job is over", func() bool { return !s.Jobs().Busy("bad") })
	st := s.Status("bad")
	dead := len(s.AwaitDeadLetters("bad"))
	if dead < 6 || int64(dead) != st.BadRows {
		t.Fatalf("%d letters of %d bad rows", dead, st.BadRows)
	}

	fixed := func() *spec.Document {
		return e2e.Parse(t, fmt.Appendf(nil, badJob, 4, 5), func(s *tidemill.Spec) {
			s.Label.Positive, s.Train.UntilEnd = []string{"yes", "perhaps"}, false
		})
	}
	from := fmt.Sprintf("bad/%d", st.Snapshot)
	if _, err := s.Jobs().SubmitFrom(s.Ctx, fixed(), jobs.From{Name: from}); err != nil {
		t.Fatal(err)
	}
	one := replay(s, "bad", "label", 2)
	if one.Replayed != 2 || one.Before != 0 || one.Partition != 2 || one.Left == 0 {
		t.Errorf("two of them: %+v", one)
	}
	s.Stop()
	s = e2e.Start(t, dir, node.Config{})
	var all control.ReplayStatus
	s.Until("the job takes commands again", func() bool {
		var err error
		all, err = s.Jobs().ReplayDead(s.Ctx, "bad", "label", 0)
		return err == nil
	})
	unknown := int(st.Bad.Counts[tidemill.BadLabel])
	if all.Replayed+2 != unknown || all.Before != 2 || all.Letters != unknown {
		t.Errorf("all of them, %d: %+v", unknown, all)
	}
	if again := replay(s, "bad", tidemill.BadLabel, 0); again.Replayed != 0 || again.Before != unknown {
		t.Errorf("a second time: %+v", again)
	}
	hopeless := replay(s, "bad", "not a finite number", 0)
	if hopeless.Replayed < 1 || hopeless.Replayed > len(numbers) {
		t.Errorf("rows that are bad for ever: %+v", hopeless)
	}
	// The permanently bad row is skipped again, and all other rows are trained.
	s.Until("all is trained", func() bool { return s.Status("bad").Examples == n-int64(len(numbers)) })
	s.Until("all is put aside", func() bool {
		return s.Status("bad").BadRows == int64(unknown+len(numbers)+hopeless.Replayed)
	})
	s.End("bad")
	st = s.Finish("bad")
	if st.Examples != n-int64(len(numbers)) {
		t.Errorf("%d examples of %d rows, %d of which are bad", st.Examples, n, len(numbers))
	}
	if st.Cut.Rows() != int64(n+unknown+hopeless.Replayed) || len(st.Cut) != 3 {
		t.Errorf("the job ends at %v", st.Cut)
	}
	// Row 120 was a dead letter, was replayed, and is still bad.
	attempts := map[int][]int64{}
	for _, l := range s.AwaitDeadLetters("bad") {
		i := int(l.Offset)*2 + l.Partition
		attempts[i] = append(attempts[i], l.Attempts)
	}
	for _, i := range numbers {
		want := []int64{1}
		if slices.Contains(attempts[i], 2) {
			want = []int64{1, 2}
		}
		if !slices.Equal(attempts[i], want) || i == 120 && len(want) != 2 {
			t.Errorf("row %d was put aside %v", i, attempts[i])
		}
	}
}

// A bounded job with too many bad rows pauses at its end, so its dead letters can be replayed before it finishes.
func TestReplayBeforeTheEnd(t *testing.T) {
	const n, dead = 200, 8
	var labels []int
	for i := range dead {
		labels = append(labels, 3+20*i)
	}
	s := e2e.Start(t, t.TempDir(), node.Config{})
	fillBad(s, 1, n, labels, nil)
	s.Submit(e2e.Parse(t, fmt.Appendf(nil, badJob, 4, 5), func(s *tidemill.Spec) { s.Train.Snapshot.Rows = 10 * n }))
	st := s.AwaitState("bad", tidemill.JobPaused)
	if st.Examples != n-dead || len(s.AwaitDeadLetters("bad")) != dead {
		t.Fatalf("paused after %d examples with %d letters", st.Examples, len(s.AwaitDeadLetters("bad")))
	}
	if r := replay(s, "bad", "", 0); r.Replayed != dead || r.State != tidemill.JobPaused {
		t.Errorf("%+v", r)
	}
	s.Until("the job is over", func() bool {
		if st = s.Status("bad"); st.State == tidemill.JobPaused {
			// Ignore the error, because the job may finish before it is resumed.
			_, _ = s.Jobs().Resume(s.Ctx, "bad", "")
		}
		return st.State == tidemill.JobFinished
	})
	if !slices.Equal(st.Cut, tidemill.Cut{n, dead}) || st.Examples != n-dead || st.BadRows != 2*dead {
		t.Errorf("the job ends at %v with %d examples, %d bad rows", st.Cut, st.Examples, st.BadRows)
	}
	count := map[int64]int{}
	for _, l := range s.AwaitDeadLetters("bad") {
		count[l.Attempts]++
	}
	if count[1] != dead || count[2] != dead {
		t.Errorf("letters by attempts: %v", count)
	}
}

// Partitions that are added to a topic join the running job. At staleness 0 the recorded schedule determines the
// digest, so a restart does not change it.
func TestPartitionsJoin(t *testing.T) {
	const n = 1200
	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{})
	fillDead(s, 2, 0, n)
	doc := e2e.Parse(t, fmt.Appendf(nil, deadJob, 0), func(s *tidemill.Spec) { s.Train.UntilEnd = false })
	s.Submit(doc)
	s.AwaitState("dead", tidemill.JobRunning)
	s.Until("the job is under way", func() bool { return s.Status("dead").Examples > n/4 })
	topic, err := s.Stream().Open(s.Ctx, "dead")
	if err != nil {
		t.Fatal(err)
	}
	if err := topic.Grow(s.Ctx, 4); err != nil {
		t.Fatal(err)
	}
	topic.Close()
	fillDead(s, 4, n, 2*n)
	bad := int64(0)
	for i := range 2 * n {
		if poison(i) != "" {
			bad++
		}
	}
	s.Until("all partitions are trained", func() bool { return s.Status("dead").Examples == 2*n-bad })
	s.Stop()
	s = e2e.Start(t, dir, node.Config{})
	s.Until("all partitions are trained", func() bool { return s.Status("dead").Examples == 2*n-bad })
	s.End("dead")
	st := s.Finish("dead")
	if st.Examples != 2*n-bad || st.BadRows != bad || st.Cut.Rows() != 2*n || len(st.Cut) != 4 || int64(len(s.AwaitDeadLetters("dead"))) != bad {
		t.Errorf("%d examples, %d bad rows, cut %v, %d letters; want %d and %d", st.Examples, st.BadRows, st.Cut, len(s.AwaitDeadLetters("dead")), 2*n-bad, bad)
	}
	if m := s.Manifest("dead"); len(m.Origins) != 4 || m.Origins[3].Partition != 3 || m.Origins[3].Round < 2 {
		t.Errorf("the manifest's origins: %+v", m.Origins)
	}
	if st.Champion < 2 {
		t.Errorf("version %d serves", st.Champion)
	}
	// Rebuilding a version from after the topic grew gives the same result.
	if r := s.Rebuild("dead", st.Champion, rebuild.Nearest); r.Outcome != rebuild.Same {
		t.Errorf("version %d again: %+v", st.Champion, r)
	}
}
