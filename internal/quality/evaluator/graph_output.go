package evaluator

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
)

// This file evaluates one of a graph's additional outputs in place of its main prediction.

// measuredLabel returns the label of the output that is measured.
func (e *Evaluator) measuredLabel() tidemill.LabelSpec {
	if l := e.outputLabel(); l != nil {
		return l.Label()
	}
	return e.Spec.Label
}

// outputLabel returns the label of the output that Options.Output names, or nil if Spec.MoreLabels has none for it.
func (e *Evaluator) outputLabel() *tidemill.OutputLabel {
	at := slices.IndexFunc(e.Spec.MoreLabels, func(l tidemill.OutputLabel) bool { return l.Name == e.Output })
	if at < 0 {
		return nil
	}
	return &e.Spec.MoreLabels[at]
}

// selectOutput checks Options.Output, and makes e.Predict return that output.
func (e *Evaluator) selectOutput() error {
	switch k := e.Spec.Architecture.OutputIndex(e.Output); {
	case e.Output == "":
		e.noteOtherOutputs()
	case k == 0 || e.Output == predict.PredictionOutput:
	case k < 0:
		return predict.ErrNoGraphOutput(e.Spec, e.Output)
	case e.outputLabel() == nil:
		return tidemill.Invalid("output %q of model %s has no label", "evaluate an output that has a loss", e.Output, e.Version.Model)
	case e.Constant:
		remedy := fmt.Sprintf("name a version, as in %s@%d", e.Version.Model, e.Version.Number)
		return tidemill.Invalid("model %s has no output %q while the constant baseline answers in its place", remedy, e.Version.Model, e.Output)
	default:
		e.Predict = e.predictOutput
	}
	return nil
}

// noteOtherOutputs adds a note if the graph has additional outputs that can be evaluated.
func (e *Evaluator) noteOtherOutputs() {
	var names []string
	for _, l := range e.Spec.MoreLabels {
		names = append(names, l.Name)
	}
	if names != nil {
		e.AddNote("these are the metrics of output %s; evaluate --output NAME measures the others: %s", e.Spec.Architecture.Outputs[0].Name, strings.Join(names, ", "))
	}
}

// predictOutput returns the values of Options.Output, as [rows × width].
func (e *Evaluator) predictOutput(ctx context.Context, rows arrow.RecordBatch) ([]float32, error) {
	_, columns, err := e.Named(ctx, rows, []string{e.Output})
	if err != nil {
		return nil, err
	}
	values := columns[0]
	if values.NullN() > 0 {
		return nil, tidemill.Invalid("output %q is not finite for some rows", "their input values are too large for the model", e.Output)
	}
	if lists, ok := values.(array.ListLike); ok {
		values = lists.ListValues()
	}
	numbers, ok := values.(*array.Float32)
	if !ok {
		return nil, fmt.Errorf("output %q has the type %s: %w", e.Output, values.DataType(), tidemill.ErrCorrupt)
	}
	return numbers.Float32Values(), nil
}
