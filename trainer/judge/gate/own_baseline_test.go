package gate

import (
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

// A baseline that the task supplies serves from the first version on, and hands over once the versions have beaten it.
func TestOwnBaselineServesFirst(t *testing.T) {
	l := newTestLine(t, Config{OwnBaseline: "planner"}, nil)
	for version := int64(1); version <= 2; version++ {
		outs := offered(t, l, version)
		if len(outs) != 1 || outs[0].Decision.Decision != tidemill.Held || outs[0].Decision.Withdrawn {
			t.Fatalf("%+v", outs)
		}
		if c := outs[0].Champion; c == nil || c.Kind != KindWithdraw || c.Version != version || l.Champion().Version != 0 {
			t.Fatalf("%+v", c)
		}
	}
	outs := rows(t, l, 200, 0.7, 0.3, 0.3)
	if len(outs) != 1 || outs[0].Champion.Kind != KindGate || l.Champion().Version != 2 || !strings.Contains(outs[0].Decision.Reason, "than the planner") {
		t.Fatalf("%+v", outs)
	}
}

// One large series on which the model loses does not outweigh nine small ones on which it wins, nor the reverse.
func TestSeriesCountEqually(t *testing.T) {
	for _, c := range []struct {
		small, large float32 // the model's loss as a share of the baseline's
		serves       int64
	}{{0.5, 1.5, 1}, {1.5, 0.5, 0}} {
		l, err := NewLine(Config{Model: "m", Partitions: 1, Regression: true, OwnBaseline: "planner"}, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		offered(t, l, 1)
		for at := range int64(1000) {
			size, share := float32(1), c.small
			if at%10 == 0 {
				size, share = 1e10, c.large
			}
			e := Answered{
				Range: tidemill.Range{First: at, Next: at + 1}, By: 1, Live: true, Labels: []float32{float32(at)},
				Prior: []float32{size}, Typical: []float32{size}, Newest: []float32{share * size},
			}
			if _, err := l.Step(e); err != nil {
				t.Fatal(err)
			}
		}
		if got := l.Champion().Version; got != c.serves {
			t.Errorf("%+v: version %d serves", c, got)
		}
	}
}

// Versions that have long beaten their own baseline survive a bad stretch, but only until their credit is used up.
func TestCreditAgainstOwnBaseline(t *testing.T) {
	l := newTestLine(t, Config{Delay: tidemill.Delay{Time: time.Second}, OwnBaseline: "planner"}, nil)
	offered(t, l, 1)
	late(t, l, 5000, 0.5)
	l.s.Delayed.Leads = [2 * marksPerDelay]float64{} // two delays have passed
	if outs := late(t, l, 900, 1.2); len(outs) > 0 {
		t.Fatalf("450 nats have decided: %+v", outs)
	}
	if outs := late(t, l, 110, 1.2); len(outs) != 1 || !outs[0].Decision.Withdrawn {
		t.Fatalf("%+v", outs)
	}
}
