package gate

import (
	"testing"

	"github.com/tidemill/tidemill"
)

// Each case resumes from a decision that was stored without the champion record that should have followed it.
func TestResumeBetweenDecisionAndRecord(t *testing.T) {
	one := Serving{Version: 1, Cut: tidemill.Cut{0}}
	serving := func(t *testing.T) *Line {
		l := newTestLine(t, Config{}, nil)
		offered(t, l, 1)
		rows(t, l, 100, 0.7, 0.4, 0.4)
		return l
	}
	t.Run("a takeover by a version that has served before", func(t *testing.T) {
		l := serving(t)
		rows(t, l, 20, 0.2, 0.9, 0.9)
		state := rows(t, l, 100, 0.7, 0.1, 0.9)[0].State
		l = newTestLine(t, Config{Withdrawn: 1}, state)
		outs, err := l.Step(End{})
		if err != nil || len(outs) != 1 || outs[0].Champion == nil || outs[0].Champion.Kind != KindGate || outs[0].Champion.Version != 1 {
			t.Errorf("version 1 gets no champion record: %+v, %v", outs, err)
		}
	})
	t.Run("a rejection that ends the live updates", func(t *testing.T) {
		state := offered(t, serving(t), 2, 20, 20, 20, 20, 20)[0].State
		outs := rows(t, newTestLine(t, Config{Champion: one, LiveUpdates: true}, state), 5, 0.7, 0.4, 0.4)
		if len(outs) != 1 || outs[0].Champion == nil || !outs[0].Champion.Frozen {
			t.Errorf("the live updates go on: %+v", outs)
		}
		if outs = rows(t, newTestLine(t, Config{Champion: one}, state), 5, 0.7, 0.4, 0.4); len(outs) != 0 {
			t.Errorf("live updates that had ended are ended again: %+v", outs)
		}
	})
	t.Run("an operator's choice", func(t *testing.T) {
		l := serving(t)
		offered(t, l, 2)
		outs, err := l.Step(ByHand{Version: 1, Cut: one.Cut, Kind: KindRollback, By: "ann", Why: "I know it", Mechanics: fine})
		if err != nil {
			t.Fatal(err)
		}
		l = newTestLine(t, Config{Champion: Serving{Version: 2, Cut: one.Cut}}, outs[0].State)
		offered(t, l, 3)
		if l.ByHand() || l.Champion().Version != 3 {
			t.Errorf("version %d serves (by hand: %v) after an order that never took effect", l.Champion().Version, l.ByHand())
		}
	})
}
