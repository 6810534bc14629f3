package pipe

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

const patience = 30 * time.Second

// fill appends rows to the topic m, creating it if necessary.
func (w *world) fill(partitions int, numbers ...int) {
	w.Helper()
	t, err := w.stream.Create(w.Context(), "m", partitions, topic())
	if err != nil {
		w.Fatal(err)
	}
	info, err := t.Info(w.Context())
	if err != nil {
		w.Fatal(err)
	}
	for p, n := range numbers {
		if _, err := t.Append(w.Context(), p, randomRows(rand.New(rand.NewPCG(uint64(n), 1)), p, int(info.Next[p]), n), ""); err != nil {
			w.Fatal(err)
		}
	}
}

// numbers returns the values of column n in each partition of a topic.
func (w *world) numbers(name string) (all [][]int64) {
	w.Helper()
	t, err := w.stream.Open(w.Context(), name)
	if err != nil {
		w.Fatal(err)
	}
	info, err := t.Info(w.Context())
	if err != nil {
		w.Fatal(err)
	}
	for p := range info.Partitions {
		var of []int64
		for b, err := range source.Scan(w.Context(), t, p, tidemill.Range{Next: info.Next[p]}, 1000) {
			if err != nil {
				w.Fatal(err)
			}
			of = append(of, b.Rows.Column(b.Rows.Schema().FieldIndices("n")[0]).(*array.Int64).Int64Values()...)
		}
		all = append(all, of)
	}
	return all
}

// join runs pipes as a member of the cluster, until leave is called. A process that dies leaves its lease behind.
func (w *world) join(id string) (p *Pipes, leave func()) {
	w.Helper()
	cfg := w.cfg
	cfg.Member = tidemill.Member{ID: id}
	revision, err := cfg.Sessions.Lasting(time.Hour).Create(w.Context(), wire.MemberPrefix+id, []byte("{}"))
	if err != nil {
		w.Fatal(err)
	}
	p = New(cfg)
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- p.Run(ctx) }()
	leave = sync.OnceFunc(func() {
		stop()
		if err := <-done; err != nil {
			w.Error(err)
		}
		_ = cfg.Sessions.Delete(context.Background(), wire.MemberPrefix+id, revision)
	})
	w.Cleanup(leave)
	return p, leave
}

func (w *world) reach(p *Pipes, name, state string) (st wire.PipeStatus) {
	w.Helper()
	proctest.Until(w, patience, "pipe "+name+" is "+state, func() bool {
		var err error
		if st, err = p.Get(w.Context(), name); err != nil {
			w.Fatal(err)
		}
		return st.State == state
	})
	return st
}

// A pipe filters rows up to the end of its topic, and continues from there when it is submitted again.
func TestUntilEndAndAgain(t *testing.T) {
	w := newWorld(t)
	w.fill(2, 5000, 300)
	p, _ := w.join("a")
	w.submit("INSERT INTO even WITH (train.until_end = TRUE) SELECT * FROM m WHERE n % 2 = 0")
	st := w.reach(p, "even", tidemill.JobFinished)
	if st.Read != 5300 || st.Written != 2650 || st.Topic != "m" || st.Into != "even" {
		t.Errorf("%+v", st)
	}
	w.fill(2, 10, 10)
	st, notes, err := p.Submit(t.Context(), &wire.PipeOrder{SQL: []byte("INSERT INTO even SELECT * FROM m WHERE n % 2 = 0"), UntilEnd: true}, nameIsFree)
	if err != nil || len(notes) != 2 || !strings.Contains(notes[1], "continues where pipe even ended") {
		t.Fatal(st, notes, err)
	}
	if st := w.reach(p, "even", tidemill.JobFinished); st.Read != 5320 || st.Written != 2660 {
		t.Errorf("%+v", st)
	}
	for part, of := range w.numbers("even") {
		if want := []int{2505, 155}[part]; len(of) != want {
			t.Errorf("partition %d has %d rows, want %d", part, len(of), want)
		}
		for i, n := range of {
			if n != int64(2*i) {
				t.Fatalf("partition %d has row %d at %d", part, n, i)
			}
		}
	}
}

// A pipe can be paused and resumed, moves to another process when its owner ends or dies, and picks up a new partition.
func TestControlAndMoves(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.fill(1, 100)
	a, leave := w.join("a")
	w.submit("INSERT INTO copy WITH (key = 'n', partitions = 2) SELECT n FROM m")
	has := func(n int) func() bool {
		return func() bool {
			sum := 0
			for _, of := range w.numbers("copy") {
				sum += len(of)
			}
			return sum == n
		}
	}
	proctest.Until(t, patience, "all rows are there", has(100))
	if err := a.Set(t.Context(), "copy", tidemill.JobPaused, "paused by hand"); err != nil {
		t.Fatal(err)
	}
	proctest.Until(t, patience, "nobody runs it", func() bool { st, _ := a.Get(t.Context(), "copy"); return st.Member == "" })
	w.fill(1, 50)
	b, _ := w.join("b")
	if !has(100)() {
		t.Error("a pipe that is paused goes on")
	}
	if err := b.Set(t.Context(), "copy", tidemill.JobRunning, ""); err != nil {
		t.Fatal(err)
	}
	proctest.Until(t, patience, "it goes on", has(150))
	leave()
	w.fill(1, 50)
	proctest.Until(t, patience, "it runs on b", has(200))
	proctest.Until(t, patience, "b says so", func() bool { st, _ := b.Get(t.Context(), "copy"); return st.Member == "b" && st.Read == 200 })
	if err := b.Delete(t.Context(), "copy", false); !errors.Is(err, tidemill.ErrConflict) {
		t.Error("a pipe that runs is deleted:", err)
	}
	if err := b.Set(t.Context(), "copy", tidemill.JobCancelled, "cancelled by hand"); err != nil {
		t.Fatal(err)
	}
	if err := b.Set(t.Context(), "copy", tidemill.JobRunning, ""); !errors.Is(err, tidemill.ErrInvalid) {
		t.Error("a pipe that is over is resumed:", err)
	}
	if err := b.Delete(t.Context(), "copy", false); err != nil {
		t.Error(err)
	}
	if _, err := b.Get(t.Context(), "copy"); !errors.Is(err, tidemill.ErrNotFound) {
		t.Error("it is still there:", err)
	}
}

// A dead process has left its lease behind. Another process takes over without waiting for the lease to expire.
func TestOrphan(t *testing.T) {
	w := newWorld(t)
	w.fill(1, 100)
	w.submit("INSERT INTO copy WITH (train.until_end = TRUE) SELECT n FROM m")
	if _, err := w.cfg.Sessions.Lasting(time.Hour).Create(t.Context(), recordKey("copy"), []byte(`{"member":{"id":"dead"}}`)); err != nil {
		t.Fatal(err)
	}
	p, _ := w.join("a")
	w.reach(p, "copy", tidemill.JobFinished)
}

// Deleting a topic ends the pipe, with a reason that includes the remedy.
func TestTopicIsGone(t *testing.T) {
	w := newWorld(t)
	w.fill(1, 10)
	p, _ := w.join("a")
	w.submit("INSERT INTO copy SELECT n FROM m")
	proctest.Until(t, patience, "rows are there", func() bool { return len(w.numbers("copy")[0]) == 10 })
	if err := w.stream.Delete(t.Context(), "m"); err != nil {
		t.Fatal(err)
	}
	if st := w.reach(p, "copy", tidemill.JobFailed); !strings.Contains(st.Reason, `topic "m"`) {
		t.Error(st.Reason)
	}
}

// An error in a statement is reported with its position.
func TestSubmitRefuses(t *testing.T) {
	w := newWorld(t)
	w.fill(2, 10, 10)
	if err := snapshot.WriteVersion(t.Context(), w.store, predicttest.RandomVersionFiles(t, "m", 1)); err != nil {
		t.Fatal(err)
	}
	other := arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.BinaryTypes.String, Nullable: true}, {Name: "x", Type: arrow.PrimitiveTypes.Int64, Nullable: true}}, nil)
	if _, err := w.stream.Create(t.Context(), "other", 1, other); err != nil {
		t.Fatal(err)
	}
	w.submit("INSERT INTO second SELECT n FROM m")
	p := New(w.cfg)
	for _, c := range []struct{ text, want string }{
		{"INSERT INTO a SELECT ¦nn FROM m", `topic m has no column "nn" (did you mean n?)`},
		{"INSERT INTO a SELECT LN(¦prize) AS p FROM m", "did you mean price?"},
		{"INSERT INTO a SELECT n FROM m WHERE ¦prize > 1", "did you mean price?"},
		{"INSERT INTO a SELECT n FROM ¦mm", `topic "mm"`},
		{"INSERT INTO ¦m SELECT n FROM m", "would read the rows that it writes"},
		{"INSERT INTO ¦m SELECT n FROM second", "bring the rows of topic m back to second"},
		{"INSERT INTO ¦other SELECT n FROM m", "n is text there and int64 here; it has x (int64), which is not selected"},
		{"INSERT INTO a WITH (key = ¦'citty') SELECT city FROM m", `there is no key column "citty" (did you mean "city"?)`},
		{"INSERT INTO second WITH (name = 'b', partitions = ¦3) SELECT n FROM m", "topic second has 2 partitions, not 3"},
		{"INSERT INTO a SELECT n, PREDICT(¦frod) AS risk FROM m", `there is no model "frod"`},
		{"INSERT INTO a SELECT n, PREDICT(¦m) AS risk FROM second", `model m needs the column "city", which topic second does not have`},
		{"INSERT INTO a WITH (stream.from = ¦'yesterday') SELECT n FROM m", "unknown start"},
		{"INSERT INTO a SELECT n, EXISTS (SELECT 1 FROM ¦mmm c WHERE c.n = m.n AND c.ts BETWEEN m.ts AND m.ts + INTERVAL '1' DAY) AS label FROM m", "produce the labels into a topic first"},
		{"INSERT INTO a SELECT n, EXISTS (SELECT 1 FROM ¦other c WHERE c.n = m.n AND c.x BETWEEN m.ts AND m.ts + INTERVAL '1' DAY) AS label FROM m", "is not a timestamp"},
		{"INSERT INTO a SELECT n, EXISTS (SELECT 1 FROM ¦m c WHERE c.city = m.n AND c.ts BETWEEN m.ts AND m.ts + INTERVAL '1' DAY) AS label FROM m", "no label would be found"},
	} {
		at := strings.Index(c.text, "¦")
		_, _, err := p.Submit(t.Context(), &wire.PipeOrder{SQL: []byte(strings.Replace(c.text, "¦", "", 1)), File: "a.sql"}, nameIsFree)
		if err == nil || !errors.Is(err, tidemill.ErrInvalid) || !strings.HasPrefix(err.Error(), fmt.Sprintf("a.sql:1:%d: ", at+1)) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s\n   says %v\n   want %d: … %s", c.text, err, at+1, c.want)
		}
	}
	if _, _, err := p.Submit(t.Context(), &wire.PipeOrder{SQL: []byte("INSERT INTO second SELECT n FROM m")}, nameIsFree); !errors.Is(err, tidemill.ErrExists) || !strings.Contains(err.Error(), "WITH (name = 'second-2')") {
		t.Error(err)
	}
}

// Rows wait for their labels and are written in log order, also after another process takes over. At the end, rows
// whose label interval is still open are left out.
func TestLabelsThatComeLater(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	day := time.Now().Add(-24 * time.Hour).UnixMilli()
	add := func(topic string, rows [][2]int64) {
		t.Helper()
		schema := arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, {Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms, Nullable: true}}, nil)
		to, err := w.stream.Create(t.Context(), topic, 1, schema)
		if err != nil {
			t.Fatal(err)
		}
		b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
		defer b.Release()
		for _, r := range rows {
			b.Field(0).(*array.Int64Builder).Append(r[0])
			b.Field(1).(*array.TimestampBuilder).Append(arrow.Timestamp(day + r[1]*60_000)) // r[1] is in minutes
		}
		if _, err := to.Append(t.Context(), 0, b.NewRecordBatch(), ""); err != nil {
			t.Fatal(err)
		}
	}
	var payments [][2]int64
	for i := range int64(100) {
		payments = append(payments, [2]int64{i, i})
	}
	add("payments", payments)
	add("chargebacks", [][2]int64{{10, 15}, {10, 16}, {20, 50}, {21, 52}, {30, 29}, {500, 60}})
	statement := "INSERT INTO settled SELECT n, EXISTS (SELECT 1 FROM chargebacks c WHERE c.n = payments.n AND c.ts BETWEEN payments.ts AND payments.ts + INTERVAL '30' MINUTE) AS label FROM payments"
	a, leave := w.join("a")
	w.submit(statement)
	labels := func() (n int, positive []int) {
		to, err := w.stream.Open(t.Context(), "settled")
		if err != nil {
			t.Fatal(err)
		}
		info, err := to.Info(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for b, err := range source.Scan(t.Context(), to, 0, tidemill.Range{Next: info.Next[0]}, 100) {
			if err != nil {
				t.Fatal(err)
			}
			for i := range int(b.Rows.NumRows()) {
				if got := b.Rows.Column(0).(*array.Int64).Value(i); got != int64(n) {
					t.Fatalf("row %d stands at %d", got, n)
				}
				if b.Rows.Column(1).(*array.Boolean).Value(i) {
					positive = append(positive, n)
				}
				n++
			}
		}
		return n, positive
	}
	// Event time is the median of the last rows, minute 92. Rows before minute 62 therefore have final labels.
	proctest.Until(t, patience, "rows are settled", func() bool { n, _ := labels(); return n == 62 })
	if _, got := labels(); !slices.Equal(got, []int{10, 20}) {
		t.Errorf("%v have a label", got)
	}
	proctest.Until(t, patience, "the others wait", func() bool { st, _ := a.Get(t.Context(), "settled"); return st.Waiting == 38 && st.Lag[0].Rows == 0 })
	leave()
	add("chargebacks", [][2]int64{{70, 80}, {5, 7}})
	add("payments", [][2]int64{{100, 200}, {101, 200}, {102, 200}, {103, 200}, {104, 200}, {105, 200}, {106, 200}, {107, 200}, {108, 200}})
	b, _ := w.join("b")
	proctest.Until(t, patience, "more rows are settled", func() bool { n, _ := labels(); return n == 100 })
	if _, got := labels(); !slices.Equal(got, []int{10, 20, 70}) {
		t.Errorf("%v have a label", got)
	}
	if err := b.Set(t.Context(), "settled", tidemill.JobCancelled, ""); err != nil {
		t.Fatal(err)
	}
	if _, _, err := b.Submit(t.Context(), &wire.PipeOrder{SQL: []byte(statement), UntilEnd: true}, nameIsFree); err != nil {
		t.Fatal(err)
	}
	st := w.reach(b, "settled", tidemill.JobFinished)
	if n, _ := labels(); n != 100 || st.LeftOut["young"] != 9 {
		t.Errorf("%d rows are there at the end, and %v are left out", n, st.LeftOut)
	}
}

// A row that the model rejects gets a null prediction. If the constant baseline serves, its predictions are marked as
// version 0.
func TestScoresOddRows(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	if err := snapshot.WriteVersion(t.Context(), w.store, predicttest.RandomVersionFiles(t, "m", 1)); err != nil {
		t.Fatal(err)
	}
	rows := randomRows(rand.New(rand.NewPCG(1, 1)), 0, 0, 3)
	price := array.NewFloat64Builder(memory.DefaultAllocator)
	price.AppendValues([]float64{1, math.NaN(), 3}, nil)
	from, err := w.stream.Create(t.Context(), "m", 1, topic())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := from.Append(t.Context(), 0, array.NewRecordBatch(topic(), append([]arrow.Array{price.NewArray()}, rows.Columns()[1:]...), 3), ""); err != nil {
		t.Fatal(err)
	}
	p, _ := w.join("a")
	w.submit("INSERT INTO scored SELECT n, PREDICT(m) AS risk FROM m")
	proctest.Until(t, patience, "it waits for a version", func() bool {
		st, err := p.Get(t.Context(), "scored")
		return err == nil && strings.Contains(st.Trouble, "no version of model m serves yet")
	})
	chain, err := registry.ChampionChain(w.store, "m")
	if err != nil {
		t.Fatal(err)
	}
	if err := registry.AppendChampion(t.Context(), chain, tidemill.Champion{Model: "m", Seq: 1, Version: 1, Kind: "withdraw", Constant: []float32{0.25}, By: "gate", Why: "test"}); err != nil {
		t.Fatal(err)
	}
	proctest.Until(t, patience, "rows are scored", func() bool { return len(w.numbers("scored")[0]) == 3 })
	into, err := w.stream.Open(t.Context(), "scored")
	if err != nil {
		t.Fatal(err)
	}
	r, err := into.Reader(t.Context(), 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	b, err := r.Next(t.Context(), 3)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Rows.Release()
	risk, version := b.Rows.Column(1).(*array.Float32), b.Rows.Column(2).(*array.Int64)
	if risk.Value(0) != 0.25 || risk.IsValid(1) || risk.Value(2) != 0.25 || version.Value(0) != 0 {
		t.Errorf("%v by version %v", risk, version)
	}
	lists := predictionColumn([]float32{0.1, 0.9, 0.2, 0.8}, 0, 2, 3, []feature.BadRow{{Row: 1}}, arrow.FixedSizeListOf(2, arrow.PrimitiveTypes.Float32))
	if got := fmt.Sprint(lists); got != "[[0.1 0.9] (null) [0.2 0.8]]" {
		t.Error("of several classes:", got)
	}
}

// A pipe scores no row with a deleted model, and scores the waiting rows once the model serves again.
func TestDeletedModel(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	serve := func(version, seq int64) {
		t.Helper()
		chain, err := registry.ChampionChain(w.store, "m")
		if err := errors.Join(err, snapshot.WriteVersion(t.Context(), w.store, predicttest.RandomVersionFiles(t, "m", version))); err != nil {
			t.Fatal(err)
		}
		if err := registry.AppendChampion(t.Context(), chain, tidemill.Champion{Model: "m", Seq: seq, Version: version, Kind: "promote", By: "gate", Why: "test"}); err != nil {
			t.Fatal(err)
		}
	}
	serve(1, 1)
	w.fill(1, 3)
	p, _ := w.join("a")
	w.submit("INSERT INTO scored SELECT n, PREDICT(m) AS risk FROM m")
	proctest.Until(t, patience, "the first rows", func() bool { return len(w.numbers("scored")[0]) == 3 })
	if err := registry.DeleteModel(t.Context(), w.store, "m", "test", time.Now()); err != nil {
		t.Fatal(err)
	}
	retry.Sleep(t.Context(), refreshEvery)
	w.fill(1, 4)
	proctest.Until(t, patience, "the pipe to name the deletion", func() bool {
		st, err := p.Get(t.Context(), "scored")
		return err == nil && strings.Contains(st.Trouble, "model m was deleted") && slices.Equal(st.Models, []string{"m"})
	})
	if n := len(w.numbers("scored")[0]); n != 3 {
		t.Errorf("%d rows are scored after the deletion, want 3", n)
	}
	serve(2, 3)
	proctest.Until(t, patience, "the waiting rows", func() bool { return len(w.numbers("scored")[0]) == 7 })
}

// Non-numeric results are counted once per column, also after another process takes over the pipe.
func TestNotNumbers(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.fill(2, 100, 100)
	a, leave := w.join("a")
	w.submit("INSERT INTO a SELECT n, 1 / (n % 2) AS odd, LN(n + 1) AS good FROM m WHERE n >= 0")
	all := func(p *Pipes, odd int64) {
		t.Helper()
		proctest.Until(t, patience, fmt.Sprint(odd, " are no numbers"), func() bool {
			st, err := p.Get(t.Context(), "a")
			if err != nil {
				t.Fatal(err)
			}
			return st.NotNumbers["odd"] == odd && len(st.NotNumbers) == 1
		})
	}
	all(a, 100)
	leave()
	w.fill(2, 10, 0)
	b, _ := w.join("b")
	all(b, 105)
}

// A pipe moves from a node that cannot reach the object store to a node that can.
func TestPipeLeavesANodeWithoutTheStore(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.fill(1, 100)
	a, _ := w.join("a")
	w.submit("INSERT INTO copy SELECT n FROM m")
	runs := func(member string, read int64) func() bool {
		return func() bool { st, _ := a.Get(t.Context(), "copy"); return st.Member == member && st.Read == read }
	}
	proctest.Until(t, patience, "it runs on a", runs("a", 100))
	w.join("b")
	for id, unreached := range map[string][]string{"a": {jobs.StoreNode}, "b": nil} {
		e, err := w.cfg.Sessions.Get(t.Context(), wire.MemberPrefix+id)
		value, merr := json.Marshal(wire.Session{Roles: []string{"trainer"}, Unreached: unreached})
		if err = errors.Join(err, merr); err == nil {
			_, err = w.cfg.Sessions.Lasting(time.Hour).Update(t.Context(), e.Key, value, e.Revision)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	w.fill(1, 50)
	proctest.Until(t, patience, "it runs on b", runs("b", 150))
}
