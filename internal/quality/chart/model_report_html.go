package chart

import (
	_ "embed"
	"fmt"
	"html"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/attribution"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// Report is a self-contained FigureGridHTML page about a model, for readers without access to the cluster.
type Report struct {
	Model      *history.Model
	Task       TaskHistory // nil for a model with a loss
	Serves     string      // a sentence that names the serving version
	Zone       *time.Location
	Evaluation *VersionMetrics // nil if no labelled rows were given
	// Forecasts holds the charts of a recent version's series, for a report without an Evaluation.
	Forecasts []Figure
	// Served evaluates the predictions of the served loss, for a report without an Evaluation. It may be nil.
	Served     *history.Evaluation
	Thresholds []float64 // thresholds to measure on Served, besides the round ones
}

// VersionMetrics has the metrics of a version on labelled rows.
type VersionMetrics struct {
	Of      string // name of the file or topic with the rows
	Version int64  // number of the evaluated version; 0 for the constant baseline
	evalmetrics.Result
	Metrics       *tidemill.TaskMetrics
	LowThresholds []evalmetrics.Threshold
	Curve         evalmetrics.Curve
	Diagnostics   evalmetrics.Diagnostics
	Choices       []evalmetrics.Choice
	By            string // the column by which Slices are grouped
	Slices        []evalmetrics.GroupMetrics
	Importance    *attribution.Importance
	Remarks       []string // sentences about rows that were left out

	// TaskFigures and TaskTables show the metrics that only the model's task has.
	TaskFigures []Figure
	TaskTables  []Table
}

//go:embed report.css
var reportCSS string

// policy is the Content Security Policy of reports. It forbids scripts and all network requests.
const policy = "default-src 'none'; style-src 'unsafe-inline'; img-src data:"

// widths are the page widths, in pixels, for which a report's charts are rendered.
var widths = []float64{350, 700, 1150}

// WriteHTML writes the report as one page without external resources. Its only script is the search among many series.
func (r *Report) WriteHTML(w io.Writer) error {
	name := html.EscapeString(r.Model.Model)
	rows, figures := r.Figures()
	csp, script := policyAndScript(rows)
	var b strings.Builder
	fmt.Fprintf(&b, `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1"><meta name="color-scheme" content="light dark">
<meta http-equiv="Content-Security-Policy" content="%s"><title>%s</title><style>
%s%s</style></head><body>
<h1>%s</h1>
<p>%s. As of %s.</p>
`, csp, name, reportCSS, CSS, name, html.EscapeString(r.Serves), html.EscapeString(time.UnixMilli(r.Model.Now.At).In(r.Zone).Format("2 January 2006, 15:04 MST")))
	if subject, text := lossAndBaselineText(r.Model); text != "" {
		fmt.Fprintf(&b, "<p><b>%s</b> %s</p>\n", subject, html.EscapeString(text))
	}
	if s := r.Model.Now.Served; s != nil {
		t := TaskMetricsTable(s.Metrics)
		writeTable(&b, t.Title, t.Head, t.Rows)
	}
	if r.Evaluation != nil {
		r.writeEvaluation(&b, rows)
	} else if r.Served != nil {
		fmt.Fprintf(&b, "<h2>Evaluation</h2>\n<p>%s</p>\n%s", html.EscapeString(DescribeEvaluation(r.Model.Model, r.Served, r.Model.Now.Served, r.Zone)), FigureGridHTML(rows, widths...))
	} else if why := WhyNoServedCurves(r.Model); why != "" {
		fmt.Fprintf(&b, "<h2>Evaluation</h2>\n<p>%s</p>\n", html.EscapeString(why))
	}
	if len(figures) > 0 {
		b.WriteString("<h2>History</h2>\n")
		b.WriteString(FigureGridHTML(figures, widths...))
	}
	b.WriteString(script + "\n</body></html>\n")
	_, err := io.WriteString(w, b.String())
	return err
}

// Figures returns the charts of the evaluation, and the charts of the model's history.
func (r *Report) Figures() (rows, past []Figure) {
	past = QualityFigures(r.Model, r.Task, r.Zone)
	e, l := r.Evaluation, r.Model.Label
	if e == nil && r.Served != nil {
		return append(EvaluationFigures(r.Served), ThresholdFigures(r.Served, r.Thresholds)...), slices.DeleteFunc(past, func(f Figure) bool { return f.ID == "calibration" })
	}
	if e == nil {
		return nil, append(slices.Clip(r.Forecasts), past...)
	}
	rows = EvaluationFigures(&history.Evaluation{Label: l, Result: e.Result, Curve: e.Curve, Diagnostics: e.Diagnostics})
	for _, own := range e.TaskFigures { // a chart of the evaluated rows replaces the same chart of the newest rows
		past = slices.DeleteFunc(past, func(f Figure) bool { return f.ID == own.ID })
	}
	if len(e.Calibration) > 0 { // drop the calibration chart from training, because two such charts would confuse readers
		past = slices.DeleteFunc(past, func(f Figure) bool { return f.ID == "calibration" })
	}
	return slices.Concat(e.TaskFigures, rows, nonNilFigures(ImportanceFigure(e.Importance, l))), past
}

func (r *Report) writeEvaluation(b *strings.Builder, figures []Figure) {
	e, l := r.Evaluation, r.Model.Label
	subject := "Version " + versionName(e.Version)
	if e.Version == 0 {
		subject = "The baseline"
	}
	fmt.Fprintf(b, "<h2>Evaluation</h2>\n<p>%s, on %s rows of %s.</p>\n", subject, numtext.Count(e.Rows), html.EscapeString(e.Of))
	for _, remark := range e.Remarks {
		fmt.Fprintf(b, "<p>%s.</p>\n", html.EscapeString(remark))
	}
	figure := func(what string, v, constant *float64) []string {
		if v == nil {
			return nil
		}
		return []string{what, FormatOptional(v), FormatOptional(constant)}
	}
	rows := [][]string{
		figure("Log loss", e.LogLoss, e.BaselineLogLoss),
		figure("AUC", e.AUC, nil),
		figure("Average precision", e.AveragePrecision, e.PositiveRate),
		figure("Accuracy", e.Accuracy, nil),
		figure("Precision of "+l.Positive, e.Precision, nil),
		figure("Recall of "+l.Positive, e.Recall, nil),
		figure("RMSE of "+l.Column, e.RMSE, e.BaselineRMSE),
		figure("Mean absolute error", e.MAE, nil),
		figure("Mean error (prediction minus actual value)", e.MeanError, nil),
		figure("R²", e.R2, nil),
	}
	if own := e.OwnLoss; own != nil && own.IsOther() {
		rows = slices.Insert(rows, 0, figure(own.Unit, &own.Value, own.Baseline))
	}
	b.WriteString(`<div class="tables">`)
	writeTable(b, "Metrics", []string{"Metric", "Model", "Baseline"}, slices.DeleteFunc(rows, func(row []string) bool { return row == nil }))
	for _, t := range append([]Table{TaskMetricsTable(e.Metrics)}, e.TaskTables...) {
		writeTable(b, t.Title, t.Head, t.Rows)
	}
	r.writeClasses(b)
	b.WriteString(`</div>`)
	if len(figures) > 0 {
		b.WriteString(FigureGridHTML(figures, widths...))
	}
	r.writeSlices(b)
}

// maxMatrixClasses is the greatest number of classes for which the confusion matrix is shown.
const maxMatrixClasses = 12

func (r *Report) writeClasses(b *strings.Builder) {
	e := r.Evaluation
	if n := len(e.Confusion); n > 0 && n <= maxMatrixClasses {
		head, rows := []string{"Actual " + r.Model.Label.Column}, [][]string{}
		for i, l := range e.Labels {
			head = append(head, "Predicted "+l)
			row := []string{l}
			for _, v := range e.Confusion[i] {
				row = append(row, Number(v))
			}
			rows = append(rows, row)
		}
		writeTable(b, "Confusion matrix", head, rows)
	}
	var rows [][]string
	for _, t := range slices.Concat(e.LowThresholds, e.Thresholds) {
		rows = append(rows, []string{FormatPercent(t.At), FormatOptional(t.Precision), FormatOptional(t.Recall), FormatPercent(t.Share)})
	}
	writeTable(b, "Precision and recall of "+r.Model.Label.Positive+" by threshold", []string{"Threshold", "Precision", "Recall", "Share of rows"}, rows)
	rows = nil
	for _, c := range e.Choices {
		row := []string{fmt.Sprintf("%s %s", c.Metric, numtext.Exact(c.Wanted)), "none", "–", "–", "–"}
		if t := c.Threshold; t != nil {
			row = append(row[:1], numtext.Exact(t.At), Number(t.Precision), Number(t.Recall), FormatPercent(t.Share))
		}
		rows = append(rows, row)
	}
	writeTable(b, "Chosen thresholds", []string{"Target", "Threshold", "Precision", "Recall", "Share of rows"}, rows)
	rows = nil
	for _, c := range e.Classes {
		rows = append(rows, []string{c.Class, numtext.Count(c.Rows), FormatOptional(c.Precision), FormatOptional(c.Recall), FormatOptional(c.F1), FormatOptional(c.AUC)})
	}
	writeTable(b, "By class", []string{"Class", "Rows", "Precision", "Recall", "F1", "AUC"}, rows)
}

func (r *Report) writeSlices(b *strings.Builder) {
	e := r.Evaluation
	if e.Metrics != nil {
		t := GroupTaskMetricsTable(e.By, e.Metrics, e.Slices)
		writeTable(b, t.Title, t.Head, t.Rows)
		return
	}
	var (
		head []string
		rows [][]string
	)
	for _, s := range e.Slices {
		row := []string{s.Value, numtext.Count(s.Rows)}
		switch {
		case s.OwnLoss != nil && s.OwnLoss.IsOther():
			head = []string{e.By, "Rows", s.OwnLoss.Unit, "Baseline"}
			row = append(row, Number(s.OwnLoss.Value), FormatOptional(s.OwnLoss.Baseline))
		case e.RMSE != nil:
			head = []string{e.By, "Rows", "RMSE", "Baseline", "Mean absolute error", "Mean error"}
			row = append(row, FormatOptional(s.RMSE), FormatOptional(s.BaselineRMSE), FormatOptional(s.MAE), FormatOptional(s.MeanError))
		case s.Positives != nil:
			head = []string{e.By, "Rows", "Positives", "Log loss", "Baseline", "AUC", "Average precision", "Accuracy"}
			row = append(row, numtext.Count(*s.Positives), FormatOptional(s.LogLoss), FormatOptional(s.BaselineLogLoss), FormatOptional(s.AUC), FormatOptional(s.AveragePrecision), FormatOptional(s.Accuracy))
		default:
			head = []string{e.By, "Rows", "Log loss", "Baseline", "AUC", "Accuracy"}
			row = append(row, FormatOptional(s.LogLoss), FormatOptional(s.BaselineLogLoss), FormatOptional(s.AUC), FormatOptional(s.Accuracy))
		}
		rows = append(rows, row)
	}
	writeTable(b, "By "+e.By, head, rows)
}

// writeTable writes a table. It writes nothing if rows is empty.
func writeTable(b *strings.Builder, title string, head []string, rows [][]string) {
	if len(rows) == 0 {
		return
	}
	b.WriteString("<section>")
	if title != "" {
		fmt.Fprintf(b, "<h3>%s</h3>\n", html.EscapeString(title))
	}
	b.WriteString("<div class=\"rows\" tabindex=\"0\"><table><thead><tr>")
	for _, h := range head {
		fmt.Fprintf(b, `<th scope="col">%s</th>`, html.EscapeString(h))
	}
	b.WriteString("</tr></thead><tbody>\n")
	for _, row := range rows {
		fmt.Fprintf(b, `<tr><th scope="row">%s</th>`, html.EscapeString(row[0]))
		for _, c := range row[1:] {
			fmt.Fprintf(b, "<td>%s</td>", html.EscapeString(c))
		}
		b.WriteString("</tr>\n")
	}
	b.WriteString("</tbody></table></div></section>\n")
}

// FormatOptional formats a metric, or returns a dash if it is undefined.
func FormatOptional(v *float64) string {
	if v == nil {
		return "–"
	}
	return Number(*v)
}
