package chart

import (
	_ "embed"
	"fmt"
	"html"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/attribution"
	"github.com/tidemill/tidemill/internal/evaluate"
	"github.com/tidemill/tidemill/internal/history"
	"github.com/tidemill/tidemill/internal/progress"
)

// Report is a page about a model for somebody who has no access to it.
type Report struct {
	Model      *history.Model
	Serves     string // in words
	Zone       *time.Location
	Evaluation *Evaluation // nil: on no rows
}

// Evaluation is how good a version's predictions are on some labelled rows.
type Evaluation struct {
	Of      string // where the rows are from
	Version int64  // 0: a constant
	evaluate.Result
	LowThresholds []evaluate.Threshold
	Curve         evaluate.Curve
	Choices       []evaluate.Choice
	By            string // column whose values Slices are of
	Slices        []evaluate.Group
	Importance    *attribution.Importance
	Remarks       []string // about rows that were left out
}

//go:embed report.css
var reportCSS string

// policy keeps a browser from asking anybody for anything, whatever a page says.
const policy = "default-src 'none'; style-src 'unsafe-inline'; img-src data:"

// Widths that a report has its pictures in.
var widths = []float64{330, 700, 1040}

// WriteHTML writes the report as one page without scripts or anything from elsewhere.
func (r *Report) WriteHTML(w io.Writer) error {
	name := html.EscapeString(r.Model.Model)
	var b strings.Builder
	fmt.Fprintf(&b, `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1"><meta name="color-scheme" content="light dark">
<meta http-equiv="Content-Security-Policy" content="%s"><title>%s</title><style>
%s%s</style></head><body>
<h1>%s</h1>
<p>%s. As of %s.</p>
`, policy, name, reportCSS, CSS, name, html.EscapeString(r.Serves), html.EscapeString(time.UnixMilli(r.Model.Now.At).In(r.Zone).Format("2 January 2006, 15:04 MST")))
	if s := r.Model.Now.Served; s != nil {
		fmt.Fprintf(&b, "<p><b>Served:</b> %s.</p>\n", html.EscapeString(s.String()))
	}
	rows, figures := r.Figures()
	if r.Evaluation != nil {
		r.evaluation(&b, rows)
	}
	if len(figures) > 0 {
		b.WriteString("<h2>Over time</h2>\n")
		b.WriteString(HTML(figures, widths...))
	}
	b.WriteString("\n</body></html>\n")
	_, err := io.WriteString(w, b.String())
	return err
}

// Figures returns those of the labelled rows, and those over time.
func (r *Report) Figures() (rows, past []Figure) {
	past = Figures(r.Model, r.Zone)
	e, l := r.Evaluation, r.Model.Label
	if e == nil {
		return nil, past
	}
	if len(e.Calibration) > 0 {
		bins := make([]progress.Bin, len(e.Calibration))
		for i, c := range e.Calibration {
			bins[i] = progress.Bin{From: c.From, To: c.To, Rows: float64(c.Rows), Mean: c.Mean, True: c.True}
		}
		rows = append(rows, *Calibration(bins, l, "these rows"))
		past = slices.DeleteFunc(past, func(f Figure) bool { return f.ID == rows[0].ID }) // that of the learner would only confuse
	}
	rows = append(rows, curves(e)...)
	if e.Importance != nil {
		if f := Importance(e.Importance, l); f != nil {
			rows = append(rows, *f)
		}
	}
	return rows, past
}

func (r *Report) evaluation(b *strings.Builder, figures []Figure) {
	e, l := r.Evaluation, r.Model.Label
	who := "Version " + version(e.Version)
	if e.Version == 0 {
		who = "The constant that answers"
	}
	fmt.Fprintf(b, "<h2>How good its predictions are</h2>\n<p>%s, on %s rows of %s.</p>\n", who, Count(e.Rows), html.EscapeString(e.Of))
	for _, remark := range e.Remarks {
		fmt.Fprintf(b, "<p>%s.</p>\n", html.EscapeString(remark))
	}
	figure := func(what string, v, constant *float64) []string {
		if v == nil {
			return nil
		}
		return []string{what, maybe(v), maybe(constant)}
	}
	rows := [][]string{
		figure("Log loss", e.LogLoss, e.ConstantLogLoss),
		figure("AUC", e.AUC, nil),
		figure("Average precision", e.AveragePrecision, e.PositiveRate),
		figure("Accuracy", e.Accuracy, nil),
		figure("Precision of "+l.Positive, e.Precision, nil),
		figure("Recall of "+l.Positive, e.Recall, nil),
		figure(l.Column+" is off by, root mean square", e.RMSE, e.ConstantRMSE),
		figure(l.Column+" is off by, on average", e.MAE, nil),
		figure("Mean error (above 0: too high)", e.MeanError, nil),
		figure("R²", e.R2, nil),
	}
	table(b, "", []string{"", "Model", "Constant"}, rows)
	if len(figures) > 0 {
		b.WriteString(HTML(figures, widths...))
	}
	r.classes(b)
	r.slices(b)
}

// mostClasses is up to how many classes the confusion matrix is shown.
const mostClasses = 12

func (r *Report) classes(b *strings.Builder) {
	e := r.Evaluation
	if n := len(e.Confusion); n > 0 && n <= mostClasses {
		head, rows := []string{"True " + r.Model.Label.Column}, [][]string{}
		for i, l := range e.Labels {
			head = append(head, "predicted "+l)
			row := []string{l}
			for _, v := range e.Confusion[i] {
				row = append(row, Number(v))
			}
			rows = append(rows, row)
		}
		table(b, "What was predicted", head, rows)
	}
	var rows [][]string
	for _, t := range slices.Concat(e.LowThresholds, e.Thresholds) {
		rows = append(rows, []string{percent(t.At), maybe(t.Precision), maybe(t.Recall), percent(t.Share)})
	}
	table(b, "Precision and recall of "+r.Model.Label.Positive+" by threshold", []string{"From", "Precision", "Recall", "Share of rows"}, rows)
	rows = nil
	for _, c := range e.Choices {
		row := []string{fmt.Sprintf("%s %v", c.Metric, c.Wanted), "none", "–", "–", "–"}
		if t := c.Threshold; t != nil {
			row = append(row[:1], fmt.Sprint(t.At), Number(t.Precision), Number(t.Recall), percent(t.Share))
		}
		rows = append(rows, row)
	}
	table(b, "Chosen thresholds", []string{"Wanted", "Threshold", "Precision", "Recall", "Share of rows"}, rows)
	rows = nil
	for _, c := range e.Classes {
		rows = append(rows, []string{c.Class, Count(c.Rows), maybe(c.Precision), maybe(c.Recall), maybe(c.F1), maybe(c.AUC)})
	}
	table(b, "By class", []string{"Class", "Rows", "Precision", "Recall", "F1", "AUC"}, rows)
}

func (r *Report) slices(b *strings.Builder) {
	e := r.Evaluation
	var (
		head []string
		rows [][]string
	)
	for _, s := range e.Slices {
		row := []string{s.Value, Count(s.Rows)}
		switch {
		case e.RMSE != nil:
			head = []string{e.By, "Rows", "RMSE", "Constant", "Mean absolute error", "Mean error"}
			row = append(row, maybe(s.RMSE), maybe(s.ConstantRMSE), maybe(s.MAE), maybe(s.MeanError))
		case s.Positives != nil:
			head = []string{e.By, "Rows", "Positives", "Log loss", "Constant", "AUC", "Average precision", "Accuracy"}
			row = append(row, Count(*s.Positives), maybe(s.LogLoss), maybe(s.ConstantLogLoss), maybe(s.AUC), maybe(s.AveragePrecision), maybe(s.Accuracy))
		default:
			head = []string{e.By, "Rows", "Log loss", "Constant", "AUC", "Accuracy"}
			row = append(row, maybe(s.LogLoss), maybe(s.ConstantLogLoss), maybe(s.AUC), maybe(s.Accuracy))
		}
		rows = append(rows, row)
	}
	table(b, "By "+e.By, head, rows)
}

// table writes rows, without those that are nil; none, and there is no table.
func table(b *strings.Builder, title string, head []string, rows [][]string) {
	if len(rows) == 0 {
		return
	}
	if title != "" {
		fmt.Fprintf(b, "<h3>%s</h3>\n", html.EscapeString(title))
	}
	b.WriteString("<div class=\"rows\" tabindex=\"0\"><table><thead><tr>")
	for _, h := range head {
		fmt.Fprintf(b, `<th scope="col">%s</th>`, html.EscapeString(h))
	}
	b.WriteString("</tr></thead><tbody>\n")
	for _, row := range rows {
		if row == nil {
			continue
		}
		fmt.Fprintf(b, `<tr><th scope="row">%s</th>`, html.EscapeString(row[0]))
		for _, c := range row[1:] {
			fmt.Fprintf(b, "<td>%s</td>", html.EscapeString(c))
		}
		b.WriteString("</tr>\n")
	}
	b.WriteString("</tbody></table></div>\n")
}

func maybe(v *float64) string {
	if v == nil {
		return "–"
	}
	return Number(*v)
}
