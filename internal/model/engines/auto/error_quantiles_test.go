package auto

import (
	"math"
	"math/rand/v2"
	"testing"
)

// The quantiles hold their share of the labels for small and for large predictions, although the errors grow with the
// prediction, are skewed, and were ten times as large at first.
func TestQuantilesAreCalibrated(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	s := &stepper{plan: &paramLayout{}, view: &stateForSteppers{plan: &paramLayout{}, errors: new(errorHistograms), heads: []classFittedWeights{{least: -1}}}}
	levels, quantiles := []float64{0.025, 0.1, 0.5, 0.9, 0.975}, make([]float64, 5)
	var below [2][5]float64
	var rows [2]float64
	for i := range 30_000 {
		prediction := 10 + 90*r.Float64()
		miss := prediction / 10 * (r.ExpFloat64() - 1)
		if i < 100 {
			miss *= 10
		}
		s.Quantiles(quantiles, []float32{float32(prediction)}, levels)
		if math.IsNaN(quantiles[0]) != (i < leastErrors) {
			t.Fatalf("row %d has the quantiles %v", i, quantiles)
		}
		large := int(prediction / 55)
		if i >= 2000 {
			rows[large]++
			for k, q := range quantiles {
				if prediction+miss <= q {
					below[large][k]++
				}
			}
		}
		s.view.errors.add(prediction, prediction+miss, 1)
	}
	for large := range below {
		for k, level := range levels {
			if share := below[large][k] / rows[large]; math.Abs(share-level) > 0.02 {
				t.Errorf("half %d: %.3f of the labels are below the quantile %v", large, share, level)
			}
		}
	}
}
