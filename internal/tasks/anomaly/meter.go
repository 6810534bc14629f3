package anomaly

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
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/detector"
	"github.com/tidemill/tidemill/jobs"
)

// meter counts the alerts of a version at several budgets. A label, if the rows have one, serves only to measure.
type meter struct {
	evaluator *evaluator.Evaluator
	budgets   []evaluator.AlertsAtBudget
	hits      []int64                   // number of alerts that are anomalies, for each budget
	found     []int64                   // number of anomalies whose tail is within each budget
	reasons   map[jobs.AlertCause]int64 // of the alerts at the job's own budget
}

// usualWords are the texts by which a label says that a row is no anomaly.
var usualWords = []string{"0", "false", "no", "n", "normal", "benign", "good", "ok", "legit", "legitimate", "usual", "inlier", "negative"}

// NewMeter implements tasks.Code.
func (Task) NewMeter(e *evaluator.Evaluator) (evaluator.Meter, error) {
	if e.Label == "" && (len(e.Goals) > 0 || e.By != "") {
		return nil, tidemill.Invalid("model %s has no label, which --by and the threshold flags need", "name a column that marks anomalies with --label", e.Version.Model)
	}
	if e.Quantiles != nil {
		return nil, task.Quantiles.Check(e.Spec, "model "+e.Version.Model)
	}
	if e.Importance {
		e.Importance = false
		e.AddNote("column importance is not measured for a model without a label; the reasons of its alerts take that place")
	}
	m := &meter{evaluator: e, reasons: map[jobs.AlertCause]int64{}}
	budgets := []tidemill.OneIn{100, 1000, 10_000, e.Spec.Anomalies.Alerts}
	slices.Sort(budgets)
	for _, b := range slices.Compact(budgets) {
		m.budgets, m.hits = append(m.budgets, evaluator.AlertsAtBudget{Budget: b}), append(m.hits, 0)
	}
	m.found = make([]int64, len(m.budgets))
	return m, nil
}

// Prepare implements evaluator.Meter. It makes a binary label of the column that marks anomalies.
func (m *meter) Prepare(schema *arrow.Schema, label *tidemill.LabelSpec) error {
	e := m.evaluator
	*label = tidemill.LabelSpec{Column: e.Label, Type: tidemill.Binary, Negative: []string{"0"}}
	for _, f := range feature.WithSeriesFeatures(e.Spec) {
		reads := []string{f.Column}
		if at := slices.IndexFunc(e.Spec.Columns, func(m tidemill.MemorySpec) bool { return m.Name == f.Column }); at >= 0 {
			reads = slices.Concat(reads, expr.ReferencedColumns(e.Spec.Columns[at].Expr), windowed.InputColumns(e.Spec, &e.Spec.Columns[at], schema))
		}
		if slices.Contains(reads, e.Label) {
			return tidemill.Invalid("column %q is an input of model %s, so it cannot measure that model",
				"train the model with ignore: ["+e.Label+"], or with learn --ignore", e.Label, e.Version.Model)
		}
	}
	if feature.IsText(schema.Field(schema.FieldIndices(e.Label)[0]).Type) {
		for _, word := range usualWords[1:] {
			label.Negative = append(label.Negative, word, strings.ToUpper(word), strings.ToUpper(word[:1])+word[1:])
		}
		e.AddNote("a row counts as an anomaly unless its %s is one of %s", e.Label, strings.Join(usualWords, ", "))
	}
	return nil
}

// Predict implements evaluator.Meter. It returns the scores of the rows, and counts their alerts.
func (m *meter) Predict(ctx context.Context, batch arrow.RecordBatch, labels, _ []float64) ([]float32, error) {
	e := m.evaluator
	marked := predict.WithAlreadyLearnedColumn(batch, e.LearnedRows(batch))
	defer marked.Release()
	scores, named, err := e.Named(ctx, marked, []string{task.TailOutput, task.WhyOutput, task.AlertOutput})
	if err != nil {
		return nil, err
	}
	tails, hasTails := named[0].(*array.Float64)
	whys, hasWhys := named[1].(*array.String)
	alerts, hasAlerts := named[2].(*array.Boolean)
	if !hasTails || !hasWhys {
		return nil, tidemill.Invalid("model %s computes columns named tail or why, which hide its outputs", "give these columns other names", e.Version.Model)
	}
	for i, y := range labels {
		unusual := detector.IsWithinBudget(e.Spec, tails.Value(i))
		// Such a row continues an incident at the job's own budget. It is taken to do so at the other budgets too.
		continues := unusual && task.HasIncidentIDs(e.Spec) && hasAlerts && !alerts.Value(i)
		for k := range m.budgets {
			b := &m.budgets[k]
			if tails.Value(i) > b.Budget.Share() {
				continue
			}
			m.found[k] += int64(y)
			if !continues {
				b.Alerts++
				m.hits[k] += int64(y)
			}
		}
		var reasons []detector.AlertReason
		if unusual && !continues && json.Unmarshal([]byte(whys.Value(i)), &reasons) == nil && len(reasons) > 0 {
			m.reasons[reasons[0].AlertCause]++
		}
	}
	return scores, nil
}

// Finish implements evaluator.Meter.
func (m *meter) Finish(out *evaluator.Evaluation) {
	e := m.evaluator
	out.Budgets, out.Reasons, out.LowThresholds = m.budgets, progress.MostFrequentAlertReasons(m.reasons), nil
	if e.Label == "" {
		out.Result = evalmetrics.Result{Rows: out.Rows}
		return
	}
	if out.AUC == nil {
		e.AddNote("all rows have the same label; 0 marks a usual row, and any other value an anomaly")
	}
	for k := range out.Budgets {
		b := &out.Budgets[k]
		if b.Alerts > 0 {
			b.Precision = new(float64(m.hits[k]) / float64(b.Alerts))
		}
		if *out.Positives > 0 {
			b.Recall = new(float64(m.found[k]) / float64(*out.Positives))
		}
	}
}
