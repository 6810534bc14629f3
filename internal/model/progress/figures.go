package progress

import (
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
