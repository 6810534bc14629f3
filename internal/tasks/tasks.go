// Package tasks connects shared code to the code that only one task needs, which is in a folder of this one. Package task
// has the table of what each task has; this package has what each does differently.
//
// Every task has a [Code]. It implements the other interfaces of this package only where it differs from the shared code.
// To classify and to regress differ only in the arithmetic of their labels, and have no folder.
package tasks

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/quality/chart"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/tasks/anomaly"
	"github.com/tidemill/tidemill/internal/tasks/forecast"
	"github.com/tidemill/tidemill/internal/tasks/recommend"
	"github.com/tidemill/tidemill/jobs"
)

// Code is the code of one task.
type Code interface {
	// NewMeter returns the part of an evaluation that depends on the task.
	NewMeter(*evaluator.Evaluator) (evaluator.Meter, error)
}

// A FeatureInferrer completes a job's features at submit, in place of the inference from a label.
type FeatureInferrer interface {
	InferFeatures(context.Context, *autospec.Job) error
}

// A StatusReporter supplies the figures that take the place of the loss in a job's status, and notices about them.
type StatusReporter interface {
	Status(*tidemill.Spec, *progress.State) (*jobs.AnomalyAlertStats, []jobs.Notice)
}

// A Measurer supplies metrics that accompany the loss wherever answers are measured.
type Measurer interface {
	NewMeasure(*tidemill.Spec) evalmetrics.TaskMeasure
}

// labelled is the Code of the tasks that need nothing of their own.
type labelled struct{}

func (labelled) NewMeter(e *evaluator.Evaluator) (evaluator.Meter, error) {
	return evaluator.NewLabelMeter(e)
}

// ownLoss is the Code of a graph that computes its loss.
type ownLoss struct{}

func (ownLoss) NewMeter(e *evaluator.Evaluator) (evaluator.Meter, error) {
	return evaluator.NewGraphLossMeter(e)
}

var codes = map[*task.Task]Code{
	task.Classify:   labelled{},
	task.Regress:    labelled{},
	task.OwnLoss:    ownLoss{},
	task.OwnTargets: ownLoss{},
	task.Forecast:   forecast.Task{},
	task.Anomalies:  anomaly.Task{},
	task.Recommend:  recommend.Task{},
}

// Of returns the code of a job's task.
func Of(s *tidemill.Spec) Code { return codes[task.Of(s)] }

// MeasureOf returns the measure of a job's task, or nil if the task is no Measurer.
func MeasureOf(s *tidemill.Spec) evalmetrics.TaskMeasure {
	if m, ok := Of(s).(Measurer); ok {
		return m.NewMeasure(s)
	}
	return nil
}

// Refine gives a job whose label and features have been inferred a more specific task, if its rows call for one.
func Refine(ctx context.Context, j *autospec.Job, s *tidemill.Spec) error {
	return forecast.InferSeries(ctx, j, s)
}

// RefineListed is like Refine, for a job that lists its features. It changes the job's document.
func RefineListed(ctx context.Context, j *autospec.Job) error {
	return forecast.InferSeriesOfListedJob(ctx, j)
}

// HistoryCharts returns the charts that take the place of the loss in a model's history, or nil if the model has a loss.
func HistoryCharts(m *history.Model) chart.TaskHistory {
	for t, code := range codes {
		if charts, ok := code.(chart.TaskHistory); ok && t.Name == m.Label.Type {
			return charts
		}
	}
	return nil
}

// EvaluationCharts returns the charts of an evaluation that only some tasks have. label is the label's column.
func EvaluationCharts(label string, d *evalmetrics.Diagnostics, reasons []jobs.AlertReasonCount) []chart.Figure {
	return slices.Concat(forecast.Figures(label, d.Tracks, d.TrackShare), anomaly.ReasonFigures(reasons, "the alerts on these rows"))
}
