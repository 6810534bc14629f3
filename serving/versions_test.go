package serving

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/mapped"
	"github.com/tidemill/tidemill/internal/system/mapped/mappedtest"
)

// answeringVersion sends a request for version and returns the version that answered.
func (w *world) answeringVersion(version string) (string, error) {
	rows := predicttest.Rows(1, 1)
	defer rows.Release()
	c := typed("m", rows)
	c.Version = version
	a, err := w.server.Call(context.Background(), c)
	if err != nil {
		return "", rpc.ToStatus(err)
	}
	return fmt.Sprint(a.Version), nil
}

// value reads a counter or gauge.
func value(t testing.TB, m prometheus.Metric) float64 {
	t.Helper()
	var out dto.Metric
	if err := m.Write(&out); err != nil {
		t.Fatal(err)
	}
	return out.GetCounter().GetValue() + out.GetGauge().GetValue()
}

func (w *world) answers(version, want string) {
	w.t.Helper()
	if got, err := w.answeringVersion(version); got != want || err != nil {
		w.t.Fatalf("version %q is answered by %q, %v; want %q", version, got, err, want)
	}
}

func TestPreviousVersionsStay(t *testing.T) {
	registry := prometheus.NewRegistry()
	retired := make(chan int64, 10)
	cfg := Config{Models: []string{"m"}, Metrics: registry}
	cfg.OnRetired = func(_ string, version int64) { retired <- version }
	w := start(t, cfg)
	for v := int64(1); v <= 4; v++ {
		w.publish("m", v)
	}
	w.answers("", "4")
	w.answers("champion", "4")
	w.answers("previous", "3")
	w.answers("3", "3")
	w.answers("2", "2")
	if _, err := w.answeringVersion("1"); status.Code(err) != codes.NotFound {
		t.Fatalf("version 1 was not let go: %v", err)
	}
	if v := <-retired; v != 1 {
		t.Fatalf("version %d retired, want 1", v)
	}
	m := w.server.metrics
	if got := value(t, m.version.WithLabelValues("m", "champion")); got != 4 {
		t.Errorf("champion gauge %v", got)
	}
	if got := value(t, m.loads.WithLabelValues("m", "loaded")); got != 4 {
		t.Errorf("%v loads", got)
	}
	if got := value(t, m.requests.WithLabelValues("m", "test", "NotFound")); got != 1 {
		t.Errorf("%v requests not found", got)
	}
	families, err := registry.Gather()
	if err != nil || len(families) < 6 {
		t.Errorf("%d metric families, %v", len(families), err)
	}

	// A rollback is the only way back to an older version. If that version is still loaded, it is only a pointer swap.
	w.crown("m", 2)
	w.await(2)
	w.answers("", "2")
	w.answers("4", "4")
	w.answers("3", "3")
	if got := value(t, m.loads.WithLabelValues("m", "loaded")); got != 4 {
		t.Errorf("%v loads after a rollback to a version in memory", got)
	}
	// A rollback to an unloaded version loads it again.
	w.crown("m", 1)
	w.await(1)
	w.answers("", "1")
	if w.server.Live("m") != 1 || w.server.Live("other") != 0 {
		t.Error("Live")
	}
}

func TestPinnedVersionOutlivesItsRetirement(t *testing.T) {
	retired := make(chan int64, 10)
	cfg := Config{Models: []string{"m"}}
	cfg.OnRetired = func(_ string, version int64) { retired <- version }
	w := start(t, cfg)
	w.publish("m", 1)
	v, err := w.server.model("m").acquireVersion("")
	if err != nil {
		t.Fatal(err)
	}
	for n := int64(2); n <= 5; n++ {
		w.publish("m", n)
	}
	if got := <-retired; got != 2 {
		t.Fatalf("version %d retired first, want 2: a reader holds 1", got)
	}
	if v.number != 1 || !v.pin() {
		t.Fatal("the pinned version is gone")
	}
	v.release()
	v.release()
	if got := <-retired; got != 1 {
		t.Fatalf("version %d retired, want 1", got)
	}
	if v.pin() {
		t.Fatal("a retired version was pinned again")
	}
}

// A version that cannot be served leaves the current one in place, and the next good version takes over.
func TestBadVersionsAreNotServed(t *testing.T) {
	w := start(t, Config{Models: []string{"m"}, Poll: 10 * time.Millisecond})
	w.publish("m", 1)
	ctx := context.Background()
	failed := func() float64 { return value(t, w.server.metrics.loads.WithLabelValues("m", "failed")) }
	awaitFailure := func(before float64) {
		t.Helper()
		deadline := time.Now().Add(time.Minute)
		for failed() == before {
			if time.Now().After(deadline) {
				t.Fatal("the bad version was not tried")
			}
			w.server.Hint("m")
		}
		w.answers("", "1")
		if !w.server.Ready() {
			t.Fatal("a bad version made the server unready")
		}
	}
	// Version 2 was never written.
	before := failed()
	w.crown("m", 2)
	awaitFailure(before)
	// Version 3 predicts its probe rows differently, and version 4 is not finite.
	parity := predicttest.RandomVersionFiles(t, "m", 3)
	parity.Probes.Expected[0] += 0.01
	w.write(parity)
	before = failed()
	w.crown("m", 3)
	awaitFailure(before)
	nan := predicttest.RandomVersionFiles(t, "m", 4)
	nan.Tables[0].Weights[0] /= 0
	w.write(nan)
	before = failed()
	w.crown("m", 4)
	awaitFailure(before)
	// Version 5 loses a blob between publication and loading.
	w.write(predicttest.RandomVersionFiles(t, "m", 5))
	it := w.store.List(nil)
	for {
		o, err := it.Next(ctx)
		if err != nil {
			break
		}
		if strings.Contains(o.Key, "version/000000005/") && strings.HasSuffix(o.Key, "tensors.arrow") {
			if err := w.store.Delete(ctx, o.Key); err != nil {
				t.Fatal(err)
			}
		}
	}
	before = failed()
	w.crown("m", 5)
	awaitFailure(before)
	w.publish("m", 6)
	w.answers("", "6")
}

func TestFencesAndOtherModels(t *testing.T) {
	w := start(t, Config{}) // serves every model in the store
	deadline := time.Now().Add(time.Minute)
	for _, err := w.answeringVersion(""); status.Code(err) != codes.NotFound; _, err = w.answeringVersion("") {
		// Until the store has been listed, the model may still exist.
		if status.Code(err) != codes.Unavailable || time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
	w.crown("m", 0) // a fence record: the model exists but has no version to serve
	for _, err := w.answeringVersion(""); status.Code(err) != codes.Unavailable; _, err = w.answeringVersion("") {
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
		w.server.Hint("m")
	}
	w.publish("m", 1)
	w.crown("m", 0)
	w.publish("n", 5)
	w.answers("", "1")
	if w.server.Live("n") != 5 {
		t.Fatal("the second model is not live")
	}
	w.publish("m", 2)
	w.answers("", "2")
	if !w.server.Ready() {
		t.Fatal("not ready")
	}
}

// A replica that starts late serves the last champion at once, without serving the earlier ones first.
func TestLateReplica(t *testing.T) {
	first := start(t, Config{Models: []string{"m"}})
	for v := int64(1); v <= 5; v++ {
		first.publish("m", v)
	}
	second := start(t, Config{Store: first.store, Models: []string{"m"}})
	if v := <-second.live; v != 5 {
		t.Fatalf("version %d came first", v)
	}
	second.answers("", "5")
	if len(second.live) > 0 {
		t.Fatal("older versions were served too")
	}
}

func TestConfigIsChecked(t *testing.T) {
	if _, err := New(Config{}); err == nil {
		t.Error("no store")
	}
	w := start(t, Config{})
	if _, err := New(Config{Store: w.store, Models: []string{"../x"}}); err == nil {
		t.Error("a model's name with a slash")
	}
	registry := prometheus.NewRegistry()
	if _, err := New(Config{Store: w.store, Metrics: registry}); err != nil {
		t.Error(err)
	}
	if _, err := New(Config{Store: w.store, Metrics: registry}); err == nil {
		t.Error("metrics registered twice")
	}
	s, err := New(Config{Store: w.store})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := s.Run(ctx); err != nil {
		t.Error(err)
	}
	if err := s.Run(ctx); err == nil {
		t.Error("Run twice")
	}
}

// A damaged champion record is skipped. A replica that has already applied it keeps serving, a starting replica uses
// the previous record, and both apply the next record.
func TestDamagedChampionRecord(t *testing.T) {
	w := start(t, Config{Models: []string{"m"}})
	w.publish("m", 1)
	w.publish("m", 2)
	champions, err := registry.ChampionChain(w.store, "m")
	if err == nil {
		err = w.store.WriteAll(t.Context(), champions.Name(2), []byte("damaged"), nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	late := start(t, Config{Models: []string{"m"}, Store: w.store})
	late.await(1)
	late.answers("", "1")
	w.server.Hint("m")
	w.answers("", "2")
	w.write(predicttest.RandomVersionFiles(t, "m", 3))
	w.crown("m", 3)
	late.server.Hint("m")
	w.await(3)
	late.await(3)
}

// A replica that starts while the champion's files are damaged serves the previous champion, until the current one can
// be loaded.
func TestFormerChampionStandsIn(t *testing.T) {
	w := start(t, Config{Models: []string{"m"}})
	w.publish("m", 1)
	w.publish("m", 2)
	blobs, err := snapshot.VersionBlobs(t.Context(), w.store, "m", 2)
	if err != nil {
		t.Fatal(err)
	}
	good, err := w.store.ReadAll(t.Context(), blobs[0].Name)
	if err == nil {
		err = w.store.WriteAll(t.Context(), blobs[0].Name, good[1:], nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	late := start(t, Config{Models: []string{"m"}, Store: w.store})
	late.await(1)
	late.answers("", "1")
	if err := w.store.WriteAll(t.Context(), blobs[0].Name, good, nil); err != nil {
		t.Fatal(err)
	}
	late.server.Hint("m")
	late.await(2)
	late.answers("", "2")
}

// A newly started replica loads the same former champions as a long-running one.
func TestFormerVersionsAfterRestart(t *testing.T) {
	w := start(t, Config{Models: []string{"m"}})
	for n := int64(1); n <= 4; n++ {
		w.publish("m", n)
	}
	w.crown("m", 2) // roll back to an earlier version
	w.await(2)
	want := w.server.model("m").loadedVersionNumbers()
	live := make(chan int64, 10)
	s, err := New(Config{Store: w.store, Models: []string{"m"}, Poll: time.Millisecond, Events: Events{OnLive: func(_ string, v int64, _ tidemill.Cut, _ time.Time) { live <- v }}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- s.Run(ctx) }()
	<-live
	for end := time.Now().Add(time.Minute); !slices.Equal(s.model("m").loadedVersionNumbers(), want) && time.Now().Before(end); {
		<-time.After(time.Millisecond)
	}
	if got := s.model("m").loadedVersionNumbers(); !slices.Equal(got, want) || len(want) != 3 {
		t.Errorf("versions %v after a start, %v before", got, want)
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// If a newer champion appears while a version waits for a load slot, the newer one is loaded instead.
func TestNewerVersionIsLoadedFirst(t *testing.T) {
	w := start(t, Config{Models: []string{"m"}})
	w.publish("m", 1)
	for range cap(w.server.loading) { // occupy all load slots
		w.server.loading <- struct{}{}
	}
	for n := int64(2); n <= 4; n++ {
		w.write(predicttest.RandomVersionFiles(t, "m", n))
		w.crown("m", n)
	}
	w.answers("", "1")
	for range cap(w.server.loading) {
		<-w.server.loading
	}
	if v := <-w.live; v != 4 {
		t.Errorf("version %d is loaded though there are newer ones", v)
	}
}

// Versions that are swapped repeatedly keep giving the same predictions, even while the next one is loaded into reused
// buffers.
func TestAnswersWhileMemoryIsUsedAgain(t *testing.T) {
	w := start(t, Config{Models: []string{"m"}})
	rows := predicttest.Rows(20, 1)
	defer rows.Release()
	want := map[int64][]float32{}
	for n := int64(1); n <= 6; n++ {
		f := predicttest.RandomVersionFiles(t, "m", n)
		for i := range 20_000 { // enough rows that their buffers are kept for reuse
			f.Tables[0].IDs = append(f.Tables[0].IDs, tidemill.Mix(uint64(i))|1<<63)
			f.Tables[0].Weights = append(f.Tables[0].Weights, float32(n))
		}
		f.Tables[0].IDs, f.Tables[0].Weights = unique(f.Tables[0].IDs, f.Tables[0].Weights)
		m, err := predict.Load(f)
		if err != nil {
			t.Fatal(err)
		}
		if want[n], err = m.NewScorer().Predict(nil, rows); err != nil {
			t.Fatal(err)
		}
		w.write(f)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var g sync.WaitGroup
	for range 4 {
		g.Go(func() {
			for ctx.Err() == nil {
				a, err := w.server.Call(t.Context(), typed("m", rows))
				if errors.Is(err, tidemill.ErrNotReady) {
					continue
				}
				if err != nil || !slices.Equal(a.Values, want[a.Version]) {
					t.Errorf("version %d answers %v, %v", a.Version, a.Values, err)
					return
				}
			}
		})
	}
	for range 5 {
		for n := int64(1); n <= 6; n++ {
			w.crown("m", n)
			w.await(n)
		}
	}
	cancel()
	g.Wait()
}

// unique removes the rows whose id has occurred earlier.
func unique(ids []uint64, weights []float32) ([]uint64, []float32) {
	seen, n := map[uint64]bool{}, 0
	for i, id := range ids {
		if !seen[id] {
			seen[id] = true
			ids[n], weights[n] = id, weights[i]
			n++
		}
	}
	return ids[:n], weights[:n]
}

// A large version lies in mapped files, and predicts as it does in the heap. If their disk fails, a request fails with an
// error that a client retries, and the version is loaded again.
func TestFailingDisk(t *testing.T) {
	dir := mappedtest.Use(t, mapped.Config{MinBytes: 1 << 20})
	w := start(t, Config{Models: []string{"m"}})
	rows := predicttest.Rows(50, 1)
	defer rows.Release()
	f := predicttest.RandomVersionFiles(t, "m", 1)
	for i := range 400_000 {
		f.Tables[0].IDs = append(f.Tables[0].IDs, tidemill.Mix(uint64(i)))
		f.Tables[0].Weights = append(f.Tables[0].Weights, 1)
	}
	f.Tables[0].IDs, f.Tables[0].Weights = unique(f.Tables[0].IDs, f.Tables[0].Weights)
	f.Probes = snapshot.Probes{}
	m, err := predict.Load(f)
	if err != nil {
		t.Fatal(err)
	}
	want, err := m.NewScorer().Predict(nil, rows)
	if err != nil {
		t.Fatal(err)
	}
	w.write(f)
	w.crown("m", 1)
	w.await(1)
	if a, err := w.server.Call(t.Context(), typed("m", rows)); err != nil || !slices.Equal(a.Values, want) {
		t.Fatalf("the version answers %v, %v; want %v", a, err, want)
	}
	mappedtest.FailDisk(t, dir)
	if _, err := w.server.Call(t.Context(), typed("m", rows)); !errors.Is(err, mapped.ErrDisk) {
		t.Fatalf("on a failed disk: %v", err)
	}
	w.await(1)
	if a, err := w.server.Call(t.Context(), typed("m", rows)); err != nil || !slices.Equal(a.Values, want) {
		t.Errorf("the version then answers %v, %v; want %v", a, err, want)
	}
}
