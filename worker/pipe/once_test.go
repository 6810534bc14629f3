package pipe

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"go.uber.org/goleak"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

func TestMain(m *testing.M) {
	testrun.ReduceTestCost()
	goleak.VerifyTestMain(m)
}

// world holds the stream and the stores that pipes need in a test. It runs no process.
type world struct {
	testing.TB
	stream source.Stream
	store  *blob.Bucket
	cfg    Config
	seq    int64 // sequence number of the model's last champion record
}

func newWorld(t testing.TB) *world {
	t.Helper()
	records, err := lease.NewMem(lease.Options{})
	if err != nil {
		t.Fatal(err)
	}
	sessions, err := lease.NewMem(lease.Options{TTL: 3 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	store, err := snapshot.OpenBucket(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	w := &world{TB: t, stream: mem.New(mem.Config{}), store: store}
	w.cfg = Config{
		Member: tidemill.Member{ID: "a"}, Records: records, Sessions: sessions, Bucket: store, Source: w.stream,
		Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError})),
	}
	t.Cleanup(func() {
		_ = w.stream.Close()
		_ = records.Close()
		_ = sessions.Close()
		_ = store.Close()
	})
	return w
}

func nameIsFree(context.Context, string) error { return nil }

// submit starts a pipe and returns its record.
func (w *world) submit(statement string) *Record {
	w.Helper()
	p := New(w.cfg)
	st, _, err := p.Submit(w.Context(), &wire.PipeOrder{SQL: []byte(statement), File: "pipe.sql"}, nameIsFree)
	if err != nil {
		w.Fatal(err)
	}
	rec, _, err := p.readRecord(w.Context(), st.Name)
	if err != nil {
		w.Fatal(err)
	}
	return rec
}

// setChampion makes version n the serving version of a model.
func (w *world) setChampion(model string, n int64) {
	w.Helper()
	chain, err := registry.ChampionChain(w.store, model)
	if err != nil {
		w.Fatal(err)
	}
	w.seq++
	if err := registry.AppendChampion(w.Context(), chain, tidemill.Champion{Model: model, Seq: w.seq, Version: n, Kind: "gate", By: "gate", Why: "test"}); err != nil {
		w.Fatal(err)
	}
}

// topic returns the schema of predicttest's models, extended by the row's number, partition and time.
func topic() *arrow.Schema {
	return arrow.NewSchema(append(predicttest.Schema().Fields(),
		arrow.Field{Name: "n", Type: arrow.PrimitiveTypes.Int64}, arrow.Field{Name: "part", Type: arrow.PrimitiveTypes.Int64},
		arrow.Field{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}), nil)
}

// randomRows returns rows for a partition, numbered from first. A few of them are out of time order.
func randomRows(r *rand.Rand, part int, first, rows int) arrow.RecordBatch {
	of := predicttest.Rows(rows, r.Uint64())
	defer of.Release()
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(topic().Fields()[5:], nil))
	defer b.Release()
	for i := range rows {
		b.Field(0).(*array.Int64Builder).Append(int64(first + i))
		b.Field(1).(*array.Int64Builder).Append(int64(part))
		b.Field(2).(*array.TimestampBuilder).Append(arrow.Timestamp(1_790_000_000_000 + int64(first+i)*30_000 - r.Int64N(40_000)))
	}
	more := b.NewRecordBatch()
	defer more.Release()
	return array.NewRecordBatch(topic(), append(slices.Clone(of.Columns()), more.Columns()...), int64(rows))
}

// faulty is a topic whose appends fail at random: before the write, after it, or because the topic is full.
type faulty struct {
	source.Topic
	r         *rand.Rand
	faultsOff *bool
	fails     int
}

func (f *faulty) Append(ctx context.Context, p int, rows arrow.RecordBatch, key string) (tidemill.Range, error) {
	fate := f.r.IntN(8)
	switch {
	case *f.faultsOff:
	case fate == 0:
		f.fails++
		return tidemill.Range{}, fmt.Errorf("not sent: %w", tidemill.ErrUnavailable)
	case fate == 1:
		f.fails++
		return tidemill.Range{}, fmt.Errorf("no room: %w", tidemill.ErrFull)
	}
	got, err := f.Topic.Append(ctx, p, rows, key)
	if fate == 2 && !*f.faultsOff {
		f.fails++
		return tidemill.Range{}, fmt.Errorf("the answer is lost: %w", tidemill.ErrUnavailable)
	}
	return got, err
}

// Several owners run at once and are killed at random steps, while responses are lost, the topic fills up, the champion
// changes and new rows arrive. Each row must be written once and in order, with the aggregates as of its position and
// the prediction of the version that it names.
func TestOnceInOrder(t *testing.T) {
	seed, runs := testrun.Seed(t), testrun.Size(15, 2000)
	var files []*snapshot.VersionFiles
	for n := range 3 {
		files = append(files, predicttest.RandomVersionFiles(t, "m", int64(n+1)))
	}
	appends, failures := 0, 0
	for i := range runs {
		if !t.Run(fmt.Sprintf("seed %d", seed+uint64(i)), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, f := once(t, rand.New(rand.NewPCG(seed+uint64(i), 0)), files)
				appends, failures = appends+a, failures+f
			})
		}) {
			t.Fatalf("again: TIDEMILL_TEST_SEED=%d", seed+uint64(i))
		}
	}
	t.Logf("%d rows, %d failures, from seed %d on", appends, failures, seed)
}

func once(t *testing.T, r *rand.Rand, files []*snapshot.VersionFiles) (written, failures int) {
	w := newWorld(t)
	for _, f := range files {
		if err := snapshot.WriteVersion(t.Context(), w.store, f); err != nil {
			t.Fatal(err)
		}
	}
	w.setChampion("m", 1)
	parts := 1 + r.IntN(3)
	from, err := w.stream.Create(t.Context(), "m", parts, topic())
	if err != nil {
		t.Fatal(err)
	}
	logs := make([][]arrow.RecordBatch, parts)
	next := make(tidemill.Cut, parts)
	come := func(p int) {
		rows := randomRows(r, p, int(next[p]), 1+r.IntN(40))
		next[p] += rows.NumRows()
		if _, err := from.Append(t.Context(), p, rows, ""); err != nil {
			t.Fatal(err)
		}
		logs[p] = append(logs[p], rows)
	}
	for p := range parts {
		come(p)
	}
	with := []string{"", "WITH (partitions = 2) ", "WITH (key = 'city', partitions = 3) "}[r.IntN(3)]
	where := []string{"", " WHERE price > 0.3", " WHERE city = 'Atlantis' AND price > 0.9"}[r.IntN(3)]
	rec := w.submit("INSERT INTO out " + with + "SELECT n, part, city, price * 2 AS double, COUNT(*) OVER (PARTITION BY part, city ORDER BY ts RANGE INTERVAL '5' MINUTE PRECEDING) AS seen, PREDICT(m) AS risk FROM m" + where)
	into, err := w.stream.Open(t.Context(), "out")
	if err != nil {
		t.Fatal(err)
	}
	calm := false
	target := &faulty{Topic: into, r: r, faultsOff: &calm}
	owners := make([]*owner, 1+r.IntN(3))
	for i := range owners {
		owners[i] = w.own(r, rec, target)
	}
	for range 400 {
		i := r.IntN(len(owners))
		switch o, fate := owners[i], r.IntN(30); {
		case fate == 0 || o.mustRebuild():
			o.kill()
			owners[i] = w.own(r, rec, target)
		case fate == 1:
			o.checkpoint(rec)
		case fate == 2:
			w.setChampion("m", 1+r.Int64N(int64(len(files))))
		case fate == 3:
			o.champions.slots["m"].checkedAt = time.Time{} // expire the cached champion, as if a second had passed
		case fate == 4:
			come(r.IntN(parts))
		default:
			o.step(o.lanes[r.IntN(parts)])
		}
	}
	for _, o := range owners {
		o.kill()
	}
	calm = true
	last := w.own(r, rec, target)
	last.finish(next)
	last.kill()
	return compare(t, w, rec, logs, files), target.fails
}

// compare checks that the target equals the result of a single sequential pass over the source logs.
func compare(t *testing.T, w *world, rec *Record, logs [][]arrow.RecordBatch, files []*snapshot.VersionFiles) (rows int) {
	t.Helper()
	type row struct {
		double float64
		seen   int64
		city   string
		risk   []float32 // expected prediction of each version
	}
	var models []*predict.Scorer
	for _, f := range files {
		m, err := predict.Load(f)
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		models = append(models, m.NewScorer())
	}
	q, err := compileQuery(rec)
	if err != nil {
		t.Fatal(err)
	}
	want := make([][]int64, len(logs)) // numbers of the rows that pass the WHERE clause
	all := make([]map[int64]row, len(logs))
	plan, err := windowed.Compile(q.spec, topic(), nil)
	if err != nil {
		t.Fatal(err)
	}
	for p, log := range logs {
		all[p] = map[int64]row{}
		pages := plan.Pages()
		for _, b := range log {
			for i := range int(b.NumRows()) {
				price, city := b.Column(0).(*array.Float64).Value(i), b.Column(2).(*array.String).Value(i)
				if strings.Contains(rec.Reads.Where, "0.3") && price <= 0.3 || strings.Contains(rec.Reads.Where, "Atlantis") && (city != "Atlantis" || price <= 0.9) {
					continue
				}
				one := b.NewSlice(int64(i), int64(i+1))
				made, err := plan.Batch(pages, one)
				if err != nil {
					t.Fatal(err)
				}
				r := row{double: 2 * price, city: city, seen: made.Column(int(made.NumCols()) - 1).(*array.Int64).Value(0)}
				for _, m := range models {
					if r.risk, err = m.Predict(r.risk, one); err != nil {
						t.Fatal(err)
					}
				}
				n := b.Column(5).(*array.Int64).Value(i)
				want[p], all[p][n] = append(want[p], n), r
			}
		}
	}
	into, err := w.stream.Open(t.Context(), "out")
	if err != nil {
		t.Fatal(err)
	}
	info, err := into.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	got, home := make([][]int64, len(logs)), map[string]int{}
	for k := range info.Partitions {
		last := slices.Repeat([]int64{-1}, len(logs))
		for b, err := range source.Scan(t.Context(), into, k, tidemill.Range{Next: info.Next[k]}, 1000) {
			if err != nil {
				t.Fatal(err)
			}
			for i := range int(b.Rows.NumRows()) {
				rows++
				n, p := b.Rows.Column(0).(*array.Int64).Value(i), b.Rows.Column(1).(*array.Int64).Value(i)
				if n <= last[p] {
					t.Fatalf("row %d of partition %d comes behind row %d", n, p, last[p])
				}
				last[p], got[p] = n, append(got[p], n)
				r, version := all[p][n], b.Rows.Column(6).(*array.Int64).Value(i)
				city := b.Rows.Column(2).(*array.String).Value(i)
				if was, known := home[city]; rec.Fills.Key != "" && known && was != k {
					t.Fatalf("rows of %s are in partitions %d and %d", city, was, k)
				}
				home[city] = k
				if d := b.Rows.Column(3).(*array.Float64).Value(i); d != r.double || city != r.city {
					t.Fatalf("row %d of partition %d has %v of %s, want %v of %s", n, p, d, city, r.double, r.city)
				}
				if seen := b.Rows.Column(4).(*array.Int64).Value(i); seen != r.seen {
					t.Fatalf("row %d of partition %d has seen %d, want %d", n, p, seen, r.seen)
				}
				if risk := b.Rows.Column(5).(*array.Float32).Value(i); risk != r.risk[version-1] {
					t.Fatalf("row %d of partition %d has %v by version %d, which says %v", n, p, risk, version, r.risk[version-1])
				}
			}
		}
	}
	for p := range logs {
		slices.Sort(got[p])
		if !slices.Equal(got[p], want[p]) {
			t.Fatalf("partition %d: %d rows are there, want %d", p, len(got[p]), len(want[p]))
		}
	}
	return rows
}
