package evaluator

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// measuredSpec returns a spec with the label and the loss of the output that is measured.
func (e *Evaluator) measuredSpec() *tidemill.Spec {
	if e.outputLabel() != nil {
		return &tidemill.Spec{Label: e.measuredLabel()}
	}
	return e.Spec
}

// setBaseline gives the scored rows the answers of the baseline that the gate compares the version with.
func (e *Evaluator) setBaseline() {
	own, _ := e.meter.(BaselineMeter)
	switch {
	case e.objective.Loss == task.NoLoss, e.objective.Loss == task.GraphLoss:
	case own != nil && own.Baseline() != nil:
		e.predictions.SetBaseline(own.Baseline())
	case e.Constant:
		e.predictions.SetBaseline(nil)
	default:
		s := e.measuredSpec()
		labels, weights := e.predictions.LabelsAndWeights()
		baseline, known := predict.BaselineOfVersion(s, &e.Version), len(labels)
		if baseline == nil || s != e.Spec { // it then learns each label after its row
			baseline, known = predict.NewEmptyBaseline(s, labels), 0
		}
		e.predictions.SetBaselineLosses(baseline.Losses(labels, weights, known))
	}
}
