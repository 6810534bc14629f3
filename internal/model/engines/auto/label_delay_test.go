package auto

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// bursts returns n payments, one per second. A stolen card pays ten times, once every 40 rows. The dense number is a
// noisy signal of that, like a windowed count. The card's id has no lasting predictive value, and neither does the word
// that stands for it in a text.
func bursts(seed uint64, n int, label string, text bool) *rows {
	random, r := rand.New(rand.NewPCG(seed, 3)), &rows{width: 1, fields: 2}
	var stolen uint64
	for i := range n {
		if i%400 == 0 {
			stolen = random.Uint64N(20_000)
		}
		card, y := random.Uint64N(20_000), float32(0)
		if i%40 == 0 {
			card, y = stolen, 1
		}
		r.numbers = append(r.numbers, 3*y+float32(random.NormFloat64()))
		if label == tidemill.Multiclass && y == 0 && i%2 == 1 && random.IntN(50) == 0 {
			y = 2
		}
		if text {
			r.texts = append(r.texts, []uint64{tidemill.Mix(card), tidemill.Mix(1<<32 + random.Uint64N(30))})
			card = 0
		}
		r.ids, r.labels, r.times = append(r.ids, card, random.Uint64N(20)), append(r.labels, y), append(r.times, int64(i)*1000)
	}
	return r
}

func delayedRig(t testing.TB, delay tidemill.Delay, label string, r *rows) *rig {
	t.Helper()
	classes := 1
	if label == tidemill.Multiclass {
		classes = 3
	}
	return newRigOf(t, &tidemill.Spec{Former: tidemill.Former{NoLaggedAverages: true}, Label: tidemill.LabelSpec{Type: label, Delay: delay}}, r, classes, 1)
}

// clientLoss returns the mean loss of the current version on rows.
func (g *rig) clientLoss(t testing.TB, r *rows) (loss float64) {
	t.Helper()
	s := g.m.NewStepper().(engine.StatefulStepper)
	for _, l := range s.Evaluate(g.prepare(t, s, r.inputs(span(0, r.len())))).Losses {
		loss += float64(l) / float64(r.len())
	}
	return loss
}

// With the label delay declared, a model does much better on later bursts, and its progressive loss is close to its
// loss on them.
func TestEmbargoOnBursts(t *testing.T) {
	const n = 12_000
	for _, c := range []struct {
		name, label    string
		delay          tidemill.Delay
		text, weighted bool
	}{
		{name: "time", label: tidemill.Binary, delay: tidemill.Delay{Time: 15 * time.Minute}},
		{name: "rows", label: tidemill.Binary, delay: tidemill.Delay{Rows: 500}},
		{name: "weights", label: tidemill.Binary, delay: tidemill.Delay{Forever: true}, weighted: true},
		{name: "text", label: tidemill.Binary, delay: tidemill.Delay{Forever: true}, text: true},
		{name: "classes", label: tidemill.Multiclass, delay: tidemill.Delay{Forever: true}},
		{name: "regression", label: tidemill.Regression, delay: tidemill.Delay{Forever: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.name != "time" && c.name != "text" {
				testrun.SkipUnlessSlow(t, "a further variant")
			}
			r, later := bursts(1, n, c.label, c.text), bursts(2, n, c.label, c.text)
			for i := 0; c.weighted && i < n; i++ {
				r.weights = append(r.weights, float32(100*(1+i%3)))
			}
			plain, g, progressive := delayedRig(t, tidemill.Delay{}, c.label, r), delayedRig(t, c.delay, c.label, r), 0.0
			plain.learn(t, r, nil)
			g.learn(t, r, func(_, _ int, at []int, res *engine.Result) {
				for i, row := range at {
					if row >= n/2 {
						progressive += float64(res.Losses[i]) / (n / 2)
					}
				}
			})
			without, with := plain.clientLoss(t, later), g.clientLoss(t, later)
			t.Logf("a client's loss is %.4f, and %.4f without the delay; the progressive loss is %.4f", with, without, progressive)
			if with > 0.85*without || math.Abs(progressive/with-1) > 0.2 {
				t.Fail()
			}
		})
	}
}

// Training predicts a batch exactly as a version made just before that batch would.
func TestTrainingReadsAsVersionsDo(t *testing.T) {
	r := bursts(1, 3000, tidemill.Multiclass, true)
	g := delayedRig(t, tidemill.Delay{Rows: 200}, tidemill.Multiclass, r)
	for b := 0; b < r.len(); b += 20 {
		s, want := g.m.NewStepper().(engine.StatefulStepper), make([]float32, 20*3)
		in, look, params := g.prepare(t, s, r.inputs(span(b, b+20)))
		s.Predict(want, in, look, params)
		if got := g.round(t, r, [][]int{span(b, b+20)})[0].Predictions; !slices.Equal(got, want) {
			t.Fatalf("rows from %d: %v, and by a version %v", b, got, want)
		}
	}
}

// Words with lasting predictive value are learned as well with a label delay as without.
func TestEmbargoKeepsLastingWords(t *testing.T) {
	reviews := func(seed uint64) *rows {
		random, r := rand.New(rand.NewPCG(seed, 4)), &rows{width: 1}
		for range 8000 {
			var text []uint64
			score := 0.0
			for range 30 {
				word := random.Uint64N(500)
				text, score = append(text, tidemill.Mix(word)), score+float64(word%2)-0.5
			}
			y := float32(0)
			if random.Float64() < sigmoid(score) {
				y = 1
			}
			r.numbers, r.texts, r.labels = append(r.numbers, random.Float32()), append(r.texts, text), append(r.labels, y)
		}
		return r
	}
	r, later := reviews(1), reviews(2)
	plain, g := delayedRig(t, tidemill.Delay{}, tidemill.Binary, r), delayedRig(t, tidemill.Delay{Forever: true}, tidemill.Binary, r)
	plain.learn(t, r, nil)
	g.learn(t, r, nil)
	if without, with := plain.clientLoss(t, later), g.clientLoss(t, later); with > 1.04*without || with > 0.7*math.Ln2 {
		t.Errorf("loss %.4f, and %.4f without the delay", with, without)
	}
}

// epochsOf returns the number of epochs that begin in 1,000 batches of 10 rows, in a job that has learned age rows.
func epochsOf(delay tidemill.Delay, age int64, batch func(i int) (partition int, ms int64)) int64 {
	l := &learnedState{stateForSteppers: &stateForSteppers{plan: &paramLayout{delay: delay}, rows: age}, epochs: labelDelayEpochProgress{began: age}}
	for i := range 1000 {
		d := stateUpdate{rows: 10}
		d.partition, d.time = batch(i)
		l.rows += 10
		l.advanceEpoch(&d)
	}
	return l.epoch
}

func TestEpochs(t *testing.T) {
	const old, year = 1 << 30, 365 * 86_400_000
	seconds := tidemill.Delay{Time: 100 * time.Second}
	steady := func(i int) (int, int64) { return 0, int64(i) * 1000 }
	for _, c := range []struct {
		name  string
		delay tidemill.Delay
		age   int64
		batch func(i int) (int, int64)
		want  int64
	}{
		{"by time", seconds, old, steady, 9},
		{"by rows", tidemill.Delay{Rows: 500}, old, steady, 20},
		{"by growth", tidemill.Delay{Forever: true}, 10_000, steady, 5},
		{"by growth, in a short backlog", tidemill.Delay{Time: time.Hour}, 10_000, steady, 5},
		{"no times", seconds, old, func(int) (int, int64) { return 0, engine.NoTime }, 0},
		{"one time in the future", seconds, old, func(i int) (int, int64) {
			if i == 150 {
				return 0, math.MaxInt64
			}
			return steady(i)
		}, 11},
		{"partitions a year apart", seconds, old, func(i int) (int, int64) { return i % 4, int64(i%4)*year + int64(i)*1000 }, 9},
		{"a partition that falls idle", seconds, old, func(i int) (int, int64) {
			if i < 30 {
				return i % 2, int64(i) * 1000
			}
			return steady(i)
		}, 9},
		{"a sparse partition that runs ahead", seconds, old, func(i int) (int, int64) {
			if i%10 == 9 {
				return 1, int64(i) * 1_000_000
			}
			return steady(i)
		}, 9},
	} {
		if got := epochsOf(c.delay, c.age, c.batch); got != c.want {
			t.Errorf("%s: %d epochs, want %d", c.name, got, c.want)
		}
	}
	var s stepper
	if got := s.medianEventTime([]int64{7, engine.NoTime, math.MaxInt64, engine.NoTime, 5, engine.NoTime}); got != 7 {
		t.Errorf("median time %d", got)
	}
}

// The last version of a job that ends uses all labels, also if its last batch has no usable row.
func TestLastVersionEndsTheEmbargo(t *testing.T) {
	r := bursts(1, 1000, tidemill.Binary, false)
	for _, last := range [][]int{span(0, 5), nil} {
		g := delayedRig(t, tidemill.Delay{Forever: true}, tidemill.Binary, r)
		g.learn(t, r, nil)
		hidden := func() (n int) {
			for _, row := range g.tables[values] {
				if engine.SumsBeforeEpoch(row, countDim, engine.EpochStamp(g.learned.(*learnedState).epoch))[0] != row[0] {
					n++
				}
			}
			return n
		}
		before := hidden()
		g.steps[0].Final(true)
		g.round(t, r, [][]int{last})
		if after := hidden(); before == 0 || after != 0 {
			t.Errorf("a last batch of %d rows: %d table rows held labels back before it, and %d after it", len(last), before, after)
		}
	}
}

func TestRestoredUnderAnEmbargo(t *testing.T) {
	r, delay := bursts(1, 6000, tidemill.Binary, true), tidemill.Delay{Time: 5 * time.Minute}
	state := func(l engine.Learned) (whole, recent []byte) {
		whole, err := l.AppendBinary(nil)
		if err == nil {
			recent, err = l.(*learnedState).AppendRecent(nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		return whole, recent
	}
	g, restored := delayedRig(t, delay, tidemill.Binary, r), delayedRig(t, delay, tidemill.Binary, r)
	for b := 0; b < r.len(); b += 20 {
		if b%220 == 0 {
			whole, recent := state(restored.learned)
			l, err := decodeLearnedState(restored.m.plan, whole)
			if err == nil {
				err = l.LoadRecent(recent)
			}
			if err != nil {
				t.Fatal(err)
			}
			restored.learned = l
		}
		g.round(t, r, [][]int{span(b, b+20)})
		restored.round(t, r, [][]int{span(b, b+20)})
	}
	want, _ := state(g.learned)
	if got, _ := state(restored.learned); !bytes.Equal(got, want) {
		t.Error("the restored job has another state")
	}
}

// withDelay returns a warm start of the job with another delay.
func (g *rig) withDelay(t *testing.T, delay tidemill.Delay, label string, r *rows) *rig {
	t.Helper()
	to := delayedRig(t, delay, label, r)
	state, err := g.learned.AppendBinary(nil)
	if err == nil {
		to.learned, err = to.m.LoadLearned(state)
	}
	if err != nil {
		t.Fatal(err)
	}
	for k := range g.tensors {
		to.tensors[k], to.states[k] = slices.Clone(g.tensors[k]), slices.Clone(g.states[k])
	}
	for k, spec := range to.m.Tables() {
		for id, row := range g.tables[k] {
			to.tables[k][id] = make([]float32, spec.Dim)
			to.m.ConvertRow(k, to.tables[k][id], row)
		}
	}
	return to
}

// After a warm start that adds or removes a label delay, a job initially predicts like the original job with all labels
// visible.
func TestWarmStartKeepsAnswers(t *testing.T) {
	const label = tidemill.Multiclass
	r := bursts(1, 4000, label, true)
	g := delayedRig(t, tidemill.Delay{}, label, r)
	g.learn(t, r, nil)
	delayed := g.withDelay(t, tidemill.Delay{Rows: 100}, label, r)
	back := delayed.withDelay(t, tidemill.Delay{}, label, r)
	if want, a, b := g.clientLoss(t, r), delayed.clientLoss(t, r), back.clientLoss(t, r); a != want || b != want {
		t.Errorf("loss %v; with a delay %v; without it again %v", want, a, b)
	}
}

// A job that is warm-started with a label delay soon stops relying on the newest labels.
func TestWarmStartUnlearnsTheLeak(t *testing.T) {
	const label = tidemill.Binary
	r, more, later, delay := bursts(1, 24_000, label, false), bursts(3, 2000, label, false), bursts(2, 12_000, label, false), tidemill.Delay{Rows: 3000}
	leaky, honest := delayedRig(t, tidemill.Delay{}, label, r), delayedRig(t, delay, label, r)
	leaky.learn(t, r, nil)
	honest.learn(t, r, nil)
	g := leaky.withDelay(t, delay, label, r)
	before, want := g.clientLoss(t, later), honest.clientLoss(t, later)
	if before < 1.3*want {
		t.Fatalf("loss %.4f before the warm start, and %.4f of a job that always had the delay: there is no leak to unlearn", before, want)
	}
	for b := 0; b < more.len(); b += 25 {
		g.round(t, more, [][]int{span(b, b+25)})
	}
	if got := g.clientLoss(t, later); got > 1.15*want {
		t.Errorf("loss %.4f after the warm start, and %.4f of a job that always had the delay", got, want)
	}
}
