package engine

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/tidemill/tidemill"
)

func jobWithLoss(label string, a tidemill.Architecture) *tidemill.Spec {
	return &tidemill.Spec{Label: tidemill.LabelSpec{Type: label}, Architecture: a}
}

// The expected values are those of Keras 3.16, apart from the Poisson loss's term without the prediction.
func TestRowLossesAreThoseOfKeras(t *testing.T) {
	focal := &tidemill.CrossEntropy{Gamma: 2, Smoothing: 0.1, ClassWeights: []float64{1, 4, 1}}
	for _, c := range []struct {
		a          tidemill.Architecture
		prediction []float32
		y          float32
		want       float64
	}{
		{tidemill.Architecture{Loss: LossAbsolute}, []float32{0.5}, 3, 2.5},
		{tidemill.Architecture{Loss: LossQuantile, Quantile: 0.9}, []float32{0.5}, 3, 2.25},
		{tidemill.Architecture{Loss: LossQuantile, Quantile: 0.9}, []float32{4}, 3, 0.1},
		{tidemill.Architecture{Loss: LossLogCosh}, []float32{0.5}, 3, 1.813568},
		{tidemill.Architecture{Loss: LossPoisson}, []float32{0.5}, 3, 2.579441 - 3 + 3*math.Log(3)},
		{tidemill.Architecture{Loss: LossSquaredLog}, []float32{0.5}, 3, 0.962026},
		{tidemill.Architecture{Loss: LossPercentage}, []float32{0.5}, 3, 83.33333},
		{tidemill.Architecture{Loss: LossHinge}, []float32{0.5}, 0, 1.5},
		{tidemill.Architecture{Loss: LossSquaredHinge}, []float32{0.5}, 1, 0.25},
		{tidemill.Architecture{Loss: LossLogistic, CrossEntropy: focal}, []float32{0.3}, 1, 4 * 0.5371275},
		{tidemill.Architecture{Loss: LossSoftmax, CrossEntropy: focal}, []float32{0.2, 0.3, 0.5}, 1, 4 * 0.5907278},
	} {
		if got := RowLoss(jobWithLoss("", c.a), c.prediction, c.y); math.Abs(got-c.want) > 1e-5*c.want {
			t.Errorf("%s of %v for the label %v is %v, want %v", c.a.Loss, c.prediction, c.y, got, c.want)
		}
	}
}

// No constant on a fine grid has a lower loss than the one that the search finds.
func TestBestConstantBeatsAGrid(t *testing.T) {
	const seed = 1
	r := rand.New(rand.NewPCG(seed, 0))
	for _, loss := range append(GraphLosses(), LossHuber, LossLogistic) {
		s := jobWithLoss(tidemill.Regression, tidemill.Architecture{Loss: loss, Quantile: 0.9})
		labels, weights := make([]float32, 200), make([]float64, 200)
		for i := range labels {
			labels[i], weights[i] = float32(r.ExpFloat64()), r.Float64()
		}
		if loss == LossLogistic || loss == LossHinge || loss == LossSquaredHinge {
			labels, weights = []float32{0, 1}, []float64{0.98, 0.02}
		}
		if loss == LossLogistic {
			s.Architecture.CrossEntropy = &tidemill.CrossEntropy{Gamma: 2}
		}
		constant, least := BestConstant(s, labels, weights)
		for c := float32(-1); c < 5; c += 0.01 {
			sum, total := 0.0, 0.0
			for i, y := range labels {
				sum += weights[i] * RowLoss(s, []float32{c}, y)
				total += weights[i]
			}
			if sum/total < least*(1-1e-5) {
				t.Fatalf("seed %d, %s: %v has the loss %v, and %v has %v", seed, loss, constant, least, c, sum/total)
			}
		}
	}
}

func TestBestConstantOfWeightedClasses(t *testing.T) {
	s := jobWithLoss(tidemill.Multiclass, tidemill.Architecture{CrossEntropy: &tidemill.CrossEntropy{ClassWeights: []float64{1, 1, 8}}})
	got, _ := BestConstant(s, []float32{0, 1, 2}, []float64{6, 2, 1})
	for k, want := range []float64{6. / 16, 2. / 16, 8. / 16} {
		if math.Abs(float64(got[k])-want) > 1e-3 {
			t.Errorf("class %d has the probability %v, want %v", k, got[k], want)
		}
	}
}
