package auto

import (
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// wide returns n rows of numbers and categories whose label depends on an interaction of three columns.
func wide(n, numbers, groups int, seed uint64) *rows {
	r := &rows{width: numbers, fields: groups}
	at := seed
	uniform := func() float64 { at++; return float64(tidemill.Mix(at*golden)>>11) / (1 << 53) }
	for range n {
		var met [3]bool // whether each of the three conditions holds: two on numbers, one on a category
		for k := range met {
			met[k] = true
		}
		for j := range numbers {
			x := uniform()
			r.numbers = append(r.numbers, float32(x))
			if k := j / 2; k < len(met) {
				met[k] = met[k] && x > 0.35
			}
		}
		for g := range groups {
			c := uint64(uniform() * float64(int(3)<<(g%12)))
			r.ids = append(r.ids, c)
			if g < len(met) {
				met[g] = met[g] && c != 1
			}
		}
		score := -0.7
		for _, yes := range met {
			if yes {
				score += 1
			}
		}
		label := float32(0)
		if uniform() < 1/(1+math.Exp(-4*score)) {
			label = 1
		}
		r.labels = append(r.labels, label)
	}
	return r
}

// Trees learn interactions of several columns, for every label type.
func TestTreesSeeInteractions(t *testing.T) {
	for _, label := range []string{tidemill.Binary, tidemill.Regression, tidemill.Multiclass} {
		t.Run(label, func(t *testing.T) {
			if label != tidemill.Multiclass {
				testrun.SkipUnlessSlow(t, "a further variant")
			}
			t.Parallel()
			r, classes := wide(8000, 6, 4, 3), 1
			switch label {
			case tidemill.Regression:
				r.amounts(1)
			case tidemill.Multiclass:
				classes = 3
				for i := range r.labels {
					if r.ids[i*r.fields+3] == 0 {
						r.labels[i] = 2
					}
				}
			}
			without := loss(t, withoutTrees, label, r, classes, 1, 5000)
			with := loss(t, tidemill.Former{}, label, r, classes, 1, 5000)
			t.Logf("loss %.4f, without trees %.4f", with, without)
			if !(with < 0.97*without) {
				t.Errorf("loss %.4f, without trees %.4f", with, without)
			}
		})
	}
}

// store encodes a job's state as a snapshot does.
func store(t testing.TB, l engine.Learned) (state, recent []byte) {
	t.Helper()
	state, err := l.AppendBinary(nil)
	if err == nil {
		recent, err = l.(engine.StateWithTrainingData).AppendRecent(nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	return state, recent
}

// restore loads a stored state, as a restarted process does.
func restore(t testing.TB, m *Model, state, recent []byte) engine.Learned {
	t.Helper()
	l, err := m.LoadLearned(state)
	if err == nil {
		err = l.(engine.StateWithTrainingData).LoadRecent(recent)
	}
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// A job that restarts at any row, even while trees are being built, ends with the same bits.
func TestTreesAfterRestarts(t *testing.T) {
	const n = 3000
	r := wide(n, 3, 3, 5)
	run := func(restarts uint64) (string, string) {
		g := newRigBy(t, tidemill.Former{}, tidemill.Binary, r, 1, 1)
		while := 0
		for b := 0; b < n; {
			to := min(n, b+size(b))
			var at []int
			for ; b < to; b++ {
				at = append(at, b)
			}
			g.round(t, r, [][]int{at})
			if restarts > 0 && tidemill.Mix(uint64(b)+restarts*golden)%8 == 0 {
				if g.learned.(*learnedState).schedule.begun > 0 {
					while++
				}
				state, recent := store(t, g.learned)
				g.learned = restore(t, g.m, state, recent)
				g.steps[0] = g.m.NewStepper().(engine.StatefulStepper)
			}
		}
		if restarts > 0 && while == 0 {
			t.Errorf("seed %d never started again while trees were being made", restarts)
		}
		state, recent := store(t, g.learned)
		return string(state), string(recent)
	}
	state, recent := run(0)
	for seed := range uint64(3) {
		if s, c := run(seed + 1); s != state || c != recent {
			t.Errorf("seed %d: other bits after restarts", seed+1)
		}
	}
}

// A job without trees that is warm-started as a job with trees begins to grow trees, and predicts the same until it has
// them.
func TestTreesForOldJobs(t *testing.T) {
	r := wide(4000, 4, 4, 8)
	g := newRigBy(t, withoutTrees, tidemill.Binary, r, 1, 1)
	for b := 0; b < 1500; b += inBatch {
		g.round(t, r, [][]int{span(b, b+inBatch)})
	}
	predict := func() []float32 {
		s := g.m.NewStepper().(engine.StatefulStepper)
		in, look, params := g.prepare(t, s, r.inputs(span(3900, 4000)))
		out := make([]float32, 100)
		s.Predict(out, in, look, params)
		return out
	}
	want := predict()
	state, _ := store(t, g.learned)
	now := newRigBy(t, tidemill.Former{}, tidemill.Binary, r, 1, 1)
	var err error
	if now.learned, err = now.m.LoadLearned(state); err != nil {
		t.Fatal(err)
	}
	g.m, g.steps, g.learned = now.m, now.steps, now.learned
	if got := predict(); !slices.Equal(got, want) {
		t.Error("the first predictions are others")
	}
	for b := 1504; b < 3904; b += inBatch {
		g.round(t, r, [][]int{span(b, b+inBatch)})
		if b < 2900 && g.learned.(*learnedState).Frozen() != 0 {
			t.Fatalf("trees after %d rows, fewer than were learned of before", b-1504)
		}
	}
	if g.learned.(*learnedState).Frozen() == 0 {
		t.Error("no trees were grown")
	}
}

// A stepper that already has the trees is not sent them again, and predicts the same.
func TestTreesAreSentOnce(t *testing.T) {
	r := wide(1500, 3, 3, 6)
	g := newRigBy(t, tidemill.Former{}, tidemill.Binary, r, 1, 1)
	g.learn(t, r, nil)
	l := g.learned.(engine.PartlyFrozenState)
	if l.Frozen() == 0 {
		t.Fatal("there are no trees")
	}
	whole, err := l.AppendPublic(nil)
	if err != nil {
		t.Fatal(err)
	}
	rest, err := l.AppendPublicSince(nil, l.Frozen())
	if err != nil {
		t.Fatal(err)
	}
	if len(whole)-len(rest) < g.learned.(*learnedState).grown.forClass(0).trees()*leaves*4 {
		t.Errorf("%d bytes without the trees, %d with them", len(rest), len(whole))
	}
	fresh := g.m.NewStepper().(engine.StatefulStepper)
	if err := fresh.Use(rest); !errors.Is(err, tidemill.ErrCorrupt) {
		t.Errorf("a state without trees that nobody has: %v", err)
	}
	at := []int{1, 2, 3}
	predict := func(s engine.StatefulStepper) []float32 {
		in, look, params := g.prepare(t, s, r.inputs(at))
		out := make([]float32, len(at))
		s.Predict(out, in, look, params)
		return out
	}
	want := predict(fresh)
	if fresh.Frozen() != l.Frozen() {
		t.Error("a state in use names other trees")
	}
	if err := fresh.Use(rest); err != nil {
		t.Fatal(err)
	}
	if got := predict(fresh); !slices.Equal(got, want) {
		t.Errorf("predictions %v, want %v", got, want)
	}
}

// Any input is either loaded or rejected, and a loaded state can be encoded and trained further.
func FuzzState(f *testing.F) { fuzzState(f, tidemill.Binary, withoutTrees) }

// The same holds for a regression, whose state has histograms of errors and the noise of groups.
func FuzzRegressionState(f *testing.F) {
	fuzzState(f, tidemill.Regression, tidemill.Former{NoGroupIntervals: true, NoSecondAverages: true})
}

// fuzzState fuzzes the states of a new job, and of one with the given former meanings.
func fuzzState(f *testing.F, label string, former tidemill.Former) {
	formerIfOld := map[bool]tidemill.Former{true: former}
	r := wide(800, 2, 2, 7)
	for _, old := range []bool{true, false} {
		g := newRigBy(f, formerIfOld[old], label, r, 1, 1)
		var delta []byte
		g.learn(f, r, func(_, _ int, _ []int, res *engine.Result) { delta = append(delta[:0], res.Delta...) })
		state, recent := store(f, g.learned)
		f.Add(old, state, recent, delta)
	}
	f.Fuzz(func(t *testing.T, old bool, state, recent, delta []byte) {
		g := newRigBy(t, formerIfOld[old], label, r, 1, 1)
		l := g.learned
		refused := func(err error) bool {
			if err != nil && !errors.Is(err, tidemill.ErrCorrupt) {
				t.Fatal(err)
			}
			return err != nil
		}
		if read, err := g.m.LoadLearned(state); !refused(err) {
			l = read
		}
		refused(l.(engine.StateWithTrainingData).LoadRecent(recent))
		refused(l.Merge(delta))
		refused(g.steps[0].Use(state))
		state, recent = store(t, l)
		restore(t, g.m, state, recent)
	})
}

func BenchmarkGrow(b *testing.B) {
	const n = 32768
	r := wide(n, 13, 26, 1)
	p := &paramLayout{numbers: 13, groups: 26, columns: 39, classes: 1, parts: boosted + 1}
	for g := range 26 {
		p.treeGroups = append(p.treeGroups, g)
	}
	l := newRecentRowBuffer(p)
	d := stateUpdate{rows: n, numbers: r.numbers, labels: r.labels, heads: []classStateUpdate{{}}}
	for range n {
		d.weights = append(d.weights, 1)
	}
	for _, id := range r.ids {
		d.codes = append(d.codes, uint32(id))
		d.heads[0].averages = append(d.heads[0].averages, float32(id%7)+float32(id)/1e6)
	}
	l.add(&d)
	g := forestBuilder{recentRowBuffer: *l, next: n, anew: true, effort: p.periodicTreeBudget(n), old: make([]forest, 1), offs: make([]float64, 1)}
	b.Run("anew", func(b *testing.B) {
		for b.Loop() {
			g.buildForests()
		}
	})
	g.old, g.anew = g.forests, false
	b.Run("leaves", func(b *testing.B) {
		for b.Loop() {
			g.buildForests()
		}
	})
}
