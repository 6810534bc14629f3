package auto

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// additiveThenInteracting returns rows whose effects are additive at first. An interaction begins after the given number of rows. The
// last field has a new value in every row.
func additiveThenInteracting(classes, before, after int) *rows {
	return change{draw: func(r *rand.Rand, x []float32, ids []uint64, after bool) float32 {
		ids[3] = r.Uint64()
		score := float64(2*x[3]-1) + effect(ids[0], 1)
		if after && inBox(x) {
			score = 6
		}
		y := coin(r, sigmoid(score))
		if classes > 1 && r.IntN(4) == 0 {
			return 2
		}
		return y
	}}.stream(1, before, after)
}

// reload returns the state that a snapshot of the job restores, and the bytes of that snapshot.
func (g *rig) reload(t *testing.T) (*learnedState, []byte) {
	t.Helper()
	whole, _ := g.learned.AppendBinary(nil)
	recent, _ := g.learned.(*learnedState).AppendRecent(nil)
	l, err := decodeLearnedState(g.m.plan, whole)
	if err == nil {
		err = l.LoadRecent(recent)
	}
	if err != nil {
		t.Fatal(err)
	}
	return l, append(whole, recent...)
}

// Trees and network sleep while effects are additive, also after a trial, and wake when an interaction begins. A job that is restored
// again and again, also during the trial, ends with the same bits as an uninterrupted job.
func TestPartsSleepAndWake(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it trains a million rows")
	const before, after, round = 190_000, 40_000, 100
	for name, c := range map[string]struct {
		label          tidemill.LabelSpec
		classes, lanes int
	}{
		"binary, delayed":       {tidemill.LabelSpec{Type: tidemill.Binary, Delay: tidemill.Delay{Forever: true}}, 1, 1},
		"multiclass, two lanes": {tidemill.LabelSpec{Type: tidemill.Multiclass}, 3, 2},
	} {
		t.Run(name, func(t *testing.T) {
			r, s := additiveThenInteracting(c.classes, before, after), &tidemill.Spec{Label: c.label}
			g, restored := newRigOf(t, s, r, c.classes, c.lanes), newRigOf(t, s, r, c.classes, c.lanes)
			l, tried := g.learned.(*learnedState), false
			for b := 0; b < r.len(); b += round {
				if b > 0 && b%3000 == 0 {
					restored.learned, _ = restored.reload(t)
				}
				if b == before {
					served := l.heads[0].served
					if !l.sleep.trees || !l.sleep.network || served[boosted] != 0 || served[network] != 0 || !tried || l.sleep.steady != c.label.Delay.Forever {
						t.Errorf("with additive effects: %+v, weights %v; tried: %v", l.sleep, served, tried)
					}
					if n := len(g.tables[values]); n > before/2 {
						t.Errorf("%d of %d values that occur once have a row", n, before)
					}
				}
				tried = tried || l.sleep.trial
				batches := slices.Collect(slices.Chunk(span(b, b+round), round/c.lanes))
				g.round(t, r, batches)
				restored.round(t, r, batches)
			}
			if l.sleep.trees || l.sleep.network || l.heads[0].served[boosted] == 0 {
				t.Errorf("after the change: %+v, weights %v", l.sleep, l.heads[0].served)
			}
			_, want := g.reload(t)
			if _, got := restored.reload(t); !bytes.Equal(got, want) || !maps.EqualFunc(g.tables[values], restored.tables[values], slices.Equal) {
				t.Error("the restored job has another state")
			}
		})
	}
}
