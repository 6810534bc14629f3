package gate

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

func TestHistoryHoldsVersionsBack(t *testing.T) {
	l := newTestLine(t, Config{}, nil)
	step := func(e Event) []Outcome {
		t.Helper()
		outs, err := l.Step(e)
		if err != nil {
			t.Fatal(err)
		}
		return outs
	}
	serves := func(when string, version int64, held bool) {
		t.Helper()
		if got := l.Champion().Version; got != version || l.Frozen() != held || strings.Contains(l.Watch(), "history") != held {
			t.Fatalf("%s: version %d serves, frozen: %v, %q", when, got, l.Frozen(), l.Watch())
		}
	}
	offered(t, l, 1)
	rows(t, l, 200, 0.7, 0.4, 0.4)
	step(Offer{Version: 2, Cut: tidemill.Cut{200}, Mechanics: fine, Present: Present{Time: 1e12}})
	outs := step(History{Rows: 5000, End: tidemill.Cut{5200}})
	if len(outs) != 1 || outs[0].Champion.Kind != KindRollback {
		t.Fatalf("no record ends the live updates: %+v", outs)
	}
	var stored LineState
	if text, err := json.Marshal(outs[0].State); err != nil || json.Unmarshal(text, &stored) != nil {
		t.Fatal(err)
	}
	if l = newTestLine(t, Config{Champion: l.Champion(), Anchor: l.Anchor()}, &stored); l.Present().Time != 1e12 {
		t.Errorf("the present after a restart: %+v", l.Present())
	}
	step(Offer{Version: 3, Cut: tidemill.Cut{300}, Mechanics: fine})
	rows(t, l, 3000, 0.7, 0.4, 0.4)
	serves("a version that has seen little of the history does well", 2, true)
	step(Offer{Version: 4, Cut: tidemill.Cut{5200}, Mechanics: fine})
	rows(t, l, 3000, 0.7, 0.6, 0.4)
	serves("a version with all history does worse", 2, true)
	rows(t, l, 3000, 0.7, 0.4, 0.4)
	serves("it has caught up", 4, false)
	step(History{Rows: 5000, End: tidemill.Cut{20_000}})
	step(Offer{Version: 5, Cut: tidemill.Cut{15_000}, Mechanics: fine})
	serves("more history", 4, true)
	step(Release{By: "ann", Why: "it is wanted"})
	serves("released", 5, false)
}
