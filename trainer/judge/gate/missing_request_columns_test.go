package gate

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// A better rival waits while requests lack a column, also after a restart, and takes over once they have it.
func TestRivalWaitsForItsColumn(t *testing.T) {
	c := newContest(t, 1)
	c.step(Lacking{Rivals: map[string][]string{"wide": {"refunded"}}})
	c.run(3000, 0.1, 2) // the rival loses, so its comparison restarts
	c.run(5000, 1, 0.1)
	c.l = newTestLine(t, Config{Champion: c.l.Champion()}, &c.l.s)
	if serves, state := c.l.RivalStanding("wide"); serves || c.l.Due("wide") || !strings.Contains(state, "until requests have refunded") {
		t.Fatalf("the rival serves: %v, %s", serves, state)
	}
	c.step(Lacking{})
	if !c.l.Due("wide") {
		t.Error("the rival is not due although requests have its column")
	}
}

// A changed job waits for its new column, unless an operator promotes it.
func TestChangedJobWaitsForItsColumn(t *testing.T) {
	for name, end := range map[string]Event{"requests have it": Lacking{}, "promoted": Release{By: "ann", Why: "known"}} {
		l := newTestLine(t, Config{Champion: Serving{Version: 1, Cut: tidemill.Cut{0}}}, nil)
		l.SetAnchorOutside(true)
		if _, err := l.Step(Lacking{Newest: []string{"refunded"}}); err != nil {
			t.Fatal(err)
		}
		offered(t, l, 2)
		rows(t, l, 1000, 0.7, 0.1, 0.4)
		if _, why := l.Pending(); l.Champion().Version != 1 || !strings.Contains(why, "refunded") {
			t.Fatalf("version %d serves: %s", l.Champion().Version, why)
		}
		if _, err := l.Step(end); err != nil {
			t.Fatal(err)
		}
		rows(t, l, 1, 0.7, 0.1, 0.4)
		if l.Champion().Version != 2 {
			t.Errorf("%s: version %d serves", name, l.Champion().Version)
		}
	}
}
