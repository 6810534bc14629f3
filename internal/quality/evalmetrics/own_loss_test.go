package evalmetrics

import (
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// A high quantile has a larger RMSE than the mean, and a lower loss.
func TestOwnLoss(t *testing.T) {
	job := &tidemill.Spec{Label: tidemill.LabelSpec{Type: tidemill.Regression, Offset: 100}}
	job.Architecture = tidemill.Architecture{Kind: tidemill.Graph, Loss: engine.LossQuantile, Quantile: 0.9}
	s := New(job.Label)
	s.UseLossOf(job)
	for _, label := range []float64{100, 110} {
		if err := s.Add(label, 1, []float32{10}); err != nil {
			t.Fatal(err)
		}
	}
	s.SetBaseline([]float32{5, 5})
	r := s.Result()
	wantClose(t, "the loss", r.OwnLoss.Value, 0.5)
	wantClose(t, "the baseline's loss", *r.OwnLoss.Baseline, 2.5)
	if r.OwnLoss.Unit != "0.9 quantile loss" || !r.OwnLoss.IsOther() || r.BaselineRMSE != nil || *r.RMSE < *r.ConstantRMSE {
		t.Errorf("%+v, %+v", r, r.OwnLoss)
	}
}

func TestTypedThreshold(t *testing.T) {
	curve := sheetOf(t, []float64{1, 0, 1, 0}, []float64{1, 1, 1, 1}, []float32{.9, .35, .3, .1}).ThresholdCurve()
	c := curve.Choose(Goal{AtLeast, 0.35}, 1000)
	if p := c.Threshold; p.At != 0.35 || p.Precision != 0.5 || p.Recall != 0.5 || *c.AlertsPerDay != 500 {
		t.Errorf("%+v, %v alerts per day", p, *c.AlertsPerDay)
	}
	if c := curve.Choose(Goal{AtLeast, 0.95}, 1000); c.Threshold != nil || *c.AlertsPerDay != 0 {
		t.Errorf("above all predictions: %+v", c)
	}
}
