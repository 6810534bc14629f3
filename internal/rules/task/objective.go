package task

import (
	"cmp"

	"github.com/tidemill/tidemill"
)

// A Loss is the way in which predictions are compared with outcomes.
type Loss int

// The losses.
const (
	// NoLoss: rows have no outcome. A label of the user's choice can still measure how the predictions rank them.
	NoLoss Loss = iota
	// LogLoss: the prediction holds the probability of each class.
	LogLoss
	// SquaredError: the prediction is a number.
	SquaredError
	// OutcomeLogLoss: the prediction is the probability of the row's own outcome, and the loss is its negative logarithm. There are
	// no classes, and so no accuracy, no thresholds and no constant prediction.
	OutcomeLogLoss
)

// An Objective says what a job predicts, how that is measured, and what it must beat. The evaluator, the backtest, the judge and
// the progress of a job all measure by it.
type Objective struct {
	// Outcome describes the predicted column. With OutcomeLogLoss it has only a Column, and each row with a value there counts as
	// having the label 1.
	Outcome tidemill.LabelSpec
	Loss    Loss
	// OwnBaseline names the baseline that the job's model supplies. It is "" if the baseline is a constant.
	OwnBaseline string
}

// ObjectiveOf returns the objective of a job.
func ObjectiveOf(s *tidemill.Spec) Objective {
	t := Of(s)
	o := Objective{Outcome: s.Label, Loss: t.loss, OwnBaseline: OwnBaselineName(s)}
	if t.outcome != nil {
		o.Outcome = tidemill.LabelSpec{Column: t.outcome(s)}
	}
	return o
}

// HasConstant reports whether a constant prediction has a loss. If not, the model's own baseline is the only one.
func (o Objective) HasConstant() bool { return o.Loss != OutcomeLogLoss }

// Baseline returns the name of the baseline, for messages.
func (o Objective) Baseline() string { return cmp.Or(o.OwnBaseline, constantBaseline) }

// IsComparable reports whether the losses of two objectives can be compared, provided that their labels are equal row by row.
func (o Objective) IsComparable(other Objective) bool {
	return (o.HasConstant() && other.HasConstant()) || (o.Loss == other.Loss && o.Outcome.Column == other.Outcome.Column)
}
