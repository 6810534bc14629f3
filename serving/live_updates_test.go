package serving

import (
	"context"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// followedFiles returns version n of a model that allows live updates.
func followedFiles(t testing.TB, n int64) *snapshot.VersionFiles {
	spec := predicttest.Spec("m")
	spec.Gate.Mode = tidemill.GateOff
	return predicttest.RandomVersion(t, spec, n)
}

// deltaTo returns a delta that leads to version n. It applies to the version given first, and to any later state.
func deltaTo(t testing.TB, from, n int64) *delta.Delta {
	return predicttest.DeltaTo(t, from, followedFiles(t, n))
}

// Live updates answer under the stored version's number and report their cut. Requests that name the version get it as
// stored. Only an operator's decision returns to an older state, and live updates do not override it.
func TestFollow(t *testing.T) {
	type sent struct {
		d    *delta.Delta
		went chan error
	}
	source := make(chan sent)
	var following atomic.Pointer[context.Context] // context of the last call of Deltas
	w := start(t, Config{Deltas: func(ctx context.Context, _ string, f func(*delta.Delta) error) error {
		following.Store(&ctx)
		for {
			select {
			case s := <-source:
				err := f(s.d)
				s.went <- err
				if err != nil {
					return err
				}
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}})
	send := func(from, n int64) error {
		t.Helper()
		s := sent{deltaTo(t, from, n), make(chan error, 1)}
		select {
		case source <- s:
			return <-s.went
		case <-time.After(time.Minute):
			t.Fatal("nobody follows the model")
		}
		return nil
	}
	rows := predicttest.Rows(50, 9)
	defer rows.Release()
	check := func(asked string, version, like int64, cut string) {
		t.Helper()
		m, err := predict.Load(followedFiles(t, like))
		if err != nil {
			t.Fatal(err)
		}
		want, err := m.NewScorer().Predict(nil, rows)
		if err != nil {
			t.Fatal(err)
		}
		c := typed("m", rows)
		c.Version = asked
		a, err := w.server.Call(t.Context(), c)
		if err != nil {
			t.Fatalf("version %q: %v", asked, err)
		}
		if a.Version != version || a.Cut != cut || !slices.EqualFunc(a.Values, want, func(x, y float32) bool { return math.Float32bits(x) == math.Float32bits(y) }) {
			t.Errorf("version %q is answered by %d at %q, not %d at %q like version %d, or with other values", asked, a.Version, a.Cut, version, cut, like)
		}
	}
	publish := func(n int64, kind string) {
		t.Helper()
		chain, err := registry.ChampionChain(w.store, "m")
		if err == nil {
			w.seq["m"]++
			err = registry.AppendChampion(t.Context(), chain, tidemill.Champion{Model: "m", Seq: w.seq["m"], Version: n, Kind: kind, By: "test", Why: "test"})
		}
		if err != nil {
			t.Fatal(err)
		}
		w.server.Hint("m")
	}

	w.write(followedFiles(t, 1))
	publish(1, "gate")
	w.await(1)
	check("", 1, 1, "")
	if err := send(1, 2); err != nil {
		t.Fatal(err)
	}
	check("", 1, 2, "200")
	check("1", 1, 1, "")
	check("champion", 1, 1, "")
	if err := send(3, 4); err == nil {
		t.Error("a delta was taken that goes on from a state that never was here")
	}
	check("", 1, 2, "200")
	if err := send(1, 5); err != nil { // all changes since version 1, as sent after a reconnect
		t.Fatal(err)
	}
	check("", 1, 5, "500")

	// A new version that is older than the live updates answers requests that name it. Later updates carry its number.
	w.write(followedFiles(t, 4))
	publish(4, "gate")
	for !slices.Contains(w.server.model("m").loadedVersionNumbers(), 4) {
		retry.Sleep(t.Context(), time.Millisecond)
	}
	check("", 1, 5, "500")
	check("4", 4, 4, "")
	check("previous", 1, 1, "")
	if err := send(5, 6); err != nil {
		t.Fatal(err)
	}
	check("", 4, 6, "600")

	// Live updates do not replace a version that an operator has chosen.
	for len(w.live) > 0 {
		<-w.live
	}
	publish(1, "promote")
	w.await(1)
	check("", 1, 1, "")
	select {
	case <-(*following.Load()).Done():
	case <-time.After(time.Minute):
		t.Error("somebody still wants to know what is learned")
	}
	check("", 1, 1, "")
	w.write(followedFiles(t, 8))
	publish(8, "gate")
	w.await(8)
	if err := send(8, 9); err != nil {
		t.Fatal(err)
	}
	check("", 8, 9, "900")
}

// A running replica answers like a newly started one. It discards deltas whose source is gone, and accepts the deltas
// of a job that has trained the same rows again.
func TestDeltasExpireWithoutTheirSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var offer atomic.Pointer[delta.Delta] // delta sent to each subscriber; nil means that no job trains the model
		hangUp := make(chan struct{})
		w := start(t, Config{Deltas: func(ctx context.Context, _ string, f func(*delta.Delta) error) error {
			d := offer.Load()
			if d == nil {
				return tidemill.ErrNotFound
			}
			if err := f(d); err != nil {
				return err
			}
			select {
			case <-hangUp:
			case <-ctx.Done():
			}
			return tidemill.ErrUnavailable
		}})
		rows := predicttest.Rows(5, 9)
		defer rows.Release()
		after := func(wait time.Duration, like int64, cut string) {
			t.Helper()
			retry.Sleep(t.Context(), wait)
			synctest.Wait()
			m, err := predict.Load(followedFiles(t, like))
			if err != nil {
				t.Fatal(err)
			}
			want, err := m.NewScorer().Predict(nil, rows)
			if err != nil {
				t.Fatal(err)
			}
			if a, err := w.server.Call(t.Context(), typed("m", rows)); err != nil || a.Version != 1 || a.Cut != cut || !slices.Equal(a.Values, want) {
				t.Fatalf("got %+v, %v; want version 1 at cut %q with %v", a, err, cut, want)
			}
		}
		change := func(d *delta.Delta) {
			offer.Store(d)
			hangUp <- struct{}{}
		}
		offer.Store(deltaTo(t, 1, 3))
		w.write(followedFiles(t, 1))
		w.crown("m", 1)
		after(time.Minute, 3, "300")

		w.crown("m", 1, func(rec *tidemill.Champion) { rec.Frozen = true })
		after(time.Second, 1, "")
		w.crown("m", 1)
		after(time.Second, 3, "300")

		change(nil) // a short gap changes nothing
		after(deltasLast/2, 3, "300")
		offer.Store(deltaTo(t, 1, 3))
		after(time.Minute, 3, "300")

		again := deltaTo(t, 1, 4) // different weights at the same cut
		again.Generation, again.Cut = 2, tidemill.Cut{300}
		change(again)
		after(time.Second, 4, "300")

		behind := deltaTo(t, 1, 2) // the job was rewound and has not caught up yet
		behind.Generation = 3
		change(behind)
		after(deltasLast/2, 4, "300")
		after(deltasLast, 2, "200")

		change(nil)
		after(deltasLast+time.Second, 1, "")
		if got := w.server.model("m").loadedVersionNumbers(); !slices.Equal(got, []int64{1}) {
			t.Errorf("versions %v are loaded", got)
		}
	})
}
