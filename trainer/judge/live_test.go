package judge

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

var defaultGate = tidemill.GateSpec{Prove: tidemill.ProveLine}

// expect fails the test unless the last champion record has this kind and version.
func (s *script) expect(kind string, version int64) {
	s.t.Helper()
	if rec := s.serves(); rec == nil || rec.Kind != kind || rec.Version != version {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.t.Fatalf("the last record is not %s of version %d:\n%s", kind, version, &s.text)
	}
}

// update sends the judge a live update that covers the rows from the given offsets to the topic's end, and that sets
// the weights to those of s.scaled(factor). It returns the topic's end offsets.
func (s *script) update(from tidemill.Cut, factor float32) tidemill.Cut {
	d := &delta.Delta{Facts: delta.Facts{Job: "m", Lineage: "1", Generation: 1, From: from, Cut: s.cut.Clone()}}
	f := s.scaled(factor)
	d.Transforms = f.Transforms
	for _, table := range f.Tables {
		d.Tables = append(d.Tables, delta.Table{Dim: table.Dim, IDs: table.IDs, Weights: table.Weights})
	}
	for i, tensor := range f.Tensors {
		d.Blocks = append(d.Blocks, delta.Block{Tensor: i, Values: tensor.Values})
	}
	d, err := delta.Join([]*delta.Delta{d})
	must(s.t, err)
	s.judge.Delta(s.t.Context(), "m", d)
	return d.Cut
}

// wantsDeltas reports whether the trainer would make deltas.
func (s *script) wantsDeltas() bool {
	ctx, stop := context.WithTimeout(s.t.Context(), time.Millisecond)
	defer stop()
	return s.judge.Followed(ctx, "m") == nil
}

// follow subscribes to the deltas as a replica does. stop returns the cuts that it got.
func (s *script) follow() (stop func() []tidemill.Cut) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var (
		wg   sync.WaitGroup
		cuts []tidemill.Cut
	)
	wg.Go(func() {
		err := tidemill.ErrConflict
		for errors.Is(err, tidemill.ErrConflict) { // a replica subscribes again when its deltas were discarded
			err = s.judge.Follow(ctx, "m", func(d *delta.Delta) error { cuts = append(cuts, d.Cut); return nil })
		}
		if !errors.Is(err, context.Canceled) {
			s.t.Error(err)
		}
	})
	synctest.Wait()
	return func() []tidemill.Cut { cancel(); wg.Wait(); return cuts }
}

// The gate scores the model with the live updates that clients get, not the stored version. After a withdrawal it goes
// on scoring the updates, and replicas get the withheld updates as soon as these beat the baseline again.
func TestLiveUpdatesAreScored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, 3, defaultGate)
		s.rows(4000, 1)
		s.version(1, 1)
		at := s.cut.Clone()
		s.rows(200, 1)
		s.expect(gate.KindGate, 1)

		stop := s.follow()
		at = s.update(at, -1) // from here on, only the live update predicts well, not the stored version
		s.rows(200, -1)
		s.expect(gate.KindGate, 1)
		at = s.update(at, 1) // now the stored version predicts well, and the live update does not
		s.rows(20, 1)
		at = s.update(at, -1)
		s.rows(30, 1)
		s.expect(gate.KindRollback, 1)
		stop()

		if !s.wantsDeltas() {
			t.Fatal("no deltas are made while the anchor serves")
		}
		at = s.update(at, -1)
		s.load(0, 300, -1)
		retry.Sleep(t.Context(), time.Second)
		s.expect(gate.KindGate, 1)
		if got := s.follow()(); len(got) != 1 || !slices.Equal(got[0], at) {
			t.Errorf("a replica gets the deltas up to %v, want %v", got, at)
		}
		s.settle()
		if s.wantsDeltas() {
			t.Error("deltas are made although the newest version serves and no replica follows them")
		}
	})
}

// A row is never scored by a state that was trained on it, however far the trainer is ahead of the judge.
func TestTrainedRowsDoNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, 2, defaultGate)
		s.rows(6000, 1)
		s.version(1, 1)
		at := s.cut.Clone()
		s.stop()
		s.judge, s.stop = s.judges("b", nil)
		s.settle()
		// Each update fits the rows that it was trained on, and the next rows have the opposite labels.
		for i, truth := 0, float32(-1); i < 6; i, truth = i+1, -truth {
			from := s.cut.Clone()
			s.cut[0], s.cut[1] = from[0]+100, from[1]+100
			at = s.update(at, truth) // the update arrives before the judge sees its rows
			s.cut = from
			s.rows(100, truth)
		}
		if rec := s.serves(); rec != nil {
			t.Errorf("%+v serves", rec)
		}
	})
}

// After a large load with a change in it, the newest version serves without further rows. After a load of noise it does not.
func TestLoadIntoAnOldJob(t *testing.T) {
	for name, c := range map[string]struct {
		partitions, change int // change is the number of rows of the load after which the labels change
		truth              float32
	}{"at its start": {1, 0, -1}, "in its middle": {16, 20_000, -1}, "near its end": {64, 36_000, -1}, "noise": {4, 0, 0}} {
		t.Run(name, func(t *testing.T) {
			if c.partitions > 4 {
				testrun.SkipUnlessSlow(t, "a variant with many partitions")
			}
			synctest.Test(t, func(t *testing.T) {
				s := newScript(t, c.partitions, defaultGate)
				s.rows(20_000/c.partitions, 1)
				s.version(1, 1)
				s.rows(1000/c.partitions, 1)
				s.expect(gate.KindGate, 1)

				var versions []*snapshot.VersionFiles
				loaded := 0
				for _, step := range []int{4000, 4000, 4000, 4000, 4000, 5000, 6000, 5000, 2000, 1000, 500, 250, 250} {
					truth, factor := float32(1), float32(1)
					if loaded >= c.change {
						truth, factor = c.truth, -1
					}
					for p := range s.cut {
						s.load(p, step/c.partitions, truth)
					}
					versions, loaded = append(versions, s.scaled(factor)), loaded+step
				}
				for i, f := range versions { // write the versions slowly, so that the judge keeps ahead of the trainer
					retry.Sleep(t.Context(), time.Second)
					f.Version.Number, f.Version.Ready = int64(i+2), s.cut.Clone()
					must(t, snapshot.WriteVersion(t.Context(), s.b, f))
					s.judge.Offered("m")
				}
				s.settle()
				if c.truth != 0 {
					s.expect(gate.KindGate, int64(len(versions)+1))
				} else if rec := s.serves(); rec.Kind != gate.KindWithdraw {
					t.Errorf("%+v serves", rec)
				}
			})
		})
	}
}

// After a rival job is cancelled and an operator runs promote --newest, the rival's version does not serve again,
// although it is better. This also holds if the judge restarts before the next row.
func TestCancelledRivalStaysOut(t *testing.T) {
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newScript(t, 1, defaultGate)
			s.rows(200, 1)
			s.version(1, 0.3)
			s.rival(tidemill.JobRunning)
			s.version(1, 1, ofRival)
			s.rows(512, 1)
			for s.serves().Kind != gate.KindTakeover {
				s.rows(256, 1)
			}
			s.rival(tidemill.JobCancelled)
			_, err := s.judge.ByHand(t.Context(), Order{Kind: gate.KindPromote, Model: "m", By: "ann", Why: "back"})
			must(t, err)
			if restart {
				s.restart()
			}
			s.rows(2000, 1)
			s.expect(gate.KindGate, 1)
		})
	}
}

// promote --newest ends a manual choice even if the model's new job has made no usable version.
func TestReleaseWithoutAVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, 1, defaultGate)
		s.rows(200, 1)
		s.version(1, 1, func(f *snapshot.VersionFiles) { f.Version.Job, f.Version.Lineage = "earlier", "0" })
		s.version(2, 1, func(f *snapshot.VersionFiles) { f.Probes = snapshot.Probes{} })
		s.restart()
		for _, version := range []int64{1, 0} {
			_, err := s.judge.ByHand(t.Context(), Order{Kind: gate.KindPromote, Model: "m", Version: version, By: "ann", Why: "why"})
			must(t, err)
		}
		s.restart()
		s.version(3, -1)
		s.rows(1000, -1)
		s.expect(gate.KindGate, 3)
	})
}

// A judge hands a model to the process that leads its job, because the live updates are there.
func TestLeaderJudges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, 1, defaultGate)
		s.rows(200, 1)
		s.version(1, 1)
		_, stop := s.judges("b", nil)
		defer stop()
		value, err := json.Marshal(wire.Leader{Member: tidemill.Member{ID: "b"}, Offers: map[string]tidemill.Cut{"m": nil}})
		must(t, err)
		_, err = s.sessions.Lasting(time.Hour).Create(t.Context(), wire.MemberPrefix+"a", nil)
		must(t, err)
		var judges []string
		for _, key := range []string{wire.MemberPrefix + "b", wire.LeaderKey} {
			_, err = s.sessions.Lasting(time.Hour).Create(t.Context(), key, value)
			must(t, err)
			s.settle()
			judging, err := jobrecord.ReadJudgeLeaseState(t.Context(), s.sessions, "m")
			must(t, err)
			judges = append(judges, judging.Judge.ID)
		}
		if !slices.Equal(judges, []string{"a", "b"}) {
			t.Errorf("the judges were %v", judges)
		}
	})
}
