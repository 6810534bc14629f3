package judge

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"go.uber.org/goleak"
	"gocloud.dev/blob"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/book"
)

func TestMain(m *testing.M) {
	testrun.ReduceTestCost()
	goleak.VerifyTestMain(m)
}

// must fails the test if err is not nil.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// world holds the state that a test's judges share: the stores and topic m.
type world struct {
	t        *testing.T
	b        *blob.Bucket
	stream   source.Stream
	topic    source.Topic
	sessions lease.Store
	records  lease.Store
	events   Events // callbacks for judges that start from now on
	isolator engine.Isolator
}

func newWorld(t *testing.T, partitions int, cfg mem.Config) *world {
	t.Helper()
	w := &world{t: t, b: memblob.OpenBucket(nil), stream: mem.New(cfg)}
	t.Cleanup(func() { w.b.Close(); w.stream.Close() })
	var err error
	w.topic, err = w.stream.Create(t.Context(), "m", partitions, predicttest.Schema())
	must(t, err)
	w.sessions, err = lease.NewMem(lease.Options{TTL: 3 * time.Second})
	must(t, err)
	w.records, err = lease.NewMem(lease.Options{})
	must(t, err)
	return w
}

// append adds rows to a partition and releases them.
func (w *world) append(partition int, rows arrow.RecordBatch) {
	w.t.Helper()
	defer rows.Release()
	_, err := w.topic.Append(w.t.Context(), partition, rows, "")
	must(w.t, err)
}

// trains writes the record of a job in the given state that trains model m.
func (w *world) trains(state string) {
	w.t.Helper()
	value, err := json.Marshal(&tidemill.Assignment{Job: "m", Lineage: "1", State: state, Spec: predicttest.Spec("m")})
	must(w.t, err)
	_, err = w.records.Create(w.t.Context(), wire.JobPrefix+"m", value)
	must(w.t, err)
}

func columnNames(m *predict.Model) (names []string) {
	for _, c := range m.Columns() {
		names = append(names, c.Name)
	}
	return names
}

// judges starts a judge. stop ends it and waits for it.
func (w *world) judges(id string, peer func(context.Context, tidemill.Member) (Hand, error)) (j *Judge, stop func()) {
	j = New(Config{Member: tidemill.Member{ID: id}, Records: w.records, Sessions: w.sessions, Bucket: w.b, Source: w.stream, Peer: peer, Logger: testLog(w.t), Events: w.events, Isolator: w.isolator, ScoreBatch: 512, RequestColumns: columnNames})
	ctx, cancel := context.WithCancel(w.t.Context())
	done := make(chan error, 1)
	go func() { done <- j.Run(ctx) }()
	return j, func() {
		w.t.Helper()
		cancel()
		must(w.t, <-done)
	}
}

// serves returns the current champion record.
func (w *world) serves() *tidemill.Champion {
	w.t.Helper()
	champions, err := registry.ChampionChain(w.b, "m")
	must(w.t, err)
	_, rec, err := registry.LastChampionRecord(w.t.Context(), champions)
	must(w.t, err)
	return rec
}

func (w *world) crown(records ...tidemill.Champion) {
	w.t.Helper()
	champions, err := registry.ChampionChain(w.b, "m")
	must(w.t, err)
	for i, c := range records {
		c.Model, c.Seq = "m", int64(i+1)
		must(w.t, registry.AppendChampion(w.t.Context(), champions, c))
	}
}

// still returns a run of model m that has not been started.
func (w *world) still() *modelJudge {
	j := New(Config{Records: w.records, Sessions: w.sessions, Bucket: w.b, Source: w.stream, Logger: slog.New(slog.DiscardHandler)})
	return newModelJudge(j, "m")
}

// A judge appends one fence record to a model's champion records, however often it restarts judging. It appends another
// only if another judge has written a record since.
func TestFencesOnce(t *testing.T) {
	w := newWorld(t, 1, mem.Config{})
	fences := func(r *modelJudge, times int) int64 {
		t.Helper()
		for range times {
			_, err := r.records.Fence(t.Context())
			must(t, err)
		}
		last, _, err := registry.LastChampionRecord(t.Context(), r.records.Champions())
		must(t, err)
		return last
	}
	one, two := w.still(), w.still()
	if n := fences(one, 5); n != 1 {
		t.Errorf("%d records where nobody else writes", n)
	}
	if n := fences(two, 5); n != 2 {
		t.Errorf("a successor comes to %d records", n)
	}
	if n := fences(one, 5); n != 3 {
		t.Errorf("after a successor's there are %d records", n)
	}
}

// A champion that falls behind the baseline is withdrawn. The previous champion serves again if it beats the baseline;
// otherwise the baseline serves.
func TestWithdrawn(t *testing.T) {
	for _, c := range []struct {
		name string
		like bool  // if true, the labels equal version 1's predictions; otherwise they are random
		want int64 // the version that serves at the end; 0 for the baseline
	}{{"the one before it is right", true, 1}, {"nothing is", false, 0}} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 1, mem.Config{})
				rows := predicttest.Rows(6000, 1)
				if c.like {
					rows = labelled(t, rows, opinion(t, 1))
				}
				w.append(0, rows)
				for n := int64(1); n <= 2; n++ {
					must(t, snapshot.WriteVersion(t.Context(), w.b, opinion(t, n)))
				}
				w.crown(tidemill.Champion{Version: 1, Kind: gate.KindGate, By: "gate"}, tidemill.Champion{Version: 2, Kind: gate.KindGate, By: "gate"})
				w.trains(tidemill.JobRunning)
				_, stop := w.judges("a", nil)
				retry.Sleep(t.Context(), time.Minute)
				stop()
				rec := w.serves()
				d, err := registry.ReadDecision(t.Context(), w.b, "m", 2)
				must(t, err)
				if !d.Withdrawn || d.Decision != tidemill.Rejected {
					t.Errorf("version 2: %+v", d)
				}
				switch {
				case c.want != 0 && (rec.Version != c.want || rec.Kind == gate.KindWithdraw):
					t.Errorf("serves %+v, want version %d", rec, c.want)
				case c.want == 0 && (rec.Kind != gate.KindWithdraw || len(rec.Constant) != 1 || rec.Constant[0] < 0.4 || rec.Constant[0] > 0.6):
					t.Errorf("serves %+v, want the constant", rec)
				}
			})
		})
	}
}

// opinion returns a version that uses only the categorical columns. Version 2 predicts the opposite of version 1.
func opinion(t *testing.T, number int64) *snapshot.VersionFiles {
	t.Helper()
	f := predicttest.RandomVersionFiles(t, "m", 1)
	f.Version.Number, f.Version.Cut = number, tidemill.Cut{100 * number}
	for _, v := range f.Tensors {
		clear(v.Values)
	}
	for _, table := range f.Tables {
		for i := range table.Weights {
			table.Weights[i] *= float32(3 - 2*number)
		}
	}
	probe(t, f)
	return f
}

// probe stores a version's predictions for its probe rows, as the trainer does.
func probe(t *testing.T, f *snapshot.VersionFiles) {
	t.Helper()
	m, err := predict.Load(f)
	must(t, err)
	defer m.Close()
	probes, err := predict.DecodeRows(f.Probes.Rows)
	must(t, err)
	defer probes.Release()
	f.Probes.Expected, err = m.NewScorer().Predict(nil, probes)
	must(t, err)
}

// labelled sets the rows' labels to the predictions of a version. It takes ownership of rows.
func labelled(t *testing.T, rows arrow.RecordBatch, files *snapshot.VersionFiles) arrow.RecordBatch {
	t.Helper()
	return drawn(t, rows, files, func(b *array.Int64Builder, p float32) { b.Append(bit(p > 0.5)) })
}

func bit(b bool) int64 { return map[bool]int64{true: 1}[b] }

// drawn replaces the rows' labels by labels derived from a version's predictions. The callback label turns each
// prediction into a label. drawn takes ownership of rows.
func drawn(t *testing.T, rows arrow.RecordBatch, files *snapshot.VersionFiles, label func(b *array.Int64Builder, p float32)) arrow.RecordBatch {
	t.Helper()
	defer rows.Release()
	m, err := predict.Load(files)
	must(t, err)
	defer m.Close()
	answers, err := m.NewScorer().Predict(nil, rows)
	must(t, err)
	b := array.NewInt64Builder(memory.DefaultAllocator)
	defer b.Release()
	for _, p := range answers {
		label(b, p)
	}
	labels := b.NewArray()
	defer labels.Release()
	columns := append([]arrow.Array{}, rows.Columns()...)
	columns[len(columns)-1] = labels
	return array.NewRecordBatch(rows.Schema(), columns, rows.NumRows())
}

// An imported version, or a version of an ended job, is held if there are too few rows, and is judged again when more
// have arrived.
func TestRowsThatComeLaterCount(t *testing.T) {
	for _, state := range []string{tidemill.JobFinished, tidemill.JobCancelled, ""} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 1, mem.Config{})
			if state != "" {
				w.trains(state)
			}
			truth := opinion(t, 1)
			w.append(0, labelled(t, predicttest.Rows(200, 1), truth))
			must(t, snapshot.WriteVersion(t.Context(), w.b, truth)) // the version was trained on the first 100 rows
			_, stop := w.judges("a", nil)
			defer stop()
			retry.Sleep(t.Context(), time.Minute)
			d, err := registry.ReadDecision(t.Context(), w.b, "m", 1)
			if err != nil || d.Decision != tidemill.Held || !strings.Contains(d.Reason, "100 labelled rows were left to test") {
				t.Fatalf("%q: after 100 rows: %+v, %v", state, d, err)
			}
			if s, err := jobrecord.ReadJudgeLeaseState(t.Context(), w.sessions, "m"); s != nil || err != nil {
				t.Errorf("%q: nothing is to be done, and the lease is held: %+v, %v", state, s, err)
			}
			for seed := range uint64(4) {
				w.append(0, labelled(t, predicttest.Rows(1500, seed+2), truth))
				retry.Sleep(t.Context(), time.Minute)
			}
			if rec := w.serves(); rec == nil || rec.Version != 1 || rec.Provisional {
				d, err := registry.ReadDecision(t.Context(), w.b, "m", 1)
				t.Errorf("%q: after 6,100 rows %+v serves; %+v, %v", state, rec, d, err)
			}
			all, err := registry.ReadDecisions(t.Context(), w.b, "m", 1)
			if err != nil || len(all) > 3 {
				t.Errorf("%q: %d decisions: %v", state, len(all), err)
			}
		})
	}
}

// The last candidates get their decisions however many rows one partition has, and the excess rows are not buffered.
func TestUnevenPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2, mem.Config{})
		w.append(0, predicttest.Rows(2*book.MinBuffered, 1))
		w.append(1, predicttest.Rows(100, 1))
		files := predicttest.RandomVersionFiles(t, "m", 1)
		files.Version.Cut = tidemill.Cut{book.MinBuffered, 0}
		must(t, snapshot.WriteVersion(t.Context(), w.b, files))
		_, stop := w.judges("a", nil)
		defer stop()
		retry.Sleep(t.Context(), time.Minute)
		if _, err := registry.ReadDecision(t.Context(), w.b, "m", 1); err != nil {
			t.Error(err)
		}
	})
}

// breaksOnce is a stream in which one reader fails after its first rows, as if retention had overtaken it.
type breaksOnce struct {
	source.Stream
	once atomic.Bool
}

type breaksTopic struct {
	source.Topic
	s *breaksOnce
}

type breaksReader struct {
	source.Reader
	breaks bool
}

func (s *breaksOnce) Open(ctx context.Context, topic string) (source.Topic, error) {
	t, err := s.Stream.Open(ctx, topic)
	return &breaksTopic{t, s}, err
}

func (t *breaksTopic) Reader(ctx context.Context, partition int, offset int64) (source.Reader, error) {
	r, err := t.Topic.Reader(ctx, partition, offset)
	return &breaksReader{Reader: r, breaks: !t.s.once.Swap(true)}, err
}

func (r *breaksReader) Next(ctx context.Context, most int) (tidemill.Batch, error) {
	if r.breaks && r.Position() > 0 {
		return tidemill.Batch{}, fmt.Errorf("offset %d is gone: %w", r.Position(), tidemill.ErrNotFound)
	}
	return r.Reader.Next(ctx, min(most, 10))
}

// After a reader fails, judging restarts from the stored state.
func TestReaderBreaks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{})
		w.append(0, predicttest.Rows(100, 1))
		files := predicttest.RandomVersionFiles(t, "m", 1)
		files.Version.Cut = tidemill.Cut{0}
		must(t, snapshot.WriteVersion(t.Context(), w.b, files))
		broken := &breaksOnce{Stream: w.stream}
		w.stream = broken
		_, stop := w.judges("a", nil)
		defer stop()
		retry.Sleep(t.Context(), time.Minute)
		if d, err := registry.ReadDecision(t.Context(), w.b, "m", 1); err != nil || !broken.once.Load() {
			t.Fatalf("version 1 is %q: %v", d.Decision, err)
		}
	})
}

// A judge that takes over a model may find that retention has dropped rows needed for a test. It then uses the
// remaining rows.
func TestRowsThatWereDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{MaxBytes: 1 << 16})
		for first := int64(0); first < 10; {
			rows := predicttest.Rows(100, 1)
			r, err := w.topic.Append(t.Context(), 0, rows, "")
			rows.Release()
			must(t, err)
			must(t, w.topic.Retain(t.Context(), "m", tidemill.Cut{r.Next}))
			info, err := w.topic.Info(t.Context())
			must(t, err)
			first = info.First[0]
		}
		files := predicttest.RandomVersionFiles(t, "m", 1)
		files.Version.Cut = tidemill.Cut{5}
		must(t, snapshot.WriteVersion(t.Context(), w.b, files))
		_, stop := w.judges("a", nil)
		defer stop()
		retry.Sleep(t.Context(), time.Minute)
		if d, err := registry.ReadDecision(t.Context(), w.b, "m", 1); err != nil {
			t.Fatalf("version 1 is %q: %v", d.Decision, err)
		}
	})
}

// If a judge dies between the decision to publish and the champion record, the next judge writes the record.
func TestPublishedServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{})
		files := predicttest.RandomVersionFiles(t, "m", 1)
		files.Spec.Gate.Mode = tidemill.GateOff
		must(t, snapshot.WriteVersion(t.Context(), w.b, files))
		_, err := registry.WriteDecision(t.Context(), w.b, tidemill.Decision{Model: "m", Version: 1, Decision: tidemill.Published, By: "gate"})
		must(t, err)
		_, stop := w.judges("a", nil)
		defer stop()
		retry.Sleep(t.Context(), time.Minute)
		if serves := w.serves(); serves == nil || serves.Version != 1 {
			t.Errorf("%+v serves", serves)
		}
	})
}

// A version that an operator has rolled back does not serve again when a judge starts.
func TestRollbackOutlivesTheJudge(t *testing.T) {
	w := newWorld(t, 1, mem.Config{})
	for n := int64(1); n <= 2; n++ {
		files := predicttest.RandomVersionFiles(t, "m", n)
		files.Spec.Gate.Mode = tidemill.GateOff
		must(t, snapshot.WriteVersion(t.Context(), w.b, files))
		_, err := registry.WriteDecision(t.Context(), w.b, tidemill.Decision{Model: "m", Version: n, Decision: tidemill.Published, By: "gate"})
		must(t, err)
	}
	w.crown(tidemill.Champion{Version: 1, Kind: gate.KindGate}, tidemill.Champion{Version: 2, Kind: gate.KindGate}, tidemill.Champion{Version: 1, Kind: gate.KindRollback})
	r := w.still()
	defer r.close()
	must(t, r.recover(t.Context()))
	if serves := w.serves(); serves.Version != 1 || r.policy.Rule().Champion().Version != 1 {
		t.Errorf("version %d serves, the gate holds candidates against %d", serves.Version, r.policy.Rule().Champion().Version)
	}
}

// If the last champion record is damaged, a starting judge restores it, including an operator's rollback.
func TestDamagedChampionRecord(t *testing.T) {
	for _, chain := range [][]int64{{1}, {1, 2}, {1, 2, 1}} {
		w := newWorld(t, 1, mem.Config{})
		var records []tidemill.Champion
		for i, n := range chain {
			at := time.Unix(int64(i), 0)
			if err := snapshot.WriteVersion(t.Context(), w.b, predicttest.RandomVersionFiles(t, "m", n)); !errors.Is(err, tidemill.ErrExists) {
				must(t, err)
			}
			_, err := registry.WriteDecision(t.Context(), w.b, tidemill.Decision{Model: "m", Version: n, Decision: tidemill.Published, By: "gate", At: at})
			must(t, err)
			records = append(records, tidemill.Champion{Version: n, Kind: gate.KindGate, At: at})
		}
		w.crown(records...)
		r := w.still()
		defer r.close()
		last := int64(len(chain))
		must(t, w.b.WriteAll(t.Context(), r.records.Champions().Name(last), []byte("damaged"), nil))
		must(t, r.recover(t.Context()))
		if serves := w.serves(); serves == nil || serves.Seq != last+1 || serves.Version != chain[last-1] {
			t.Errorf("champions %v: %+v serves", chain, serves)
		}
	}
}

// A rollback without a version number selects the newest former champion that is intact.
func TestPredecessorIsIntact(t *testing.T) {
	w := newWorld(t, 1, mem.Config{})
	for n := int64(1); n <= 3; n++ {
		must(t, snapshot.WriteVersion(t.Context(), w.b, predicttest.RandomVersionFiles(t, "m", n)))
	}
	w.crown(tidemill.Champion{Version: 1, Kind: gate.KindGate}, tidemill.Champion{Version: 2, Kind: gate.KindGate}, tidemill.Champion{Version: 3, Kind: gate.KindGate}, tidemill.Champion{Version: 2, Kind: gate.KindGate})
	j := w.still().j
	for _, want := range []int64{3, 1, 0} {
		n, err := j.lastGoodChampion(t.Context(), "m", func(version int64) error {
			_, err := j.cfg.Tables.ReadAndVerify(t.Context(), w.b, "m", version)
			return err
		})
		if n != want || (err != nil) != (want == 0) {
			t.Fatalf("version %d precedes, want %d: %v", n, want, err)
		}
		if want == 0 {
			break
		}
		blobs, err := snapshot.VersionBlobs(t.Context(), w.b, "m", want)
		must(t, err)
		must(t, w.b.Delete(t.Context(), blobs[0].Name))
	}
}

// Orders need no job, and no topic.
func TestByHandWithoutAJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{})
		for n := int64(1); n <= 2; n++ {
			must(t, snapshot.WriteVersion(t.Context(), w.b, predicttest.RandomVersionFiles(t, "m", n)))
		}
		must(t, w.stream.Delete(t.Context(), "m"))
		j, stop := w.judges("a", nil)
		defer stop()
		for i, o := range []Order{{gate.KindPromote, "m", 1, "me", "why"}, {gate.KindPromote, "m", 2, "me", "why"}, {gate.KindRollback, "m", 0, "me", "why"}} {
			rec, err := j.ByHand(t.Context(), o)
			if want := []int64{1, 2, 1}[i]; err != nil || rec.Version != want || w.serves().Version != want || rec.Kind != o.Kind || rec.By != "me" {
				t.Errorf("%+v: %+v: %v", o, rec, err)
			}
			retry.Sleep(t.Context(), time.Minute) // the judge releases the model meanwhile
		}
		for _, o := range []Order{{gate.KindPromote, "m", 7, "me", "why"}, {gate.KindPromote, "other", 1, "me", "why"}, {gate.KindRollback, "other", 0, "me", "why"}} {
			if rec, err := j.ByHand(t.Context(), o); !errors.Is(err, tidemill.ErrNotFound) {
				t.Errorf("%+v: %+v: %v", o, rec, err)
			}
		}
	})
}

// One process at a time judges a model. The others forward orders to it, and one of them takes over when it stops.
func TestOneJudgesAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{})
		w.trains(tidemill.JobRunning)
		w.append(0, predicttest.Rows(100, 1))
		must(t, snapshot.WriteVersion(t.Context(), w.b, predicttest.RandomVersionFiles(t, "m", 1)))
		judges := map[string]*Judge{}
		peer := func(_ context.Context, m tidemill.Member) (Hand, error) { return judges[m.ID], nil }
		stops := map[string]func(){}
		for _, id := range []string{"a", "b", "c"} {
			judges[id], stops[id] = w.judges(id, peer)
		}
		retry.Sleep(t.Context(), time.Minute)
		for left := len(judges); left > 0; left-- {
			s, err := jobrecord.ReadJudgeLeaseState(t.Context(), w.sessions, "m")
			if err != nil || s == nil || s.Seen != int64(4-left) {
				t.Fatalf("with %d judges: %+v, %v", left, s, err)
			}
			for id, j := range judges {
				if rec, err := j.ByHand(t.Context(), Order{gate.KindPromote, "m", 1, id, "why"}); err != nil || rec.By != id {
					t.Errorf("by way of %s, while %s judges: %+v, %v", id, s.Judge.ID, rec, err)
				}
			}
			must(t, snapshot.WriteVersion(t.Context(), w.b, predicttest.RandomVersionFiles(t, "m", int64(5-left))))
			holder := s.Judge.ID
			stops[holder]()
			delete(judges, holder)
			if left == 1 {
				break
			}
			retry.Sleep(t.Context(), 20*time.Second)
			if s, err = jobrecord.ReadJudgeLeaseState(t.Context(), w.sessions, "m"); err != nil || s == nil || s.Judge.ID == holder || s.Seen != int64(5-left) {
				t.Fatalf("after %s has gone: %+v, %v", holder, s, err)
			}
		}
	})
}

// testLog returns a logger that prints only if the test is verbose.
func testLog(t *testing.T) *slog.Logger {
	if !testing.Verbose() {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(t.Output(), nil))
}
