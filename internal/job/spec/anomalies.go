package spec

import (
	"cmp"
	"fmt"
	"reflect"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
)

var (
	typeAnomalies = reflect.TypeFor[*tidemill.AnomalySpec]()
	typeHalfLife  = reflect.TypeFor[tidemill.HalfLife]()
)

// Defaults and limits of a job without a label.
const (
	defaultHalfLife = 30 * 24 * time.Hour
	maxAlertBudget  = 1_000_000_000
)

const alertsForm = "write how many rows there are to one alert, such as 1 in 1000"

// ParseAlertBudget reads a value of anomalies.alerts.
func ParseAlertBudget(text string) (tidemill.OneIn, error) {
	if n, ok := parseOneIn(text); ok && n >= 2 && n <= maxAlertBudget {
		return n, nil
	}
	return 0, tidemill.Invalid("%q is not a budget of alerts", alertsForm, text)
}

func (d *decoder) alertBudget(path string, n ast.Node, v reflect.Value) {
	s, _ := scalarOf(n)
	budget, err := ParseAlertBudget(s.text)
	if err != nil {
		d.failWrongType(path, n, "a budget from 1 in 2 to 1 in 1000000000", alertsForm)
		return
	}
	v.SetInt(int64(budget))
}

func (d *decoder) halfLife(path string, n ast.Node, v reflect.Value) {
	s, _ := scalarOf(n)
	length, err := ParseLabelDelay(s.text)
	if err != nil || length.Time == 0 && length.Rows == 0 {
		d.failWrongType(path, n, "a duration above 0 or a number of rows", "write 30d or 100000 rows")
		return
	}
	v.Set(reflect.ValueOf(tidemill.HalfLife{Time: length.Time, Rows: length.Rows}))
}

// decodeAnomaliesBool decodes "anomalies: true" and "anomalies: false". It reports whether n is such a plain value.
func (d *decoder) decodeAnomaliesBool(path string, n ast.Node, v reflect.Value) bool {
	s, scalar := scalarOf(n)
	switch {
	case !scalar || isNull(n):
		return false
	case s.text == "true":
		v.Set(reflect.ValueOf(&tidemill.AnomalySpec{}))
	case s.text != "false":
		d.failWrongType(path, n, "a mapping or true", "write {by: [user]}, or {}")
	}
	return true
}

// anomalyDefaults fills in the defaults that are specific to a job without a label.
func anomalyDefaults(s *tidemill.Spec) {
	a := s.Anomalies
	setTextIfEmpty(&s.Label.Type, tidemill.Regression)
	setTextIfEmpty(&s.Architecture.Kind, tidemill.Auto)
	setTextIfEmpty(&s.Gate.Mode, tidemill.GateOff)
	a.Alerts = cmp.Or(a.Alerts, tidemill.DefaultAlerts)
	switch {
	case a.Memory != tidemill.HalfLife{}:
	case s.Time.Column != "":
		a.Memory.Time = defaultHalfLife
	default:
		a.Memory.Rows = task.UntimedHalfLife
	}
	setIfZero(&s.Train.Batch, DefaultBatch) // the size of a batch changes no score
	setIfZero(&s.Train.FirstBatch, min(DefaultBatch, s.Train.Batch))
	setIfZero(&s.Train.MaxRows, autoRows)
}

// checkAnomalies checks a job without a label. Its time column is required only if withTopic is set, because a submit may still
// infer it.
func (c *checker) checkAnomalies(withTopic bool) {
	s, a := c.s, c.s.Anomalies
	if !reflect.DeepEqual(s.Label, tidemill.LabelSpec{Type: tidemill.Regression}) {
		c.addProblem("label", "keep one of them", "a job has either a label or anomalies")
	}
	for _, p := range []struct {
		path string
		set  bool
	}{
		{"weight", s.Weight != ""}, {"series", s.Series.Step != tidemill.Span{} || s.Series.By != nil || s.Series.Missing != ""}, {"tables", s.Tables != nil},
		{"architecture.kind", s.Architecture.Kind != tidemill.Auto}, {"architecture.loss", s.Architecture.Loss != ""},
	} {
		if p.set {
			c.addProblem(p.path, "leave it out", "%s has no meaning for a job with anomalies", p.path)
		}
	}
	if s.Gate.Mode != tidemill.GateOff {
		c.addProblem("gate.mode", "leave it out", "a job with anomalies has no loss by which a gate could compare its versions")
	}
	if a.Alerts < 2 || a.Alerts > maxAlertBudget {
		c.addProblem("anomalies.alerts", alertsForm, "a budget of %s is out of range", a.Alerts)
	}
	switch m := a.Memory; {
	case m.Time == 0 && m.Rows < task.MinHalfLife, m.Time != 0 && (m.Rows != 0 || m.Time < time.Second):
		c.addProblem("anomalies.memory", fmt.Sprintf("write at least 1s or %d rows", task.MinHalfLife), "a memory of %s is too short", m)
	case m.Time > 0 && s.Time.Column == "" && withTopic:
		c.addProblem("anomalies.memory", "name the column in time.column, or state the memory in rows, such as 100000 rows",
			"a memory of %s needs a column with the rows' event time", m)
	}
}

// withoutImpliedAnomalyKeys returns s without the settings that follow from the key anomalies, which a job file leaves out.
func withoutImpliedAnomalyKeys(s *tidemill.Spec) *tidemill.Spec {
	c := *s
	c.Label, c.Architecture, c.Gate = tidemill.LabelSpec{}, tidemill.Architecture{}, tidemill.GateSpec{Every: s.Gate.Every}
	return &c
}
