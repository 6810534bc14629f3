package auto

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// The trees sleep while effects are additive, also after a trial, and wake when an interaction begins. A job that is restored
// again and again, also during the trial, ends with the same bits as an uninterrupted job.
func TestTreesSleepAndWake(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it trains 400,000 rows")
	const before, after, batch = 180_000, 20_000, 100
	r := change{"a box is added", tidemill.Binary, func(r *rand.Rand, x []float32, ids []uint64, after bool) float32 {
		score := float64(4*x[3]-2) + effect(ids[0], 1)
		if after && inBox(x) {
			score = 6
		}
		return coin(r, sigmoid(score))
	}}.stream(1, before, after)
	s := &tidemill.Spec{Label: tidemill.LabelSpec{Type: tidemill.Binary, Delay: tidemill.Delay{Forever: true}}}
	g, restored := newRigOf(t, s, r, 1, 1), newRigOf(t, s, r, 1, 1)
	reload := func(from *rig) (*learnedState, []byte) {
		whole, _ := from.learned.AppendBinary(nil)
		recent, _ := from.learned.(*learnedState).AppendRecent(nil)
		l, err := decodeLearnedState(from.m.plan, whole)
		if err == nil {
			err = l.LoadRecent(recent)
		}
		if err != nil {
			t.Fatal(err)
		}
		return l, append(whole, recent...)
	}
	l, tried := g.learned.(*learnedState), false
	for b := 0; b < r.len(); b += batch {
		if b > 0 && b%3000 == 0 {
			restored.learned, _ = reload(restored)
		}
		if b == before && !(l.sleep.trees && l.sleep.steady && l.sleep.thinned[1] && l.heads[0].served[boosted] == 0) {
			t.Errorf("with additive effects: %+v", l.sleep)
		}
		tried = tried || l.sleep.trial
		for _, job := range []*rig{g, restored} {
			job.round(t, r, [][]int{span(b, b+batch)})
		}
	}
	if l.sleep.trees || !tried {
		t.Errorf("after the change: %+v; tried: %v", l.sleep, tried)
	}
	_, want := reload(g)
	if _, got := reload(restored); !bytes.Equal(got, want) {
		t.Error("the restored job has another state")
	}
}
