package engine

import (
	"math"
	"testing"

	"github.com/tidemill/tidemill"
)

func TestPredictionLosses(t *testing.T) {
	nan := float32(math.NaN())
	for _, c := range []struct {
		loss                string
		predictions, labels []float32
		want                []float64
	}{
		{LossSquared, []float32{1, 1}, []float32{4, nan}, []float64{4.5, 0}},
		{LossHuber, []float32{1, 1}, []float32{4, 1.5}, []float64{2.5, 0.125}},
		{LossLogistic, []float32{0.5, 1, 0}, []float32{1, 0, 0}, []float64{math.Ln2, -math.Log(minProbability), 0}},
		{LossSoftmax, []float32{0.25, 0.75, 1, 0}, []float32{0, 1}, []float64{2 * math.Ln2, -math.Log(minProbability)}},
	} {
		got := make([]float32, len(c.labels))
		PredictionLosses(got, &tidemill.Spec{Architecture: tidemill.Architecture{Loss: c.loss}}, c.predictions, c.labels)
		for i, want := range c.want {
			if !(math.Abs(float64(got[i])-want) < 1e-5) {
				t.Errorf("%s: the losses are %v, want %v", c.loss, got, c.want)
			}
		}
	}
}
