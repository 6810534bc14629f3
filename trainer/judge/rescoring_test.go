package judge

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// candidateAfterRows returns a run whose champion, version 2, has been scored on n rows before the equal version 3 was offered.
// Version 3 needs more rows for a decision. The caller closes the run.
func candidateAfterRows(t *testing.T, n int) *modelJudge {
	t.Helper()
	w, ctx := newWorld(t, 1, mem.Config{}), t.Context()
	version := func(number int64) {
		f := opinion(t, 1)
		f.Version.Number, f.Version.Cut = number, tidemill.Cut{0}
		f.Spec.Gate.MinExamples, f.Spec.Gate.MaxExamples = int64(2*n), int64(4*n)
		must(t, snapshot.WriteVersion(ctx, w.b, f))
	}
	w.append(0, labelled(t, predicttest.Rows(n, 1), opinion(t, 1)))
	version(2)
	w.crown(tidemill.Champion{Version: 2, Kind: gate.KindGate, By: "gate"})
	r := w.still()
	must(t, r.recover(ctx))
	r.rows.Floor = tidemill.Cut{0}
	must(t, r.rows.Follow(ctx, r.policy.Demand(false)))
	batches, _ := r.rows.BatchAndErrorChannels()
	for next := int64(0); next < int64(n); {
		b := <-batches
		next = b.Range.Next
		must(t, r.policy.Rows(ctx, b))
		_, err := r.policy.Advance(ctx)
		must(t, err)
	}
	version(1)
	version(3)
	must(t, r.offerVersionToGate(ctx, 3))
	return r
}

// A candidate is scored on the same rows as the champion was, even if the judge would by now take only a sample of them.
func TestCandidateGetsTheChampionsRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 40_000 // the judge scores so many rows at once without sampling, but not twice as many
		r := candidateAfterRows(t, n)
		defer r.close()
		_, err := r.policy.Advance(t.Context())
		must(t, err)
		if s := r.policy.Rule().Standings(); len(s) != 1 || s[0].Rows != n {
			t.Errorf("the candidates are %+v, want one with %d rows", s, n)
		}
	})
}

// After a rollback, a candidate's test needs rows that were released. That is no damage.
func TestReleasedRowsAreNoDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 10_000
		r, ctx := candidateAfterRows(t, n), t.Context()
		defer r.close()
		r.rows.Floor = tidemill.Cut{n - 1}
		_, err := r.policy.Advance(ctx)
		must(t, err)
		cut, checks, err := r.prepareUntestedVersion(ctx, 1, "me")
		must(t, err)
		_, err = r.policy.Step(ctx, gate.ByHand{Version: 1, Cut: cut, Kind: gate.KindRollback, By: "me", Why: "why", Mechanics: checks})
		must(t, err)
		if _, err := r.policy.Advance(ctx); !errors.Is(err, rows.ErrReleased) || errors.Is(err, tidemill.ErrCorrupt) {
			t.Errorf("the error is %v", err)
		}
	})
}
