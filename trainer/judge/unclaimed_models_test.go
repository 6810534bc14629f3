package judge

import (
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// A model whose judge has died is taken over as soon as that process's session ends, without waiting for the model's
// lease to expire.
func TestOrphansAreTakenOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{})
		w.append(0, predicttest.Rows(100, 1))
		must(t, snapshot.WriteVersion(t.Context(), w.b, predicttest.RandomVersionFiles(t, "m", 1)))
		w.trains(tidemill.JobRunning)
		members := map[string]*uint64{} // revision of each member's lease, owned by the goroutine that renews it
		for _, id := range []string{"a", "b"} {
			rev, err := w.sessions.Create(t.Context(), wire.MemberPrefix+id, nil)
			must(t, err)
			members[id] = &rev
		}
		// keep renews a member's lease until the test stops it.
		keep := func(id string) (stop func()) {
			over, done := make(chan struct{}), make(chan struct{})
			go func() {
				defer close(done)
				for {
					select {
					case <-over:
						return
					case <-time.After(time.Second):
					}
					var err error
					if *members[id], err = w.sessions.Update(t.Context(), wire.MemberPrefix+id, nil, *members[id]); err != nil {
						t.Error(err)
						return
					}
				}
			}()
			return func() { close(over); <-done }
		}
		stopA, stopB := keep("a"), keep("b")
		defer stopB()
		value, err := json.Marshal(wire.JudgeStatus{Judge: tidemill.Member{ID: "a"}})
		must(t, err)
		_, err = w.sessions.Lasting(time.Hour).Create(t.Context(), wire.JudgePrefix+"m", value)
		must(t, err)
		_, stop := w.judges("b", nil)
		defer stop()
		judge := func() string {
			s, err := jobrecord.ReadJudgeLeaseState(t.Context(), w.sessions, "m")
			must(t, err)
			if s == nil {
				return ""
			}
			return s.Judge.ID
		}
		retry.Sleep(t.Context(), time.Minute)
		if id := judge(); id != "a" {
			t.Errorf("while a lives %q judges", id)
		}
		stopA()
		must(t, w.sessions.Delete(t.Context(), wire.MemberPrefix+"a", *members["a"]))
		retry.Sleep(t.Context(), 2*scanEvery)
		if id := judge(); id != "b" {
			t.Errorf("after a has ended %q judges", id)
		}
	})
}

// losesDeletes is a lease store that does not receive the first few deletions.
type losesDeletes struct {
	lease.Store
	left *atomic.Int32 // number of deletions that are still to be lost
}

func (s losesDeletes) Lasting(ttl time.Duration) lease.Store {
	return losesDeletes{s.Store.Lasting(ttl), s.left}
}

func (s losesDeletes) Delete(ctx context.Context, key string, revision uint64) error {
	if s.left.Add(-1) >= 0 {
		return tidemill.ErrUnavailable
	}
	return s.Store.Delete(ctx, key, revision)
}

// A judge whose release of a lease is lost tries again. Other judges would wait until the lease expires, because its
// holder is alive.
func TestLostReleaseIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{})
		w.append(0, predicttest.Rows(100, 1))
		must(t, snapshot.WriteVersion(t.Context(), w.b, predicttest.RandomVersionFiles(t, "m", 1)))
		w.trains(tidemill.JobFinished)
		left := new(atomic.Int32)
		left.Store(3)
		w.sessions = losesDeletes{w.sessions, left}
		j, stop := w.judges("a", nil)
		defer stop()
		j.Offered("m")
		retry.Sleep(t.Context(), 10*time.Second)
		s, err := jobrecord.ReadJudgeLeaseState(t.Context(), w.sessions, "m")
		must(t, err)
		if s != nil || left.Load() >= 0 {
			t.Errorf("the lease is %+v, and %d deletions are still to be lost", s, left.Load())
		}
	})
}

// Scans reach every idle model in turn, and each scan checks at most maxIdleScanned of them.
func TestTurns(t *testing.T) {
	var models []string
	for i := range 3*maxIdleScanned + 7 {
		models = append(models, fmt.Sprint(i))
	}
	next, seen := 0, map[string]int{}
	for range 4 {
		n := 0
		for m := range nextModelsToScan(models, &next) {
			seen[m]++
			n++
		}
		if n != maxIdleScanned {
			t.Errorf("a scan looked at %d models", n)
		}
	}
	if len(seen) != len(models) {
		t.Errorf("four scans looked at %d of %d models", len(seen), len(models))
	}
	n := 0
	for range nextModelsToScan(models[:3], &next) {
		n++
	}
	if n != 3 {
		t.Errorf("of 3 models %d had their turn", n)
	}
}

// A judge that cannot reach the object store leaves its models to a judge that can, and keeps them if there is none.
func TestJudgeWithoutTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{})
		w.append(0, predicttest.Rows(100, 1))
		must(t, snapshot.WriteVersion(t.Context(), w.b, predicttest.RandomVersionFiles(t, "m", 1)))
		w.trains(tidemill.JobRunning)
		members, revisions := w.sessions.Lasting(time.Hour), map[string]uint64{}
		says := func(id string, unreached ...string) {
			value, err := json.Marshal(wire.Session{Member: tidemill.Member{ID: id}, Roles: []string{"trainer"}, Unreached: unreached})
			must(t, err)
			if revisions[id] == 0 {
				revisions[id], err = members.Create(t.Context(), wire.MemberPrefix+id, value)
			} else {
				revisions[id], err = members.Update(t.Context(), wire.MemberPrefix+id, value, revisions[id])
			}
			must(t, err)
		}
		judges := func(want, when string) {
			t.Helper()
			retry.Sleep(t.Context(), 4*scanEvery)
			if s, err := jobrecord.ReadJudgeLeaseState(t.Context(), w.sessions, "m"); err != nil || s == nil || s.Judge.ID != want {
				t.Fatalf("%s: %+v judges, want %s: %v", when, s, want, err)
			}
		}
		says("a")
		_, stopA := w.judges("a", nil)
		defer stopA()
		judges("a", "alone")
		says("a", jobs.StoreNode)
		judges("a", "alone and cut off")
		says("b")
		_, stopB := w.judges("b", nil)
		defer stopB()
		judges("b", "when a is cut off")
		says("a")
		says("b", jobs.StoreNode)
		judges("a", "when b is cut off instead")
	})
}

// A rival that arrives while the model's last run gives up the lease is measured, even if that release is lost.
func TestRivalDuringALostRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{})
		w.append(0, predicttest.Rows(100, 1))
		files := predicttest.RandomVersionFiles(t, "m", 1)
		files.Spec.Gate.Prove = tidemill.ProveLine
		must(t, snapshot.WriteVersion(t.Context(), w.b, files))
		w.trainsLine(tidemill.JobFinished)
		left := new(atomic.Int32)
		left.Store(3)
		w.sessions = losesDeletes{w.sessions, left}
		j, stop := w.judges("a", nil)
		defer stop()
		j.Offered("m")
		for left.Load() == 3 {
			retry.Sleep(t.Context(), time.Millisecond)
		}
		value, err := json.Marshal(&tidemill.Assignment{Job: "r", Lineage: "1", State: tidemill.JobRunning, Spec: predicttest.Spec("r"), RivalOf: "m"})
		must(t, err)
		_, err = w.records.Create(t.Context(), wire.JobPrefix+"r", value)
		must(t, err)
		retry.Sleep(t.Context(), time.Minute)
		if all, err := j.Contenders(t.Context(), "m"); err != nil || len(all) != 2 {
			t.Errorf("the contenders are %+v: %v", all, err)
		}
	})
}
