package auto

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// A change is a kind of concept drift. Its draw function returns the label of a row with six numbers and four
// categories, before or after the drift.
type change struct {
	name, label string
	draw        func(r *rand.Rand, x []float32, ids []uint64, after bool) float32
}

func coin(r *rand.Rand, p float64) float32 {
	if r.Float64() < p {
		return 1
	}
	return 0
}

// effect is a fixed number between -1 and 1 for each id and salt.
func effect(id, salt uint64) float64 { return float64(tidemill.Mix(id*golden+salt)>>11)/(1<<52) - 1 }

func pick[T any](after bool, was, is T) T {
	if after {
		return is
	}
	return was
}

func inBox(x []float32) bool {
	return x[0] > .6 && x[1] < .5 && x[2] > .3 || x[0] < .3 && x[1] > .6 && x[2] < .6
}

var changes = []change{
	{"three other numbers act together", tidemill.Binary, func(r *rand.Rand, x []float32, _ []uint64, after bool) float32 {
		return coin(r, pick(inBox(pick(after, x, x[3:])), .1, .9))
	}},
	{"other numbers in a linear term", tidemill.Binary, func(r *rand.Rand, x []float32, _ []uint64, after bool) float32 {
		x = pick(after, x, x[3:])
		return coin(r, sigmoid(float64(4*x[0]-4*x[1]+2*x[2]-1)))
	}},
	{"another pair of categories", tidemill.Binary, func(r *rand.Rand, _ []float32, ids []uint64, after bool) float32 {
		pair := pick(after, ids, ids[1:])
		return coin(r, sigmoid(3*effect(pair[0]*20+pair[1], 1)))
	}},
	{"ids get new effects", tidemill.Binary, func(r *rand.Rand, _ []float32, ids []uint64, after bool) float32 {
		return coin(r, sigmoid(3*effect(ids[3], pick[uint64](after, 2, 3))))
	}},
	{"an interaction is added", tidemill.Binary, func(r *rand.Rand, x []float32, _ []uint64, after bool) float32 {
		return coin(r, sigmoid(float64(4*x[0]-2+pick(after, 0, 16*(x[3]-.5)*(x[4]-.5)))))
	}},
	{"positives become rare", tidemill.Binary, func(r *rand.Rand, x []float32, _ []uint64, after bool) float32 {
		return coin(r, sigmoid(float64(4*x[0]-4*x[1]-pick[float32](after, 0, 4))))
	}},
	{"level, relation and a column move", tidemill.Regression, func(r *rand.Rand, x []float32, _ []uint64, after bool) float32 {
		y := pick(after, 4*x[0]*x[1], 5+6*x[3]*x[4]) + float32(r.NormFloat64())
		x[5] += pick[float32](after, 0, 3)
		return y
	}},
}

// stream returns rows from before the change, and then rows from after it.
func (c change) stream(seed uint64, before, after int) *rows {
	random, r := rand.New(rand.NewPCG(seed, 5)), &rows{width: 6, fields: 4}
	for i := range before + after {
		x, ids := make([]float32, r.width), []uint64{random.Uint64N(20), random.Uint64N(20), random.Uint64N(20), random.Uint64N(1000)}
		for j := range x {
			x[j] = random.Float32()
		}
		r.labels = append(r.labels, c.draw(random, x, ids, i >= before))
		r.numbers, r.ids = append(r.numbers, x...), append(r.ids, ids...)
	}
	return r
}

// An old job adapts to drift about as fast as a young job. The long run uses a million rows and all kinds of drift.
func TestOldJobAdapts(t *testing.T) {
	age, kinds := 150_000, []change{changes[0], changes[3]}
	testrun.SkipUnlessSlow(t, "it trains 500,000 rows")
	if testrun.IsLongTier() {
		age, kinds = 1_000_000, changes
	}
	for _, c := range kinds {
		t.Run(c.name, func(t *testing.T) {
			lossAt := func(age int) float64 {
				r := c.stream(1, age, 40_960)
				g := delayedRig(t, tidemill.Delay{}, c.label, r)
				g.learn(t, r, nil)
				return g.clientLoss(t, c.stream(2, 0, 20_000))
			}
			young, old := lossAt(20_000), lossAt(age)
			t.Logf("young %.4f, old %.4f: %.3f", young, old, old/young)
			if old > 1.03*young {
				t.Error("the old job is more than 3 % behind")
			}
		})
	}
}

// A restart gives a column pair new ids, even if the pair's second column restarts at the same row.
func TestRestartsAtOneRow(t *testing.T) {
	r := changes[2].stream(1, 300, 0)
	g := delayedRig(t, tidemill.Delay{}, tidemill.Binary, r)
	g.learn(t, r, nil)
	l, s := g.learned.(*learnedState), g.m.NewStepper().(*stepper)
	s.view = l.stateForSteppers
	firstPair := func() uint64 {
		in := s.Derive(r.inputs(span(0, 1)))
		return in.IDs[in.Offsets[l.plan.columns]]
	}
	was := firstPair()
	l.assignNewFieldIDs(int(l.pairs[0][1]))
	l.assignNewFieldIDs(l.plan.columns)
	if firstPair() == was {
		t.Error("the pair has its former id")
	}
}

// The detector is silent on a steady loss, and fires within three blocks of a rise.
func TestRise(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	var r lossRiseDetector
	fired := func(blocks int, p float64) bool {
		for range blocks * riseRows {
			r.sum += float64(coin(random, p))
			if r.endBatch(1) {
				return true
			}
		}
		return false
	}
	if fired(2000, .2) || fired(100, .1) {
		t.Error("a steady or falling loss counts as a rise")
	}
	if !fired(3, .3) {
		t.Error("a rise is missed")
	}
}

// On a stream that changes all the time, a job first spends its saved renewals (resets of its age), and then gets one
// for each renewEvery rows.
func TestRenewalsHaveABudget(t *testing.T) {
	l := delayedRig(t, tidemill.Delay{}, tidemill.Binary, &rows{width: 1}).learned.(*learnedState)
	const total, step = 10 * renewEvery, 1 << 16
	renewals := 0
	for l.rows = step; l.rows <= total; l.rows += step {
		born := l.born
		l.schedule.seen = l.rows
		l.resetJobAge()
		if l.born != born {
			renewals++
		}
	}
	if want := renewSaved + total/renewEvery - 1; renewals != want {
		t.Errorf("%d renewals, want %d", renewals, want)
	}
}

// A job is restored from snapshots repeatedly while drift resets its age and some of its columns. It ends with the same
// bits as an uninterrupted job.
func TestRestoredAcrossARenewal(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it trains 150,000 rows")
	r, delay := changes[0].stream(1, 36_000, 12_000), tidemill.Delay{Rows: 500}
	g, restored := delayedRig(t, delay, tidemill.Binary, r), delayedRig(t, delay, tidemill.Binary, r)
	reload := func(from *rig, p *paramLayout) (*learnedState, []byte) {
		whole, _ := from.learned.AppendBinary(nil)
		recent, _ := from.learned.(*learnedState).AppendRecent(nil)
		l, err := decodeLearnedState(p, whole)
		if err == nil {
			err = l.LoadRecent(recent)
		}
		if err != nil {
			t.Fatal(err)
		}
		return l, append(whole, recent...)
	}
	for b := 0; b < r.len(); b += 40 {
		if b >= 36_000 && b%1000 == 0 {
			restored.learned, _ = reload(restored, restored.m.plan)
		}
		for _, job := range []*rig{g, restored} {
			job.round(t, r, [][]int{span(b, b+40)})
		}
	}
	l, want := reload(g, g.m.plan)
	if _, got := reload(restored, g.m.plan); l.born == 0 || !bytes.Equal(got, want) {
		t.Errorf("born at row %d; the same state: %v", l.born, bytes.Equal(got, want))
	}
	// Only columns that do not predict the label may restart: the three numbers that lost their effect, and the ids
	// that never had one.
	if len(l.restarts) == 0 || slices.Contains(l.restarts[:3], 0) || slices.Max(l.restarts[3:9]) > 0 {
		t.Errorf("the columns restarted at rows %v", l.restarts)
	}
	// A warm start without the delay keeps the columns' ids.
	if plain, _ := reload(g, delayedRig(t, tidemill.Delay{}, tidemill.Binary, r).m.plan); !slices.Equal(plain.restarts, l.restarts) {
		t.Errorf("a warm start has the restarts %v instead of %v", plain.restarts, l.restarts)
	}
}
