package optim

import (
	"math"
	"testing"

	"github.com/tidemill/tidemill"
)

// Weight decay is no part of the gradient, so Adam does not normalize it.
func TestWeightDecayIsDecoupled(t *testing.T) {
	r, err := New(tidemill.OptimizerChoice{Kind: tidemill.Adam, LR: 0.1, WeightDecay: 0.5})
	if err != nil {
		t.Fatal(err)
	}
	for rule, rate := range map[Rule]float64{r: 0.1, Rescaled{Rule: r, Factor: 0.5}: 0.05} {
		want := 0.0
		for step, got := range sequence(rule, 3, 3, 3) {
			if want = want*(1-rate*0.5) - rate; math.Abs(float64(got)-want) > 1e-5 {
				t.Errorf("at a rate of %v, step %d gives %v, want %v", rate, step, got, want)
			}
		}
	}
}
