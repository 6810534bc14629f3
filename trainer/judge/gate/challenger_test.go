package gate

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// challenged makes a line's newest version serve, offers a challenger, and returns the decisions on it over n rows.
// Labels are drawn from varying probabilities. served and own are the sizes of the independent errors in the log-odds
// of the champion and the challenger.
func challenged(t *testing.T, seed uint64, n int, served, own float64) (*Line, []Outcome) {
	t.Helper()
	l := newTestLine(t, Config{}, nil)
	offered(t, l, 1)
	rows(t, l, 200, 0.7, 0.3, 0.3)
	if l.Champion().Version != 1 {
		t.Fatalf("version %d serves", l.Champion().Version)
	}
	out, err := l.Step(Offer{Version: 2, Cut: tidemill.Cut{0}, Mechanics: fine, Elsewhere: true})
	if err != nil || len(out) > 0 || len(l.Standings()) != 1 {
		t.Fatalf("%v %v %v", out, err, l.Standings())
	}
	rng := rand.New(rand.NewPCG(seed, 7))
	loss := func(z, y, off float64) float32 {
		p := 1 / (1 + math.Exp(-(z + off*rng.NormFloat64())))
		return float32(-y*math.Log(p) - (1-y)*math.Log(1-p))
	}
	for range n {
		z := 1.5 * rng.NormFloat64()
		y := 0.0
		if rng.Float64() < 1/(1+math.Exp(-z)) {
			y = 1
		}
		at, newest := l.Counted()[0], loss(z, y, served)
		e := Answered{
			Range: tidemill.Range{First: at, Next: at + 1}, By: 1, Live: true, Prior: []float32{math.Ln2}, Newest: []float32{newest}, Labels: []float32{float32(y)},
			Challengers: map[int64][]float32{2: {loss(z, y, own)}},
		}
		if l.Anchor().Version == 1 {
			e.Kept = e.Newest
		} else if l.Anchor().Version == 2 {
			e.Kept = e.Challengers[2]
		}
		more, err := l.Step(e)
		if err != nil {
			t.Fatal(err)
		}
		if out = append(out, more...); len(out) > 0 {
			break
		}
	}
	return l, out
}

// A challenger takes over if it is better, is rejected if it is worse, and stays undecided if it is equally good.
func TestChallengers(t *testing.T) {
	for seed := range uint64(20) {
		l, out := challenged(t, seed, 20_000, 0.7, 0.1)
		if len(out) != 1 || out[0].Champion == nil || out[0].Champion.Kind != KindTakeover || out[0].Champion.Version != 2 || l.Champion().Version != 2 || out[0].State == nil {
			t.Fatalf("seed %d: a better one: %+v", seed, out)
		}
		if rows := l.Counted()[0]; rows > 8000 {
			t.Errorf("seed %d: it took %d rows", seed, rows)
		}
		if _, out := challenged(t, seed, 20_000, 0.1, 0.7); len(out) != 1 || out[0].Decision.Decision != tidemill.Rejected || out[0].Champion != nil {
			t.Fatalf("seed %d: a worse one: %+v", seed, out)
		}
		if l, out := challenged(t, seed, 20_000, 0.4, 0.4); len(out) != 0 || !strings.Contains(l.Standings()[0].Reason, "20,000 unseen rows") {
			t.Fatalf("seed %d: an equal one: %+v", seed, out)
		}
	}
}

// At most mostChallengers versions are compared at a time, and a restart keeps all of them.
func TestChallengersMakeRoom(t *testing.T) {
	l := newTestLine(t, Config{}, nil)
	offered(t, l, 1)
	var out []Outcome
	for n := range int64(mostChallengers + 1) {
		more, err := l.Step(Offer{Version: 2 + n, Cut: tidemill.Cut{0}, Mechanics: fine, Elsewhere: true})
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, more...)
	}
	if len(out) != 1 || out[0].Decision.Version != 2 || out[0].Decision.Decision != tidemill.Superseded {
		t.Fatalf("%+v", out)
	}
	again := newTestLine(t, Config{}, out[0].State)
	if !slices.EqualFunc(again.Challengers(), l.Challengers(), func(a, b Serving) bool { return a.Version == b.Version }) || len(again.Challengers()) != mostChallengers {
		t.Errorf("%v, then %v", l.Challengers(), again.Challengers())
	}
	if outs := offered(t, again, 9); len(outs) != 0 || again.Newest().Version != 9 { // the gate still accepts versions of the model's own job
		t.Errorf("%+v", outs)
	}
}
