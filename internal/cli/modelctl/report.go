package modelctl

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/parse"
	"github.com/tidemill/tidemill/internal/cli/predict"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/quality/chart"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/tasks"
	"github.com/tidemill/tidemill/trainer/control"
)

// Report holds the contents of a model's report.
type Report struct {
	Model      string                `json:"model"`
	Serves     string                `json:"serves"`
	History    *history.Model        `json:"history"`
	Evaluation *evaluator.Evaluation `json:"evaluation,omitempty"`
	Figures    []chart.Figure        `json:"figures"`        // data of the page's charts
	HTML       string                `json:"html,omitempty"` // path of the written page; set by the caller
	Page       *chart.Report         `json:"-"`
}

// NewReport collects the history of the model o.Model. If o.Path is set, it also evaluates the model on those rows. With
// withoutValues, the report has no key or label of a series, and no value of a column other than metrics.By.
func NewReport(ctx context.Context, o predict.Options, metrics evaluator.Options, withoutValues bool) (*Report, error) {
	model, _, err := parse.ModelVersionRef(o.Model)
	if err != nil {
		return nil, err
	}
	c, err := o.Target.Connect()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	out := Report{Model: model}
	if out.History, out.Serves, err = modelQualityOverTime(ctx, c, model); err != nil {
		return nil, err
	}
	if o.Path != "" {
		if out.Evaluation, err = predict.Evaluate(ctx, o, metrics); err != nil {
			return nil, err
		}
		if withoutValues {
			removeRowValues(out.Evaluation)
		}
	}
	drawn := out.page(o.Path)
	kind := out.History.Label.Type
	hasCurves := kind == tidemill.Binary || (kind == tidemill.Regression && !withoutValues)
	if o.Path == "" && hasCurves {
		// The report is complete without these charts, so a model that cannot be evaluated is no error.
		if e, err := c.History.Curves(ctx, model); err == nil && e.Served != nil {
			drawn.Served = e
		} else if err == nil {
			drawn.Forecasts = tasks.EvaluationCharts(e.Label.Column, &e.Diagnostics, nil)
		}
	}
	if o.Path == "" {
		if drawn.Thresholds, err = servedThresholds(drawn.Served, metrics.Goals); err != nil {
			return nil, err
		}
	}
	rows, past := drawn.Figures()
	out.Figures = slices.Concat(rows, past)
	out.Page = drawn
	return &out, nil
}

// servedThresholds returns the thresholds that meet the goals on the served predictions. e is nil if those are not known.
func servedThresholds(e *history.Evaluation, goals []evalmetrics.Goal) (thresholds []float64, err error) {
	for _, g := range goals {
		if e == nil {
			return nil, tidemill.Invalid("the threshold flags need labelled rows", "name a file or topic that has them")
		}
		switch found := e.Curve.Choose(g, 0).Threshold; {
		case g.Metric == evalmetrics.AtLeast:
			thresholds = append(thresholds, g.Wanted)
		case found == nil:
			return nil, tidemill.Invalid("no threshold gives the served predictions a %s of %v", "ask for less", g.Metric, g.Wanted)
		default:
			thresholds = append(thresholds, found.At)
		}
	}
	return thresholds, nil
}

// removeRowValues removes the parts of an evaluation that quote values from the rows.
func removeRowValues(e *evaluator.Evaluation) {
	e.Series, e.Diagnostics.Tracks = nil, nil
	if e.Importance == nil {
		return
	}
	for i := range e.Importance.Columns {
		e.Importance.Columns[i].Dependence = nil
	}
}

// modelQualityOverTime returns a model's history, and a sentence that names its champion.
func modelQualityOverTime(ctx context.Context, c *connect.Cluster, model string) (*history.Model, string, error) {
	judged, err := connect.CallWithRetry(ctx, c, func(ctx context.Context) (*history.Judged, error) { return c.History.Judged(ctx, model, 0, 0) })
	if err != nil {
		return nil, "", err
	}
	m := &history.Model{Judged: *judged, Now: history.Now{At: time.Now().UnixMilli()}}
	list, err := connect.CallWithRetry(ctx, c, c.Jobs.List)
	if err != nil {
		return nil, "", err
	}
	serves := "No version serves"
	for i := range list {
		j := &list[i]
		if j.Model != model || j.Pipe != nil {
			continue
		}
		switch {
		case len(j.Constant) > 0:
			serves = "The baseline serves, since no version does better"
		case j.Champion > 0:
			serves = fmt.Sprintf("Version %d serves", j.Champion)
		}
		m.Now = control.Now(j)
		m.Learned, err = connect.CallWithRetry(ctx, c, func(ctx context.Context) (progress.Curve, error) {
			return history.FetchLearningCurve(ctx, c.History, j.Job)
		})
		return m, serves, err
	}
	if len(m.Versions) == 0 {
		return nil, "", fmt.Errorf("there is no model %q: %w", model, tidemill.ErrNotFound)
	}
	return m, "No job trains it", nil
}

// page returns the HTML report. rows names the file or topic of the evaluated rows.
func (r *Report) page(rows string) *chart.Report {
	page := &chart.Report{Model: r.History, Task: tasks.HistoryCharts(r.History), Serves: r.Serves, Zone: time.Local}
	if e := r.Evaluation; e != nil {
		page.Evaluation = &chart.VersionMetrics{
			Of: filepath.Base(rows), Version: e.Version, Result: e.Result, LowThresholds: e.LowThresholds, Curve: e.Curve, Choices: e.Choices,
			By: e.By, Slices: e.Slices[:min(len(e.Slices), maxGroups)], Importance: e.Importance, Remarks: e.SkipMessagesAndNotes(display.Count),
			Metrics:     e.Metrics,
			Diagnostics: e.Diagnostics, TaskFigures: tasks.EvaluationCharts(r.History.Label.Column, &e.Diagnostics, e.Reasons),
		}
		if head, rows := e.AlertBudgetTable(chart.FormatOptional); rows != nil {
			page.Evaluation.TaskTables = []chart.Table{{Title: "Alerts by budget", Head: head, Rows: rows}}
		}
		page.Evaluation.TaskTables = append(page.Evaluation.TaskTables, chart.SeriesErrorsTable(e.Series))
	}
	return page
}

// maxGroups is the maximum number of values of --by in a report.
const maxGroups = 50
