package learn

import (
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/jobs"
)

// Metrics measures predictions. The losses are as in tidemill.ServedLoss. A metric is null if it does not apply, or is not known.
type Metrics struct {
	Loss          *float64 `json:"loss"`
	ConstantLoss  *float64 `json:"constant_loss"`
	Accuracy      *float64 `json:"accuracy"`
	AUC           *float64 `json:"auc"`
	RelativeError *float64 `json:"relative_error"` // for a regression, Loss divided by ConstantLoss
}

// servedMetrics returns the metrics of a served loss, which may be nil.
func servedMetrics(s *tidemill.ServedLoss) (m Metrics) {
	if !s.HasLosses() {
		return m
	}
	m.Loss, m.ConstantLoss, m.Accuracy = &s.Loss, &s.Baseline, s.Accuracy
	if auc := tidemill.FindFigure(s.Figures(time.Time{}), "served_auc"); auc != nil {
		m.AUC = auc.Value
	}
	if s.Regression {
		m.RelativeError = new(s.Ratio())
	}
	return m
}

// progressiveMetrics returns the metrics of a report on a job of the given progress.Kind.
func progressiveMetrics(kind string, p jobs.Report) Metrics {
	m := Metrics{Loss: &p.Loss, ConstantLoss: &p.BaselineLoss}
	switch kind {
	case tidemill.Regression:
		m.RelativeError = new(p.Ratio())
	case tidemill.Binary:
		m.AUC, m.Accuracy = &p.AUC, &p.Accuracy
	case tidemill.Multiclass:
		m.Accuracy = &p.Accuracy
	}
	return m
}
