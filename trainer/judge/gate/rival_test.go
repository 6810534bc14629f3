package gate

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// contest is a line whose newest version serves and has the rival "wide". Like the judge, it offers a copy of the rival
// whenever one is due.
type contest struct {
	t      *testing.T
	l      *Line
	rng    *rand.Rand
	copies int64
	out    []Outcome
	// Sums of the losses of the line and of the rival.
	line, rival float64
}

func newContest(t *testing.T, seed uint64) *contest {
	t.Helper()
	c := &contest{t: t, l: newTestLine(t, Config{}, nil), rng: rand.New(rand.NewPCG(seed, 41))}
	offered(t, c.l, 1)
	rows(t, c.l, 200, 0.7, 0.3, 0.3)
	c.step(Rivals{Names: []string{"wide"}})
	return c
}

func (c *contest) step(e Event) {
	c.t.Helper()
	out, err := c.l.Step(e)
	if err != nil {
		c.t.Fatal(err)
	}
	c.out = append(c.out, out...)
}

func (c *contest) copy() int64 {
	c.copies++
	c.step(Offer{Version: 1 + c.copies, Cut: tidemill.Cut{0}, Mechanics: fine, Elsewhere: true, Rival: "wide"})
	return 1 + c.copies
}

func (c *contest) serves() bool {
	serves, _ := c.l.RivalStanding("wide")
	return serves
}

// run counts up to n rows, until the rival starts or stops serving, and returns the number of rows. line and rival are
// the sizes of the errors in each side's log-odds.
func (c *contest) run(n int, line, rival float64) int {
	was := c.serves()
	for i := range n {
		z, y := 1.5*c.rng.NormFloat64(), 0.0
		if c.rng.Float64() < 1/(1+math.Exp(-z)) {
			y = 1
		}
		loss := func(off float64) []float32 {
			return []float32{float32(math.Log1p(math.Exp((1 - 2*y) * (z + off*c.rng.NormFloat64()))))}
		}
		at := c.l.Counted()[0]

		e := Answered{
			Range: tidemill.Range{First: at, Next: at + 1}, By: 1, Live: true, Labels: []float32{float32(y)},
			Prior: []float32{math.Ln2}, Newest: loss(line), Rivals: map[string][]float32{"wide": loss(rival)},
		}
		e.Kept = e.Newest
		if c.l.Anchor().Version > 1 {
			e.Kept = e.Rivals["wide"]
		}
		c.line, c.rival = c.line+float64(e.Newest[0]), c.rival+float64(e.Rivals["wide"][0])
		c.step(e)
		if c.l.Due("wide") && !c.serves() {
			c.copy()
		}
		if c.serves() != was {
			return i + 1
		}
	}
	return n
}

// A rival whose loss is 5 % lower takes over, and one that is as good does not.
func TestRivalTakesOverOnlyIfBetter(t *testing.T) {
	const n = 30_000
	var line, rival float64
	most := 0
	for seed := range testrun.Size[uint64](8, 20) {
		c := newContest(t, seed)
		most = max(most, c.run(n, 0.66, 0.3))
		if c.l.Champion().Version != 2 || c.out[len(c.out)-1].Champion.Kind != KindTakeover {
			t.Errorf("seed %d: a better rival: %+v", seed, c.out)
		}
		line, rival = line+c.line, rival+c.rival
		if c = newContest(t, seed); c.run(n, 0.4, 0.4) != n || c.copies > 0 {
			t.Errorf("seed %d: an equal rival: %+v", seed, c.out)
		}
	}
	better := 1 - rival/line
	t.Logf("the rival's loss was %.2f %% lower; it took %d rows at most", 100*better, most)
	if better < 0.045 || better > 0.055 {
		t.Errorf("the planted lead is %.3f", better)
	}
}

// A rival that starts badly is not rejected. Once it leads, each of its new versions serves, until the line is better
// again.
func TestRivalComesAndGoes(t *testing.T) {
	c := newContest(t, 1)
	serves := func(what string, want int64) {
		t.Helper()
		if got := c.l.Champion().Version; got != want {
			t.Fatalf("%s: version %d serves, want %d: %+v", what, got, want, c.out)
		}
	}
	c.run(20_000, 0.1, 2)
	if c.copies > 0 || len(c.l.s.Challengers) != 1 {
		t.Fatalf("a worse rival: %+v", c.out)
	}
	c.copy()
	if c.out[len(c.out)-1].Decision.Decision != tidemill.Superseded {
		t.Errorf("a copy that is not due: %+v", c.out)
	}
	c.run(5000, 1, 0.1) // these are far fewer rows than the rival would need to make up for its bad start
	serves("a better rival", 3)
	serves("its next version", c.copy())

	last := c.out[len(c.out)-1]
	c.l = newTestLine(t, Config{Champion: c.l.Champion()}, last.State)
	if !last.Routine || !c.l.Due("wide") {
		t.Errorf("after a restart the rival's next version is not due: %+v", last)
	}
	c.run(5000, 0.1, 1)
	serves("a better line", 1)
	if c.l.Due("wide") {
		t.Error("a rival that gave way is due")
	}

	c.step(ByHand{Version: 1, Cut: tidemill.Cut{0}, Kind: KindPromote, By: "ann", Why: "audit", Mechanics: fine})
	c.run(5000, 1, 0.1)
	serves("a person's choice", 1)
	c.step(Rivals{})
	c.step(Release{By: "ann", Why: "done"})
	if c.l.Due("wide") {
		t.Error("a rival that has left is due")
	}
}
