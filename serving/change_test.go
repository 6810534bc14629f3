package serving

import (
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/blob/memblob"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// A new version of a model may need different columns. A request that lacks one gets an error with its name, and other
// requests keep working.
func TestColumnsChangeWithTheVersion(t *testing.T) {
	w := start(t, Config{Models: []string{"m"}})
	small := predicttest.Spec("m")
	small.Features = slices.DeleteFunc(small.Features, func(f tidemill.FeatureSpec) bool { return f.Name == "count" || f.Name == "flag" })
	w.write(predicttest.RandomVersion(t, small, 1))
	w.crown("m", 1)
	w.await(1)
	rows := predicttest.Rows(1, 1)
	defer rows.Release()
	ask := func(version string, columns ...string) error {
		c := typed("m", rows)
		c.Version = version
		c.Inputs = slices.DeleteFunc(c.Inputs, func(in Input) bool { return !slices.Contains(columns, in.Name) })
		_, err := w.server.Call(t.Context(), c)
		return rpc.ToStatus(err)
	}
	few, all := []string{"price", "city"}, []string{"price", "city", "count", "flag"}
	for _, columns := range [][]string{few, all} {
		if err := ask("", columns...); err != nil {
			t.Errorf("%v of the first version: %v", columns, err)
		}
	}
	w.publish("m", 2)
	if err := ask("", few...); status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "inputs are missing: count, flag") {
		t.Errorf("columns of the version before: %v", err)
	}
	if err := ask("", all...); err != nil {
		t.Errorf("all columns: %v", err)
	}
	if err := ask("previous", few...); err != nil {
		t.Errorf("the version before: %v", err)
	}
}

// While a label's version is still loading, the label is unavailable or is answered by its previous version.
func TestLabelOfALoadingVersion(t *testing.T) {
	w := start(t, Config{Models: []string{"m"}})
	w.publish("m", 1)
	label := func(version int64) {
		t.Helper()
		if _, err := registry.SetVersionLabel(t.Context(), w.store, registry.Labels{Model: "m", Name: "canary", Version: version, By: "me", At: time.Unix(version, 0)}); err != nil {
			t.Fatal(err)
		}
		w.server.Hint("m")
	}
	settles := func(want string) {
		t.Helper()
		for end := time.Now().Add(20 * time.Second); ; retry.Sleep(t.Context(), time.Millisecond) {
			got, err := w.answeringVersion("canary")
			if err != nil {
				got = status.Code(err).String()
			}
			if got == want {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("the label has %s, want %s", got, want)
			}
		}
	}
	w.write(predicttest.RandomVersionFiles(t, "m", 2))
	label(9) // version 9 does not exist in the store
	settles(codes.Unavailable.String())
	w.answers("", "1")
	label(2)
	settles("2")
	label(9)
	w.publish("m", 3)
	settles("2")
	w.answers("", "3")
}

// A replica that cannot reach the store keeps serving and marks its answers as stale. It catches up when the store is
// back.
func TestStoreIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &counted{in: memblob.OpenBucket(nil)}
		defer store.in.Close()
		b := blob.NewBucket(store)
		defer b.Close()
		began, made := time.Now(), time.Unix(1700000001, 0) // the test's start time, and the creation time of version 1
		cfg := Config{Models: []string{"m"}, Store: store.in, MaxStaleness: 30 * time.Minute}
		cfg.Now = func() time.Time { return made.Add(time.Since(began)) }
		writer := start(t, cfg)
		writer.publish("m", 1)
		cfg.Store, cfg.Poll = b, time.Second
		w := start(t, cfg)
		w.await(1)
		rows := predicttest.Rows(1, 1)
		defer rows.Release()
		ask := func(stale bool) {
			t.Helper()
			a, err := w.server.Call(t.Context(), typed("m", rows))
			if err != nil || a.Version != 1 || a.Stale != stale || !w.server.Ready() {
				t.Errorf("%+v, %v, ready %v; stale should be %v", a, err, w.server.Ready(), stale)
			}
		}
		ask(false)
		store.away.Store(true)
		writer.publish("m", 2)
		retry.Sleep(t.Context(), time.Hour)
		ask(true)
		store.away.Store(false)
		retry.Sleep(t.Context(), time.Minute)
		w.await(2)
	})
}

// Versions are swapped in and out during a thousand concurrent requests and during shutdown. Each request gets the
// predictions of the version that its answer names.
func TestSwapsAmongAThousandRequests(t *testing.T) {
	w := start(t, Config{Models: []string{"m"}, MaxConcurrent: 2000})
	rows := predicttest.Rows(5, 1)
	defer rows.Release()
	const versions = 6
	want := map[int64][]float32{}
	for n := int64(1); n <= versions; n++ {
		f := predicttest.RandomVersionFiles(t, "m", n)
		m, err := predict.Load(f)
		if err != nil {
			t.Fatal(err)
		}
		if want[n], err = m.NewScorer().Predict(nil, rows); err != nil {
			t.Fatal(err)
		}
		w.write(f)
	}
	w.crown("m", versions)
	w.await(versions)
	var all sync.WaitGroup
	here := make(chan struct{}, 1000)
	for range cap(here) {
		all.Go(func() {
			for range 20 {
				a, err := w.server.Call(t.Context(), typed("m", rows))
				if err != nil || !slices.Equal(a.Values, want[a.Version]) {
					t.Errorf("%+v, %v", a, err)
					return
				}
				select {
				case here <- struct{}{}:
				default:
				}
			}
		})
	}
	<-here
	for round := range 3 {
		for n := int64(1); n <= versions; n++ { // only two former champions are kept, so each version must be loaded again
			w.crown("m", n)
			w.await(n)
		}
		if round == 1 {
			w.server.Leave()
		}
	}
	all.Wait()
	w.answers("", strconv.Itoa(versions))
}

// A version that exceeds the free memory is not loaded. The current version keeps serving, and a starting replica
// serves the previous champion.
func TestVersionsLargerThanMemory(t *testing.T) {
	var free atomic.Int64
	free.Store(1 << 30)
	cfg := Config{Models: []string{"m"}, free: func() (int64, bool) { return free.Load(), true }}
	w := start(t, cfg)
	w.publish("m", 1)
	large := predicttest.RandomVersionFiles(t, "m", 2)
	for i := range 10_000 {
		large.Tables[0].IDs = append(large.Tables[0].IDs, tidemill.Mix(uint64(i)))
		large.Tables[0].Weights = append(large.Tables[0].Weights, 1)
	}
	large.Tables[0].IDs, large.Tables[0].Weights = unique(large.Tables[0].IDs, large.Tables[0].Weights)
	large.Probes = snapshot.Probes{}
	w.write(large)
	free.Store(50_000)
	w.crown("m", 2)
	trouble := w.server.model("m").loadError.Load
	for end := time.Now().Add(20 * time.Second); trouble() == nil || !strings.Contains(*trouble(), "of memory are free"); retry.Sleep(t.Context(), time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("nothing is said of a version that does not fit")
		}
	}
	w.answers("", "1")
	cfg.Store = w.store
	late := start(t, cfg)
	late.await(1)
	late.answers("", "1")
	free.Store(1 << 30)
	for _, replica := range []*world{w, late} {
		replica.server.Hint("m")
		replica.await(2)
	}
}

// A starting replica does not report a version or label as missing while it is about to load it.
func TestVersionsOfAStartingReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := start(t, Config{Models: []string{"m"}})
		for n := range int64(3) {
			first.publish("m", n+1)
		}
		if _, err := registry.SetVersionLabel(t.Context(), first.store, registry.Labels{Model: "m", Name: "canary", Version: 1, By: "me", At: time.Now()}); err != nil {
			t.Fatal(err)
		}
		goOn := make(chan struct{}) // blocks the replica after it has loaded the champion
		cfg := Config{Models: []string{"m"}, Store: first.store}
		cfg.OnLive = func(string, int64, tidemill.Cut, time.Time) { <-goOn }
		w := start(t, cfg)
		synctest.Wait()
		for _, name := range []string{"canary", "previous", "2", "9", "nothing"} {
			if _, err := w.answeringVersion(name); status.Code(err) != codes.Unavailable {
				t.Errorf("version %s while the replica starts: %v", name, err)
			}
		}
		time.AfterFunc(startWait/2, func() { close(goOn) })
		w.answers("canary", "1")
		w.answers("previous", "2")
		for name, want := range map[string]codes.Code{"9": codes.NotFound, "nothing": codes.InvalidArgument} {
			if _, err := w.answeringVersion(name); status.Code(err) != want {
				t.Errorf("version %s after the start: %v", name, err)
			}
		}
	})
}
