package evaluator

import (
	"context"
	"fmt"
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// likelihoodMeter is the Meter of a task with task.OutcomeLogLoss.
type likelihoodMeter struct {
	evaluator *Evaluator
	measure   evalmetrics.TaskMeasure
	sums      evalmetrics.TaskSums
	baseline  []float32
	// observations has one entry for each row if the rows are grouped, because their bins are known only at the end.
	observations []evalmetrics.Observation
}

// NewLikelihoodMeter returns the Meter of a task with task.OutcomeLogLoss. It measures the baseline's loss and the task's own metrics,
// and refuses the options that need a label.
func NewLikelihoodMeter(e *Evaluator, measure evalmetrics.TaskMeasure) (Meter, error) {
	subject := "model " + e.Version.Model
	switch {
	case e.Label != "":
		return nil, task.Label.CheckOption(e.Spec, subject, "--label")
	case len(e.Goals) > 0:
		return nil, task.Label.CheckOption(e.Spec, subject, "--precision, --recall and --share")
	case e.Importance && !e.ImportanceOptional:
		return nil, task.Label.CheckOption(e.Spec, subject, "--importance")
	case e.Quantiles != nil:
		return nil, task.Quantiles.Check(e.Spec, subject)
	}
	e.Importance = false
	return &likelihoodMeter{evaluator: e, measure: measure, sums: measure.NewSums()}, nil
}

// Prepare implements Meter.
func (*likelihoodMeter) Prepare(*arrow.Schema, *tidemill.LabelSpec) error { return nil }

// Predict implements Meter.
func (m *likelihoodMeter) Predict(ctx context.Context, rows arrow.RecordBatch, _, _ []float64) ([]float32, error) {
	predictions, outputs, err := m.evaluator.Named(ctx, rows, append([]string{predict.BaselineOutput}, m.measure.Outputs()...))
	if err != nil {
		return nil, err
	}
	baseline, ok := outputs[0].(*array.Float64)
	if !ok {
		return nil, fmt.Errorf("the output %s has the type %s", predict.BaselineOutput, outputs[0].DataType())
	}
	observations, err := m.measure.Observe(rows, outputs[1:])
	if err != nil {
		return nil, err
	}
	for i, o := range observations {
		m.baseline = append(m.baseline, float32(baseline.Value(i)))
		m.sums.Add(o)
	}
	if m.evaluator.By != "" {
		m.observations = append(m.observations, observations...)
		m.evaluator.predictions.SetObservations(m.measure, m.observations)
	}
	return predictions, nil
}

// Baseline implements BaselineMeter.
func (m *likelihoodMeter) Baseline() []float32 { return m.baseline }

// Finish implements Meter.
func (m *likelihoodMeter) Finish(out *Evaluation) { out.Metrics = m.sums.Result() }

// labelReader returns the label and the weight of each row, as a feature.LabelReader does.
type labelReader interface {
	Read(rows arrow.RecordBatch) (labels, weights []float64, err error)
}

// newOutcomeReader returns the labelReader of a job with an objective. computed is schema with the job's computed columns.
func newOutcomeReader(o task.Objective, s *tidemill.Spec, schema, computed *arrow.Schema) (labelReader, error) {
	const missing = "the rows have no column %q, which the model predicts"
	if o.Loss == task.OutcomeLogLoss {
		if !schema.HasField(o.Outcome.Column) {
			return nil, tidemill.Invalid(missing, "evaluate on rows that have it", o.Outcome.Column)
		}
		return outcomeReader{o.Outcome.Column}, nil
	}
	if o.Outcome.Column == "" {
		for _, name := range s.TargetColumns() {
			if !computed.HasField(name) {
				return nil, tidemill.Invalid(missing, "evaluate on rows that have it", name)
			}
		}
		return targetReader{s.TargetColumns()}, nil
	}
	if !computed.HasField(s.Label.Column) {
		return nil, tidemill.Invalid(missing, "name the label's column with --label", s.Label.Column)
	}
	return feature.NewLabelReader(s, schema)
}

// outcomeReader is the labelReader of a task with task.OutcomeLogLoss. A row has the label 1 if it has a value in the column.
type outcomeReader struct{ column string }

func (r outcomeReader) Read(rows arrow.RecordBatch) (labels, weights []float64, err error) {
	column := rows.Column(rows.Schema().FieldIndices(r.column)[0])
	var texts [][]byte
	if feature.IsText(column.DataType()) {
		texts = make([][]byte, column.Len())
		if err := feature.ReadTexts(texts, make([]bool, len(texts)), column); err != nil {
			return nil, nil, err
		}
	}
	labels = make([]float64, column.Len())
	for i := range labels {
		labels[i] = 1
		if column.IsNull(i) || column.DataType().ID() == arrow.NULL || texts != nil && len(texts[i]) == 0 {
			labels[i] = math.NaN()
		}
	}
	return labels, nil, nil
}
