package predict

import (
	"math"
	"testing"

	"github.com/tidemill/tidemill"
)

// The baseline of a quantile loss is that quantile of the recent labels.
func TestBaselineMinimizesTheLossOfTheJob(t *testing.T) {
	labels := make([]float32, 3*fitRows)
	for i := range labels {
		labels[i] = float32(i * 37 % 100)
		if i < fitRows {
			labels[i] += 300
		}
	}
	for _, c := range []struct {
		a    tidemill.Architecture
		want float64
	}{{tidemill.Architecture{Loss: "quantile", Quantile: 0.9}, 89.5}, {tidemill.Architecture{Loss: "huber"}, 49.5}} {
		s := &tidemill.Spec{Label: tidemill.LabelSpec{Type: tidemill.Regression}, Architecture: c.a}
		baseline := NewBaselineFromValues(s, []float32{0}, 0)
		baseline.Losses(labels, nil, 0)
		if got := float64(baseline.Values()[0]); math.Abs(got-c.want) > 0.6 {
			t.Errorf("loss %s: the baseline is %v, want %v", c.a.Loss, got, c.want)
		}
	}
}
