package serving

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"go.uber.org/goleak"
	"gocloud.dev/blob"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

func TestMain(m *testing.M) {
	testrun.ReduceTestCost()
	goleak.VerifyTestMain(m)
}

// world is a running server with its store.
type world struct {
	t      testing.TB
	store  *blob.Bucket
	server *Server
	live   chan int64 // receives each version's number when it becomes live
	seq    map[string]int64
}

// start runs a server with cfg, and creates a store if cfg.Store is nil.
func start(t testing.TB, cfg Config) *world {
	t.Helper()
	w := &world{t: t, store: cfg.Store, live: make(chan int64, 1000), seq: map[string]int64{}}
	if w.store == nil {
		w.store = memblob.OpenBucket(nil)
		t.Cleanup(func() { w.store.Close() })
	}
	cfg.Store = w.store
	if cfg.Poll == 0 {
		cfg.Poll = time.Hour // tests call Hint instead of waiting for a poll
	}
	if cfg.OnLive == nil {
		cfg.OnLive = func(_ string, version int64, _ tidemill.Cut, _ time.Time) { w.live <- version }
	}
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	w.server = s
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return w
}

// write stores a version.
func (w *world) write(f *snapshot.VersionFiles) {
	w.t.Helper()
	if err := snapshot.WriteVersion(context.Background(), w.store, f); err != nil {
		w.t.Fatal(err)
	}
}

// crown appends a champion record for the given version. For version 0 it appends a fence record, which names no
// champion.
func (w *world) crown(model string, version int64, changes ...func(*tidemill.Champion)) {
	w.t.Helper()
	c, err := registry.ChampionChain(w.store, model)
	if err != nil {
		w.t.Fatal(err)
	}
	w.seq[model]++
	rec := tidemill.Champion{Model: model, Seq: w.seq[model], Version: version, Kind: "gate", By: "gate", Why: "test", At: time.Now()}
	if version == 0 {
		rec.Kind = registry.ChampionFence
	}
	for _, change := range changes {
		change(&rec)
	}
	if err := registry.AppendChampion(context.Background(), c, rec); err != nil {
		w.t.Fatal(err)
	}
	w.server.Hint(model)
}

// publish writes version n of a model and waits until it is live.
func (w *world) publish(model string, n int64) {
	w.t.Helper()
	w.write(predicttest.RandomVersionFiles(w.t, model, n))
	w.crown(model, n)
	w.await(n)
}

// await waits until version n is live.
func (w *world) await(n int64) {
	w.t.Helper()
	timeout := time.After(time.Minute)
	for {
		select {
		case v := <-w.live:
			if v == n {
				return
			}
		case <-timeout:
			w.t.Fatalf("version %d did not become live", n)
		}
	}
}

// typed builds a Call with the decoded values of rows.
func typed(model string, rows arrow.RecordBatch) *Call {
	n := rows.NumRows()
	c := &Call{Model: model, Protocol: "test"}
	add := func(name, datatype string, v *Values) {
		c.Inputs = append(c.Inputs, Input{Name: name, Datatype: datatype, Shape: []int64{n}, Values: v})
	}
	add("price", "FP64", &Values{Floats: slices.Clone(rows.Column(0).(*array.Float64).Float64Values())})
	add("count", "INT64", &Values{Ints: slices.Clone(rows.Column(1).(*array.Int64).Int64Values())})
	city, flag := &Values{Offsets: []int32{0}}, &Values{}
	for i := range int(n) {
		city.Data = append(city.Data, rows.Column(2).(*array.String).Value(i)...)
		city.Offsets = append(city.Offsets, int32(len(city.Data)))
		x := int64(0)
		if rows.Column(3).(*array.Boolean).Value(i) {
			x = 1
		}
		flag.Ints = append(flag.Ints, x)
	}
	add("city", "BYTES", city)
	add("flag", "BOOL", flag)
	return c
}
