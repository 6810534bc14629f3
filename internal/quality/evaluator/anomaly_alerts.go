package evaluator

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/detector"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// This file evaluates a model without a label. A label, if the rows have one, serves only to measure.

// AlertsAtBudget holds the alerts that a model raises at one budget.
type AlertsAtBudget struct {
	Budget tidemill.AlertBudget `json:"budget"`
	Alerts int64                `json:"alerts"`
	// Precision and Recall are nil without a label, and where they are undefined.
	Precision *float64 `json:"precision,omitempty"`
	Recall    *float64 `json:"recall,omitempty"`

	hits int64 // number of alerts that are anomalies
}

// alertCounter counts the alerts of a model without a label.
type alertCounter struct {
	budgets []AlertsAtBudget
	reasons map[detector.AlertCause]int64 // of the alerts at the job's own budget
	counted bool                          // whether the version has learned the rows that are being read from its topic
}

// usualWords are the texts by which a label says that a row is no anomaly.
var usualWords = []string{"0", "false", "no", "n", "normal", "benign", "good", "ok", "legit", "legitimate", "usual", "inlier", "negative"}

// beginAnomalyEvaluation prepares the Evaluator for a model without a label.
func (e *Evaluator) beginAnomalyEvaluation() error {
	if e.Label == "" && (len(e.Goals) > 0 || e.By != "") {
		return tidemill.Invalid("model %s has no label, which --by and the threshold flags need", "name a column that marks anomalies with --label", e.Version.Model)
	}
	if e.Importance {
		e.Importance = false
		e.addNote("column importance is not measured for a model without a label; the reasons of its alerts take that place")
	}
	budgets := []tidemill.AlertBudget{100, 1000, 10_000, e.Spec.Anomalies.Alerts}
	slices.Sort(budgets)
	for _, b := range slices.Compact(budgets) {
		e.alerts.budgets = append(e.alerts.budgets, AlertsAtBudget{Budget: b})
	}
	e.alerts.reasons = map[detector.AlertCause]int64{}
	return nil
}

// labelForAnomalyMetrics returns the label by which a model without one is measured. schema is that of the rows.
func (e *Evaluator) labelForAnomalyMetrics(schema *arrow.Schema) (tidemill.LabelSpec, error) {
	label := tidemill.LabelSpec{Column: e.Label, Type: tidemill.Binary, Negative: []string{"0"}}
	for _, f := range feature.WithSeriesFeatures(e.Spec) {
		reads := []string{f.Column}
		if at := slices.IndexFunc(e.Spec.Columns, func(m tidemill.MemorySpec) bool { return m.Name == f.Column }); at >= 0 {
			reads = slices.Concat(reads, expr.ReferencedColumns(e.Spec.Columns[at].Expr), windowed.InputColumns(e.Spec, &e.Spec.Columns[at], schema))
		}
		if slices.Contains(reads, e.Label) {
			return label, tidemill.Invalid("column %q is an input of model %s, so it cannot measure that model",
				"train the model with ignore: ["+e.Label+"], or with learn --ignore", e.Label, e.Version.Model)
		}
	}
	if feature.IsText(schema.Field(schema.FieldIndices(e.Label)[0]).Type) {
		for _, word := range usualWords[1:] {
			label.Negative = append(label.Negative, word, strings.ToUpper(word), strings.ToUpper(word[:1])+word[1:])
		}
		e.addNote("a row counts as an anomaly unless its %s is one of %s", e.Label, strings.Join(usualWords, ", "))
	}
	return label, nil
}

// scoreAndRecordAlerts returns the scores of rows, and records their alerts.
func (e *Evaluator) scoreAndRecordAlerts(ctx context.Context, batch arrow.RecordBatch, labels []float64) ([]float32, error) {
	a := &e.alerts
	counted := slices.Repeat([]bool{a.counted}, len(labels))
	if e.clock != nil {
		for i, ms := range e.clock.Times(nil, batch) {
			counted[i] = ms != feature.NoTime && ms <= e.Version.Watermark
		}
	}
	marked := predict.WithAlreadyLearnedColumn(batch, counted)
	defer marked.Release()
	scores, named, err := e.Named(ctx, marked, []string{predict.TailOutput, predict.WhyOutput})
	if err != nil {
		return nil, err
	}
	tails, hasTails := named[0].(*array.Float64)
	whys, hasWhys := named[1].(*array.String)
	if !hasTails || !hasWhys {
		return nil, tidemill.Invalid("model %s computes columns named tail or why, which hide its outputs", "give these columns other names", e.Version.Model)
	}
	for i, y := range labels {
		for k := range a.budgets {
			if b := &a.budgets[k]; tails.Value(i) <= b.Budget.Share() {
				b.Alerts++
				b.hits += int64(y)
			}
		}
		var reasons []detector.AlertReason
		if detector.IsAlert(e.Spec, tails.Value(i)) && json.Unmarshal([]byte(whys.Value(i)), &reasons) == nil && len(reasons) > 0 {
			a.reasons[reasons[0].AlertCause]++
		}
	}
	return scores, nil
}

// finishAnomalyEvaluation completes the evaluation of a model without a label.
func (e *Evaluator) finishAnomalyEvaluation() {
	out := &e.out
	out.Budgets, out.Reasons, out.LowThresholds = e.alerts.budgets, progress.MostFrequentAlertReasons(e.alerts.reasons), nil
	switch {
	case e.old > 0:
		e.addNote("%d rows are from the period that the version was trained on, so each is scored without its own count", e.old)
	case e.clock == nil && !e.lenient && len(e.Spec.Anomalies.By) > 0:
		e.addNote("rows that the version was trained on look usual for their key; to score them without their own counts, evaluate topic %s with --all", e.Spec.Stream.Topic)
	}
	if e.Label == "" {
		out.Result = evalmetrics.Result{Rows: out.Rows}
		return
	}
	if out.AUC == nil {
		e.addNote("all rows have the same label; 0 marks a usual row, and any other value an anomaly")
	}
	for k := range out.Budgets {
		b := &out.Budgets[k]
		if b.Alerts > 0 {
			b.Precision = new(float64(b.hits) / float64(b.Alerts))
		}
		if *out.Positives > 0 {
			b.Recall = new(float64(b.hits) / float64(*out.Positives))
		}
	}
}

// AlertBudgetTable returns the heading and the rows of the table of budgets. figure formats a metric.
func (e *Evaluation) AlertBudgetTable(figure func(*float64) string) (head []string, rows [][]string) {
	head = []string{"Budget", "Alerts", "Rate"}
	if e.Label != "" {
		head = append(head, "Precision", "Recall")
	}
	for _, b := range e.Budgets {
		row := []string{progress.FormatAlertRate(b.Budget.Share()), numtext.Count(b.Alerts), progress.FormatAlertRate(float64(b.Alerts) / float64(e.Rows)), figure(b.Precision), figure(b.Recall)}
		rows = append(rows, row[:len(head)])
	}
	return head, rows
}
