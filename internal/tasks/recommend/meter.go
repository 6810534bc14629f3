package recommend

import "github.com/tidemill/tidemill/internal/quality/evaluator"

// NewMeter implements tasks.Code.
func (Task) NewMeter(e *evaluator.Evaluator) (evaluator.Meter, error) {
	return evaluator.NewLabelMeter(e)
}
