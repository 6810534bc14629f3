package auto

import (
	"errors"
	"math"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// withAndWithoutTrees runs f as a subtest for today's learner, and for the one without trees.
func withAndWithoutTrees(t *testing.T, f func(t *testing.T, former tidemill.Former)) {
	for name, former := range map[string]tidemill.Former{"with trees": {}, "without trees": withoutTrees} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f(t, former)
		})
	}
}

// loss returns the mean progressive loss of the rows, starting at the given row index.
func loss(t *testing.T, former tidemill.Former, label string, r *rows, classes, workers, from int) float64 {
	t.Helper()
	sum, n := 0.0, 0
	newRigBy(t, former, label, r, classes, workers).learn(t, r, func(_, _ int, at []int, res *engine.Result) {
		for k, i := range at {
			if i >= from {
				sum += float64(res.Losses[k])
				n++
			}
		}
	})
	return sum / float64(n)
}

func near(t *testing.T, what string, got, want, share float64) {
	t.Helper()
	t.Logf("%s: %.5f, plain %.5f", what, got, want)
	if !(math.Abs(got-want) <= share*want) {
		t.Errorf("%s: loss %v, want %v", what, got, want)
	}
}

// The loss barely depends on the unit of labels, the unit of weights, or the number of concurrent workers.
func TestWhatDoesNotMatter(t *testing.T) { withAndWithoutTrees(t, whatDoesNotMatter) }

func whatDoesNotMatter(t *testing.T, former tidemill.Former) {
	const n = 4000
	binary, amounts := planted(n, 3), planted(n, 3).amounts(4)
	plain, of := loss(t, former, tidemill.Binary, binary, 1, 1, 0), loss(t, former, tidemill.Regression, amounts, 1, 1, 1)

	for _, w := range []float32{100, 0.01} {
		heavy := *binary
		for range n {
			heavy.weights = append(heavy.weights, w)
		}
		near(t, "each row weighing as many", loss(t, former, tidemill.Binary, &heavy, 1, 1, 0), plain, 1e-3)
	}
	far := *amounts
	far.labels = nil
	for _, y := range amounts.labels {
		far.labels = append(far.labels, y+1<<20) // at an offset of 2²⁰, a float32 keeps the label to within 1/8
	}
	near(t, "labels a million away", loss(t, former, tidemill.Regression, &far, 1, 1, 1), of, 0.02)
	near(t, "four at a time", loss(t, former, tidemill.Binary, binary, 1, 4, 0), plain, 0.05)
	near(t, "eight at a time", loss(t, former, tidemill.Regression, amounts, 1, 8, 8), loss(t, former, tidemill.Regression, amounts, 1, 1, 8), 0.2)
}

// If a column's unit changes halfway through the stream, the column soon becomes as useful as before.
func TestUnitChanges(t *testing.T) { withAndWithoutTrees(t, unitChanges) }

func unitChanges(t *testing.T, former tidemill.Former) {
	const n = 8000
	r := planted(n, 5)
	plain := loss(t, former, tidemill.Binary, r, 1, 1, 6000)
	for i := n / 2; i < n; i++ {
		r.numbers[i*r.width+1] *= 1000
	}
	near(t, "another unit", loss(t, former, tidemill.Binary, r, 1, 1, 6000), plain, 0.08)
}

// The one-vs-rest learners beat the class frequencies, and their probabilities sum to 1.
func TestClasses(t *testing.T) { withAndWithoutTrees(t, classes) }

func classes(t *testing.T, former tidemill.Former) {
	r := planted(3000, 6)
	shares := [3]float64{}
	for i := range r.labels {
		if r.ids[i*r.fields+2] == 0 {
			r.labels[i] = 2
		}
		shares[int(r.labels[i])]++
	}
	constant := 0.0
	for _, s := range shares {
		constant -= s / 3000 * math.Log(s/3000)
	}
	newRigBy(t, former, tidemill.Multiclass, r, 3, 1).learn(t, r, func(_, first int, at []int, res *engine.Result) {
		for i := range at {
			if p := res.Predictions[i*3 : i*3+3]; math.Abs(float64(p[0]+p[1]+p[2])-1) > 1e-5 {
				t.Fatalf("row %d: %v", first+i, p)
			}
		}
	})
	if got := loss(t, former, tidemill.Multiclass, r, 3, 1, 0); !(got < 0.75*constant) {
		t.Errorf("loss %.4f, of a constant %.4f", got, constant)
	}
}

// A reloaded state continues with the same bits. Truncated data, or data from another job, is rejected and changes
// nothing.
func TestState(t *testing.T) {
	r := planted(700, 7)
	g := newRig(t, tidemill.Binary, r, 1, 1)
	var delta []byte
	g.learn(t, r, func(_, _ int, _ []int, res *engine.Result) { delta = append(delta[:0], res.Delta...) })
	whole, err := g.learned.AppendBinary(nil)
	if err != nil {
		t.Fatal(err)
	}
	again, err := g.m.LoadLearned(whole)
	if err != nil {
		t.Fatal(err)
	}
	bytes := func(l engine.Learned) string {
		b, err := l.AppendBinary(nil)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	for cut := 0; cut < len(delta); cut += 97 {
		if err := again.Merge(delta[:cut]); cut > 0 && !errors.Is(err, tidemill.ErrCorrupt) {
			t.Fatalf("%d bytes of a delta: %v", cut, err)
		}
		if _, err := g.m.LoadLearned(whole[:cut]); !errors.Is(err, tidemill.ErrCorrupt) {
			t.Fatalf("%d bytes of a state: %v", cut, err)
		}
	}
	if bytes(again) != string(whole) {
		t.Fatal("what was refused has changed the state")
	}
	for _, l := range []engine.Learned{g.learned, again} {
		if err := l.Merge(delta); err != nil {
			t.Fatal(err)
		}
	}
	if bytes(again) != bytes(g.learned) || bytes(again) == string(whole) {
		t.Error("a state that was read goes on with other bits")
	}
}

// Unusual rows do not destabilize the weights: labels that barely differ at first, an outlier label, a column that
// begins to vary late, and a column that begins to have missing values. Each case is learned about as well as the
// ordinary data.
func TestOddRows(t *testing.T) { withAndWithoutTrees(t, oddRows) }

func oddRows(t *testing.T, former tidemill.Former) {
	const n = 2000
	for name, change := range map[string]func(r *rows){
		"first labels alike": func(r *rows) {
			for i := range 3 {
				r.labels[i] = 50 + float32(i)/1000
			}
		},
		"a label far off": func(r *rows) { r.labels[n/3] *= 30 },
		"a column that begins late": func(r *rows) {
			for i := range n / 2 {
				r.numbers[i*r.width+3] = 7.5
			}
		},
		"gaps that begin late": func(r *rows) {
			for i := n / 2; i < n; i += 3 {
				r.numbers[i*r.width+2] = float32(math.NaN())
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range testrun.SlowSize[uint64](t, 1, 2) {
				plain := planted(n, seed+20).amounts(seed)
				odd := planted(n, seed+20).amounts(seed)
				change(odd)
				want, got := loss(t, former, tidemill.Regression, plain, 1, 1, n/2), loss(t, former, tidemill.Regression, odd, 1, 1, n/2)
				if !(got < 1.3*want) {
					t.Errorf("seed %d: loss %.4f of the last half, without it %.4f", seed, got, want)
				}
			}
		})
	}
}

// If the columns carry no signal, the total loss is barely above that of the constant baseline.
func TestNothingToLearn(t *testing.T) { withAndWithoutTrees(t, nothingToLearn) }

func nothingToLearn(t *testing.T, former tidemill.Former) {
	const n = 600
	for seed := range uint64(6) {
		r, other := planted(n, seed+40), planted(n, seed+60)
		for i := range r.labels {
			r.labels[i] = 0
			if other.labels[i] > 0 && (seed%2 == 0 || i%10 == 0) { // with odd seeds, positive labels are made rare
				r.labels[i] = 1
			}
		}
		mean, sum := 0.0, 0.5
		for i, y := range r.labels {
			q := sum / float64(i+1)
			mean -= math.Log(math.Abs(1 - float64(y) - q))
			sum += float64(y)
		}
		got := n * loss(t, former, tidemill.Binary, r, 1, 1, 0)
		t.Logf("seed %d: %.1f, of the mean %.1f", seed, got, mean)
		// The margin of 6 nats has two parts: 2.1 for the initial odds between the model and the baseline, and the cost
		// of predicting a batch's rows without each other's labels.
		if !(got < mean+6) {
			t.Errorf("seed %d: all rows cost %.1f, with the mean label %.1f", seed, got, mean)
		}
	}
}
