package auto

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

func binaryRig(t *testing.T, former tidemill.Former, delay tidemill.Delay, r *rows) *rig {
	t.Helper()
	return newRigOf(t, &tidemill.Spec{Former: former, Label: tidemill.LabelSpec{Type: tidemill.Binary, Delay: delay}}, r, 1, 1)
}

// A column keeps its pairs unless it has changed its value at most once. That holds for numbers and for categories.
func TestPassingColumnsHaveNoPairs(t *testing.T) {
	const n = 2500
	random := rand.New(rand.NewPCG(1, 2))
	for name, c := range map[string]struct {
		value   func(row int) int
		passing bool
	}{
		"constant":              {func(int) int { return 3 }, true},
		"months":                {func(row int) int { return row / 1300 }, true},
		"months with late rows": {func(row int) int { return (row + random.IntN(20)) / 1300 }, true},
		"weeks":                 {func(row int) int { return row / 300 }, false},
		"day and night":         {func(row int) int { return row / 100 % 2 }, false},
		"constant at first":     {func(row int) int { return min(1, row/300) * random.IntN(2) }, false},
	} {
		r := &rows{width: 2, fields: 2}
		for row := range n {
			value := c.value(row)
			r.numbers = append(r.numbers, float32(value), random.Float32())
			r.ids = append(r.ids, uint64(value), random.Uint64N(5))
			r.labels = append(r.labels, float32(random.IntN(2)))
		}
		g := binaryRig(t, tidemill.Former{}, tidemill.Delay{Forever: true}, r)
		g.learn(t, r, nil)
		l, pairs := g.learned.(*learnedState), 0
		for _, pair := range l.pairs[:l.chosen] {
			if !isPairPruned(pair) && pair[1] != l.plan.constantColumn() {
				pairs++
			}
		}
		if want := map[bool]int{true: 1, false: 6}[c.passing]; pairs != want {
			t.Errorf("%s: %d pairs, want %d", name, pairs, want)
		}
	}
}

// A burst lasts for 400 s, and labels take 300 s. Without lagged averages, training sees the first labels of a burst, which no client does.
func TestLaggedAveragesLowerAClientsLoss(t *testing.T) {
	r, later, delay := bursts(1, 12_000, tidemill.Binary, false), bursts(2, 12_000, tidemill.Binary, false), tidemill.Delay{Time: 5 * time.Minute}
	plain, lagged := binaryRig(t, tidemill.Former{NoLaggedAverages: true}, delay, r), binaryRig(t, tidemill.Former{}, delay, r)
	plain.learn(t, r, nil)
	lagged.learn(t, r, nil)
	if without, with := plain.clientLoss(t, later), lagged.clientLoss(t, later); with > 0.9*without {
		t.Errorf("a client's loss is %.4f, and %.4f without lagged averages", with, without)
	}
}
