package task

import (
	"cmp"

	"github.com/tidemill/tidemill"
)

// A Loss is the way in which predictions are compared with outcomes.
type Loss int

// The kinds of loss.
const (
	// NoLoss means that rows have no outcome to compare with, as in anomaly detection. The user can still name a label
	// column, to measure how well the predictions rank the rows.
	NoLoss Loss = iota
	// LogLoss applies if the prediction holds the probability of each class.
	LogLoss
	// SquaredError applies if the prediction is a number.
	SquaredError
	// OutcomeLogLoss applies if the prediction is the probability of the outcome that the row actually had. The loss is its
	// negative logarithm. There are no classes, and so no accuracy, no thresholds and no constant prediction.
	OutcomeLogLoss
	// GraphLoss applies if only the job's graph can compute the loss. The constant baseline is fitted through that graph.
	GraphLoss
)

// An Objective holds the column that a job predicts, the loss by which the job is measured, and the baseline that it must beat. The
// evaluator, the backtest, the training metrics and the judge (which decides whether a version is published) all use the Objective, so they
// measure a job in the same way.
type Objective struct {
	// Outcome describes the column that the job predicts. If Loss is OutcomeLogLoss, only Outcome.Column is set. The model then predicts
	// the probability of the value that occurred, so every row with a value is scored as a positive example.
	Outcome tidemill.LabelSpec
	Loss    Loss
	// OwnBaselineName names the baseline that the job's model supplies. It is "" if the baseline is a constant.
	OwnBaselineName string
}

// ObjectiveOf returns the objective of a job.
func ObjectiveOf(s *tidemill.Spec) Objective {
	t := Of(s)
	o := Objective{Outcome: s.Label, Loss: t.loss, OwnBaselineName: OwnBaselineName(s)}
	if t.outcome != nil {
		o.Outcome = tidemill.LabelSpec{Column: t.outcome(s)}
	}
	return o
}

// HasConstant reports whether a constant prediction and its loss follow from the labels. If not, the job can be compared only with a
// baseline that its model computes.
func (o Objective) HasConstant() bool { return o.Loss != OutcomeLogLoss && o.Loss != GraphLoss }

// IsBinary reports whether a prediction is the probability of one of two classes.
func (o Objective) IsBinary() bool { return o.Loss == LogLoss && len(o.Outcome.Classes) == 0 }

// Baseline returns the name of the baseline, for messages.
func (o Objective) Baseline() string { return cmp.Or(o.OwnBaselineName, constantBaseline) }

// IsComparable reports whether losses that were measured under o and under other can be compared. It assumes that both were measured on the
// same rows, with the same labels.
func (o Objective) IsComparable(other Objective) bool {
	return (o.HasConstant() && other.HasConstant()) || (o.Loss == other.Loss && o.Outcome.Column == other.Outcome.Column)
}
