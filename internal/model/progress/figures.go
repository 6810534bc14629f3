package progress

import (
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// LossUnit returns the unit of a job's progressive losses. For a regression that is always the RMSE.
func LossUnit(s *tidemill.Spec) numtext.LossUnit {
	if Kind(s) == tidemill.Regression {
		return numtext.LossUnit{Regression: true}
	}
	return engine.LossUnit(s)
}

// Figure returns the loss of a report on the newest examples.
func (r Report) Figure(u numtext.LossUnit) tidemill.Figure {
	f := tidemill.Figure{
		Name: tidemill.FigureProgressiveLoss, Title: "progressive " + u.Metric(), Unit: u.Metric(), Rows: r.Examples,
		Basis: fmt.Sprintf("the model in training, on the newest %s rows, each predicted just before it was trained on", numtext.Count(r.Examples)),
	}
	f.SetLosses(u.LossForDisplay(r.Loss), u.LossForDisplay(r.BaselineLoss))
	return f
}

// Figure returns the rate of alerts, with the budget as its baseline.
func (a *AnomalyAlertStats) Figure() tidemill.Figure {
	f := tidemill.Figure{
		Name: tidemill.FigureAlertRate, Title: "alert rate", Unit: tidemill.UnitShare, Rows: a.Rows, Text: "–",
		Baseline: new(a.Budget.Share()), BaselineText: "budget " + FormatAlertRate(a.Budget.Share()),
		Basis: fmt.Sprintf("on the newest %s rows; alerts in all: %s", numtext.Count(a.Rows), numtext.Count(a.AllAlerts)),
	}
	if a.Rows > 0 {
		f.Value, f.Text = new(a.ShareOfRows()), FormatAlertRate(a.ShareOfRows())
		f.Against = numtext.Rounded(a.ShareOfRows()/a.Budget.Share(), 2) + " × budget"
	}
	return f
}
