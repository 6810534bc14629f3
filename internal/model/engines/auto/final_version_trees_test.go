package auto

import (
	"math"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

func span(from, to int) (at []int) {
	for i := from; i < to; i++ {
		at = append(at, i)
	}
	return at
}

// train learns rows [first, next) with one worker. If final is true, the last batch is marked as the end of its
// partition.
func (g *rig) train(t testing.TB, r *rows, first, next int, final bool) {
	t.Helper()
	for b := first; b < next; {
		to := min(next, b+size(b))
		g.steps[0].Final(final && to == next)
		g.round(t, r, [][]int{span(b, to)})
		b = to
	}
}

// served returns the mean loss of a version on the rows, starting at the given row index.
func (g *rig) served(t testing.TB, r *rows, first int) float64 {
	t.Helper()
	s := g.m.NewStepper().(engine.StatefulStepper)
	sum := 0.0
	for _, loss := range s.Evaluate(g.prepare(t, s, r.inputs(span(first, r.len())))).Losses {
		sum += float64(loss)
	}
	return sum / float64(r.len()-first)
}

// numeric returns n rows of three numbers between 0 and 1, labeled by f.
func numeric(n int, f func(i int, x []float32) float64) *rows {
	r := &rows{width: 3}
	for i := range n {
		for j := range r.width {
			r.numbers = append(r.numbers, float32(tidemill.Mix(uint64(3*i+j+1)*golden)>>40)/(1<<24))
		}
		r.labels = append(r.labels, float32(f(i, r.numbers[3*i:])))
	}
	return r
}

func waves(_ int, x []float32) float64 {
	return math.Sin(9*float64(x[0]*x[1])) + math.Cos(7*float64(x[2]-x[0]))
}

func noise(i int, _ []float32) float64 { return float64(tidemill.Mix(uint64(i)+77)>>40) / (1 << 24) }

func TestLastVersionHasBetterTrees(t *testing.T) {
	r := numeric(3000, waves)
	losses := map[bool]float64{}
	for _, final := range []bool{false, true} {
		g := newRigBy(t, tidemill.Former{}, tidemill.Regression, r, 1, 1)
		g.train(t, r, 0, 2000, final)
		losses[final] = g.served(t, r, 2000)
	}
	if !(losses[true] < 0.9*losses[false]) {
		t.Errorf("loss %.4f at the end of a job, %.4f of one that goes on", losses[true], losses[false])
	}
}

func TestLastTreesWaitForAllPartitions(t *testing.T) {
	r := numeric(700, waves)
	g := newRigBy(t, tidemill.Former{}, tidemill.Regression, r, 1, 1)
	g.m.plan.ends = 2
	g.train(t, r, 0, 690, true)
	if s := &g.learned.(*learnedState).schedule; s.made == s.seen {
		t.Error("the last trees were grown after one of two partitions")
	}
	state, recent := store(t, g.learned)
	g.learned = restore(t, g.m, state, recent)
	g.train(t, r, 690, 700, true)
	if s := &g.learned.(*learnedState).schedule; s.made != s.seen {
		t.Errorf("the last trees are of %d rows of %d", s.made, s.seen)
	}
}

// The state at a job's end survives a restart. A job that continues from it uses the learned ensemble weights, without
// the final shift to the trees.
func TestGoingOnAfterTheEnd(t *testing.T) {
	r := numeric(1200, waves)
	g := newRigBy(t, tidemill.Former{}, tidemill.Regression, r, 1, 1)
	g.train(t, r, 0, 800, true)
	if l := g.learned.(*learnedState); !(math.Abs(l.heads[0].served[boosted]-1) < 0.95*math.Abs(l.classes[0].served.w[boosted]-1)) {
		t.Errorf("the last version has the weights %v, and %v were learned", l.heads[0].served, l.classes[0].served.w)
	}
	state, recent := store(t, g.learned)
	g.learned = restore(t, g.m, state, recent)
	if s, c := store(t, g.learned); !slices.Equal(s, state) || !slices.Equal(c, recent) {
		t.Error("other bits after a restart")
	}
	g.train(t, r, 800, 1200, false)
	if l := g.learned.(*learnedState); !slices.Equal(l.heads[0].served, l.classes[0].served.w) || l.schedule.made <= 800 {
		t.Errorf("weights %v, learned %v; trees of %d rows", l.heads[0].served, l.classes[0].served.w, l.schedule.made)
	}
}

func TestRunsLeanToTrees(t *testing.T) {
	lean := func(f func(int, []float32) float64) float64 {
		r := numeric(2000, f)
		g := newRigBy(t, tidemill.Former{}, tidemill.Regression, r, 1, 1)
		g.train(t, r, 0, r.len(), true)
		return g.learned.(*learnedState).classes[0].lean
	}
	independent := lean(func(i int, x []float32) float64 { return float64(x[0]) + noise(i, x) })
	runs := lean(func(i int, x []float32) float64 { return float64(x[0]) + noise(i/100, x) })
	if independent > 0.2 || runs < 0.7 {
		t.Errorf("%.2f goes to the trees with independent rows, %.2f with runs", independent, runs)
	}
}

func TestNoiseGetsFewerTrees(t *testing.T) {
	trees := func(f func(int, []float32) float64) int {
		r := numeric(3000, f)
		g := newRigBy(t, tidemill.Former{}, tidemill.Regression, r, 1, 1)
		g.train(t, r, 0, r.len(), false)
		return g.learned.(*learnedState).grown.forClass(0).trees()
	}
	if few, many := trees(noise), trees(waves); few > 20 || many < 60 {
		t.Errorf("%d trees for noise, %d for a function without any", few, many)
	}
}

// Trees are grown on bins but predict from values. Both give every row the same score, even with missing and infinite
// values.
func TestTreesScoreAsTheyWereGrown(t *testing.T) {
	const n = 1500
	r := numeric(n, waves)
	for i := range r.numbers {
		switch tidemill.Mix(uint64(i)) % 16 {
		case 0:
			r.numbers[i] = float32(math.NaN())
		case 1:
			r.numbers[i] = float32(math.Inf(-1))
		case 2:
			r.numbers[i] = -math.MaxFloat32
		case 3:
			r.numbers[i] = math.MaxFloat32
		}
	}
	p := &paramLayout{numbers: 3, columns: 3, classes: 1, parts: boosted + 1, regression: true}
	kept := newRecentRowBuffer(p)
	kept.add(&stateUpdate{rows: n, numbers: r.numbers, labels: r.labels, weights: slices.Repeat([]float64{1}, n), heads: []classStateUpdate{{}}})
	for _, e := range []treeWorkBudget{p.periodicTreeBudget(n), p.finalTreeBudget(n)} {
		g := forestBuilder{recentRowBuffer: *kept, next: n, effort: e}
		for i := range int32(n) {
			g.places = append(g.places, i)
		}
		b := boostingData{n: n, targets: r.labels, weights: kept.weights, scores: make([]float32, n), regression: true, treeWorkBudget: e}
		f := g.grow(0, &b, 0, 3)
		v, fallen := make([]sortableFloat, p.treeInputCount()), make([]uint8, f.trees())
		for i := range n {
			f.fillTreeInputs(v, g.row(i, 0))
			f.findLeaves(fallen, v)
			if got := f.score(fallen); math.Abs(got-float64(b.scores[i])) > 1e-4 {
				t.Fatalf("row %d %v: score %g, and %g while the trees were grown", i, r.numbers[3*i:3*i+3], got, b.scores[i])
			}
		}
	}
}

func TestQuickLog(t *testing.T) {
	for x := 1e-9; x < 1e9; x *= 1.003 {
		if got, want := fastLog(x), kernel.Log(x); math.Abs(got-want) > 1e-11 {
			t.Fatalf("ln %g is %g, want %g", x, got, want)
		}
	}
}
