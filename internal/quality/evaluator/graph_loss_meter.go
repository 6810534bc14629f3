package evaluator

import (
	"context"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// graphLossMeter is the Meter of a task with task.GraphLoss.
type graphLossMeter struct {
	evaluator     *Evaluator
	own, constant []float64 // the losses of the rows so far
}

// NewGraphLossMeter returns the Meter of a task with task.GraphLoss. The model computes its losses, and those of the constant that fits
// each batch best.
func NewGraphLossMeter(e *Evaluator) (Meter, error) {
	subject := "model " + e.Version.Model
	switch {
	case e.outputLabel() != nil: // a further output is measured against its own label
		return NewLabelMeter(e)
	case e.Label != "" && e.Spec.Label.Column == "":
		return nil, task.Label.CheckOption(e.Spec, subject, "--label")
	case e.Importance && !e.ImportanceOptional:
		return nil, tidemill.Invalid("%s has no column importance, because it has a loss of its own", "use tidemill explain", subject)
	case e.Quantiles != nil:
		return nil, task.Quantiles.Check(e.Spec, subject)
	}
	e.Importance = false
	return &graphLossMeter{evaluator: e}, nil
}

// Prepare implements Meter.
func (*graphLossMeter) Prepare(*arrow.Schema, *tidemill.LabelSpec) error { return nil }

// Predict implements Meter. It returns the first value of each prediction.
func (m *graphLossMeter) Predict(ctx context.Context, rows arrow.RecordBatch, _, _ []float64) ([]float32, error) {
	e := m.evaluator
	names := []string{predict.LossOutput, predict.ConstantLossOutput}
	if e.Constant {
		names[0] = names[1]
	}
	predictions, outputs, err := e.Named(ctx, rows, slices.Compact(names))
	if err != nil {
		return nil, err
	}
	own, isOwn := outputs[0].(*array.Float64)
	constant, isConstant := outputs[len(outputs)-1].(*array.Float64)
	if !isOwn || !isConstant || own.NullN()+constant.NullN() > 0 {
		return nil, tidemill.Invalid("the model's loss is not finite on a row", "evaluate it on rows with usable targets")
	}
	m.own, m.constant = append(m.own, own.Float64Values()...), append(m.constant, constant.Float64Values()...)
	e.predictions.SetGraphLosses(m.own, m.constant)
	first := make([]float32, rows.NumRows())
	for i := range first {
		first[i] = predictions[i*len(predictions)/len(first)]
	}
	return first, nil
}

// Finish implements Meter.
func (*graphLossMeter) Finish(*Evaluation) {}

// targetReader is the labelReader of a job without a label whose loss reads some columns. A row has the label 0 if it has all of them.
type targetReader struct{ columns []string }

func (r targetReader) Read(rows arrow.RecordBatch) (labels, weights []float64, err error) {
	labels = make([]float64, rows.NumRows())
	for _, name := range r.columns {
		for _, at := range rows.Schema().FieldIndices(name) {
			for i := range labels {
				if rows.Column(at).IsNull(i) {
					labels[i] = math.NaN()
				}
			}
		}
	}
	return labels, nil, nil
}
