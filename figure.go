package tidemill

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/tidemill/tidemill/internal/text/numtext"
)

// A Figure is one measurement of a model, ready to be shown. The page, the commands and Python print it, and compute nothing from it.
type Figure struct {
	Name  string `json:"name"`  // identifies the figure for programs, such as served_loss
	Title string `json:"title"` // its name for readers, such as "served RMSE"
	Unit  string `json:"unit"`  // such as "log loss", "RMSE" or "share"
	// Value and Baseline are in Unit, and are of the same rows. Both are nil while the figure is withheld.
	Value    *float64 `json:"value,omitempty"`
	Baseline *float64 `json:"baseline,omitempty"`
	// Gain is the share by which a loss is below the baseline's. It is nil for other figures.
	Gain    *float64  `json:"gain,omitempty"`
	Version int64     `json:"version,omitempty"` // the serving version; 0 for the baseline, and for the model in training
	Rows    int64     `json:"rows"`
	At      time.Time `json:"at,omitzero"` // the time of the measurement; zero if it is the present

	Text         string `json:"text"`                    // Value as text
	BaselineText string `json:"baseline_text,omitempty"` // Baseline as text, with the name of the baseline unless that is the constant
	Against      string `json:"against,omitempty"`       // the comparison of the two, such as "18 % lower"
	Verdict      string `json:"verdict,omitempty"`       // "better" or "worse" than the baseline; "" if they hardly differ
	Basis        string `json:"basis"`                   // the versions and rows that were measured, and how certain the figure is
}

// Values of Figure.Name. A metric of a task is named "served_" and then its own name.
const (
	FigureServedLoss      = "served_loss"
	FigureScaledError     = "scaled_error"
	FigureAlertRate       = "alert_rate"
	FigureProgressiveLoss = "progressive_loss"
	FigureRecentLoss      = "recent_loss"
)

// UnitShare is the Figure.Unit of a number between 0 and 1.
const UnitShare = "share"

// FindFigure returns the figure with a name, or nil.
func FindFigure(all []Figure, name string) *Figure {
	if at := slices.IndexFunc(all, func(f Figure) bool { return f.Name == name }); at >= 0 {
		return &all[at]
	}
	return nil
}

// SetLosses fills in a loss and the baseline's, which are both in f.Unit, and compares them.
func (f *Figure) SetLosses(loss, baseline float64) {
	f.Value, f.Text = &loss, numtext.Short(loss)
	f.Baseline, f.BaselineText = &baseline, numtext.Short(baseline)
	if baseline <= 0 {
		return
	}
	f.Gain = new(1 - loss/baseline)
	switch percent := int64(math.Round(100 * max(*f.Gain, -1e9))); {
	case percent > 0:
		f.Against, f.Verdict = fmt.Sprintf("%d %% lower", percent), "better"
	case percent < 0:
		f.Against, f.Verdict = numtext.Count(-percent)+" % higher", "worse"
	default:
		f.Against = "same"
	}
}
