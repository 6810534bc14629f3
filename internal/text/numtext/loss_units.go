package numtext

import "math"

// LossUnit converts losses to the unit in which people read them. A regression's loss is half the squared error
// internally, and is shown as the RMSE.
type LossUnit struct {
	Regression bool
	Other      string // the name of a loss that is neither log loss nor squared error, or ""
}

// Name returns the name of the unit.
func (u LossUnit) Name() string {
	if u.Regression {
		return "RMSE"
	}
	if u.Other != "" {
		return u.Other
	}
	return "loss"
}

// Metric is like Name, but says "log loss" in full.
func (u LossUnit) Metric() string {
	if u == (LossUnit{}) {
		return "log loss"
	}
	return u.Name()
}

// Mean returns the name of the unit for a mean over rows.
func (u LossUnit) Mean() string {
	if u.Regression {
		return "RMSE"
	}
	return "mean loss"
}

// LossForDisplay converts a mean loss.
func (u LossUnit) LossForDisplay(loss float64) float64 {
	if u.Regression {
		return math.Sqrt(2 * max(0, loss))
	}
	return loss
}

// LossRatioForDisplay converts the ratio of two mean losses.
func (u LossUnit) LossRatioForDisplay(ratio float64) float64 {
	return u.LossForDisplay(ratio) / u.LossForDisplay(1)
}

// Gain converts the share by which one mean loss is below another.
func (u LossUnit) Gain(gain float64) float64 { return 1 - u.LossRatioForDisplay(1-gain) }
