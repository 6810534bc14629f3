package gate

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// A champion that falls behind the baseline is withdrawn, unless an operator chose it. The candidates are then tested
// against the baseline.
func TestWatch(t *testing.T) {
	for _, byHand := range []bool{false, true} {
		w := world{map[int64]float64{1: 0.4, 2: 0.404}, 0.6}
		b := newBook(t, Config{Model: "m", Gate: tidemill.GateSpec{Margin: 0.01, Alpha: 0.01}, Champion: Serving{1, tidemill.Cut{0}}, ByHand: byHand, From: tidemill.Cut{100}})
		step(t, b, offer(2, 100))
		if wants := b.Wants(); len(wants) != 2 || wants[1].Version != 1 || wants[1].From[0] != 100 {
			t.Fatalf("wants %+v", wants)
		}
		want(t, "while it is good", brief(step(t, b, w.rowsOf(0, 100, 3100, 1, 2))), "")
		w.quality[1], w.quality[2] = 0.75, 0.9
		out := step(t, b, w.rowsOf(0, 3100, 6000, 1, 2))
		if byHand {
			for _, o := range out {
				if o.Champion != nil {
					t.Fatalf("what somebody chose is replaced by %+v", o)
				}
			}
			if !strings.Contains(b.Watch(), "version 1 serves, but may be worse than the constant baseline") {
				t.Errorf("the watch says %q", b.Watch())
			}
			continue
		}
		if len(out) == 0 || out[0].Champion == nil || out[0].Champion.Kind != KindWithdraw || !out[0].Decision.Withdrawn || out[0].Decision.Version != 1 {
			t.Fatalf("outcomes %+v", out)
		}
		if over := out[0].Over[0]; over.First < 2000 || over.Next <= over.First || over.Next > 5000 {
			t.Errorf("it fell behind on rows %v", over)
		}
		if b.Champion().Version != 0 || b.Anchor().Version != 0 {
			t.Errorf("version %d serves", b.Champion().Version)
		}
		want(t, "an older one", brief(step(t, b, offer(1, 0))), "1 superseded")
		// An earlier champion that beats the baseline on these rows serves again.
		want(t, "fallback", brief(step(t, b, Fallback{Version: 1, Cut: tidemill.Cut{0}, Why: "it leads", Mechanics: sound})), "1 published")
		out = step(t, b, w.rowsOf(0, 6000, 9000, 1, 2))
		if len(out) == 0 || !out[0].Decision.Withdrawn {
			t.Errorf("what serves again is not watched: %s", brief(out))
		}
	}
}

// A provisional champion is still compared with the baseline, and is declared proven exactly once.
func TestProvisionalThenProven(t *testing.T) {
	b := newBook(t, Config{Gate: tidemill.GateSpec{Margin: 0.01, Alpha: 0.01}})
	step(t, b, offer(1, 0))
	r := rand.New(rand.NewPCG(1, 1))
	var out []Outcome
	for at := int64(0); at < 20000; at += 100 {
		rows := Rows{Range: tidemill.Range{First: at, Next: at + 100}, Losses: map[int64][]float32{}}
		for range 100 {
			rows.Prior = append(rows.Prior, priorLoss)
			rows.Losses[1] = append(rows.Losses[1], float32(priorLoss-0.02+0.3*r.NormFloat64()))
		}
		out = append(out, step(t, b, rows)...)
	}
	want(t, "decisions", brief(out), "1 published, 1 published")
	if !out[0].Decision.Provisional || !out[0].Champion.Provisional || out[1].Decision.Provisional || out[1].Champion.Provisional {
		t.Errorf("first %+v, then %+v", out[0], out[1])
	}
}

// In a small file no single version has enough rows after its cut, but the line of all versions does.
func TestLineOfVersions(t *testing.T) {
	for _, c := range []struct {
		rows    int64
		quality float64
		want    string
	}{
		{600, 0.5, "10 published"}, {600, 0.75, "10 held"}, {200, 0.5, "10 held"},
	} {
		w := world{map[int64]float64{}, 0.5}
		b := newBook(t, Config{Model: "m", Gate: tidemill.GateSpec{Margin: 0.01, Alpha: 0.01}})
		var all []int64
		var out []Outcome
		for v := int64(1); v <= 10; v++ {
			w.quality[v] = c.quality - 0.01*float64(v)
			all = append(all, v)
			out = append(out, step(t, b, offer(v, v*c.rows/10))...)
			out = append(out, step(t, b, w.rowsOf(0, v*c.rows/10, min(v+1, 10)*c.rows/10, all...))...)
		}
		out = append(out, step(t, b, End{})...)
		last := out[len(out)-1]
		for _, o := range out {
			if o.Champion != nil {
				last = o
			}
		}
		if got := brief([]Outcome{last}); got != c.want {
			t.Errorf("%+v: %s: %s", c, got, last.Decision.Reason)
		}
		if c.want == "10 held" && !strings.Contains(last.Decision.Reason, "tidemill promote m@10") {
			t.Errorf("%+v: nothing to do about it: %s", c, last.Decision.Reason)
		}
	}
}
