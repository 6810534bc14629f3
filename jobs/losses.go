package jobs

import (
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// Figure returns the loss of a report on the newest examples.
func (r Report) Figure(u numtext.LossUnit) tidemill.Figure {
	f := tidemill.Figure{
		Name: tidemill.FigureProgressiveLoss, Title: "progressive " + u.Metric(), Unit: u.Metric(), Rows: r.Examples,
		Basis: fmt.Sprintf("the model in training, on the newest %s rows, each predicted just before it was trained on", numtext.Count(r.Examples)),
	}
	f.SetLosses(u.LossForDisplay(r.Loss), u.LossForDisplay(r.BaselineLoss))
	return f
}

// A Report summarizes progressive validation. All fields except Examples are weighted. Fields that do not apply to the
// label type are zero.
type Report struct {
	Examples         int64   `json:"examples"`
	Loss             float64 `json:"loss"`
	BaselineLoss     float64 `json:"baseline_loss"`
	PriorLoss        float64 `json:"prior_loss"`         // loss of the constant that fits these examples best in hindsight
	NE               float64 `json:"normalized_entropy"` // normalized entropy, Loss / PriorLoss (He et al., ADKDD 2014)
	AUC              float64 `json:"auc"`
	Accuracy         float64 `json:"accuracy"`
	NoChangeAccuracy float64 `json:"no_change_accuracy"`
	Calibration      float64 `json:"calibration"` // sum of the scores divided by the sum of the labels
}

// Ratio returns Loss as a share of BaselineLoss, or 0 if the baseline makes no error.
func (r Report) Ratio() float64 {
	if r.BaselineLoss <= 0 {
		return 0
	}
	return r.Loss / r.BaselineLoss
}

// Reign holds the mean losses of the serving version and of the constant baseline on the newest rows.
type Reign struct {
	Version  int64   `json:"version"`
	Rows     int64   `json:"rows"`
	Loss     float64 `json:"loss"`
	Constant float64 `json:"constant_loss"`
}
