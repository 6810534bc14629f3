package autospec

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/tidemill/tidemill"
)

// A value that keeps 0.9 of the one before has known correlations.
func TestAutocorrelation(t *testing.T) {
	r, values := rand.New(rand.NewPCG(1, 2)), make([]float64, 100_000)
	for i := 1; i < len(values); i++ {
		values[i] = 0.9*values[i-1] + r.NormFloat64()
	}
	for _, c := range []struct {
		lag, window int
		want        float64
	}{{1, 1, 0.9}, {5, 1, math.Pow(0.9, 5)}, {1, 2, (0.9 + 0.81) / math.Sqrt(2+2*0.9)}, {200, 8, 0}, {len(values), 1, 0}} {
		if got := autocorrelation(values, c.lag, c.window); !(math.Abs(got-c.want) < 0.02) {
			t.Errorf("%+v: %.3f", c, got)
		}
	}
	if got := autocorrelation([]float64{0.1, 0.1, 0.1}, 1, 1); got != 0 {
		t.Errorf("constant values give %v", got)
	}
}

// Classes are not numbers: a cycle through them is no dependence that a window over recent labels could use, and runs are.
func TestDependenceOfClasses(t *testing.T) {
	label := &tidemill.LabelSpec{Type: tidemill.Multiclass, Classes: []string{"a", "b", "c", "d", "e", "f", "g"}}
	cycle, runs := make([]float64, 7000), make([]float64, 7000)
	for i := range cycle {
		cycle[i], runs[i] = float64(i%7), float64(i/100%7)
	}
	if inCycle, inRuns := explainedByEarlierLabels(label, cycle, 1), explainedByEarlierLabels(label, runs, 1); inCycle > 0.01 || inRuns < 0.9 {
		t.Errorf("earlier labels explain %.2f of a cycle, and %.2f of runs", inCycle, inRuns)
	}
}
