package progress

import (
	"math"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/jobs"
)

// Ailing warns if a model does not learn, and names the setting to change. Too few rows, or rows with bad data, cause
// no warning.
func TestAiling(t *testing.T) {
	s := &tidemill.Spec{Features: []tidemill.FeatureSpec{{Column: "size", Raw: true}}}
	s.Optimizer.Dense = tidemill.OptimizerChoice{Kind: tidemill.SGD, LR: 5}
	auto := &tidemill.Spec{Architecture: tidemill.Architecture{Kind: tidemill.Auto}}
	graph := &tidemill.Spec{Label: tidemill.LabelSpec{Column: "y"}, Architecture: tidemill.Architecture{Kind: tidemill.Graph}}
	quantile := &tidemill.Spec{Label: tidemill.LabelSpec{Column: "y", Type: tidemill.Regression}, Architecture: tidemill.Architecture{Kind: tidemill.Graph, Loss: "quantile"}}
	report := func(n int64, loss float64) jobs.Report {
		return jobs.Report{Examples: n, Loss: loss, BaselineLoss: 1, PriorLoss: 1}
	}
	for name, c := range map[string]struct {
		spec   *tidemill.Spec
		recent jobs.Report
		bad    map[string]int64
		want   []string // expected parts of the warning; empty if no warning is expected
	}{
		"learns":         {s, report(5000, 0.9), nil, nil},
		"a quantile":     {quantile, report(5000, 9), nil, nil},
		"odd rows":       {graph, report(5000, 0.9), map[string]int64{tidemill.BadGradient: 20}, []string{"division by 0"}},
		"uncalibrated":   {graph, jobs.Report{Examples: 5000, Loss: 4, BaselineLoss: 1, PriorLoss: 1, AUC: 0.8, Calibration: 9}, nil, []string{"not calibrated", "class_weight"}},
		"noise":          {s, report(5000, 1.01), nil, nil},
		"few rows":       {s, report(500, 9), nil, nil},
		"bad rows":       {s, report(500, 0.9), map[string]int64{tidemill.BadGradient: 20, tidemill.BadLabel: 40}, nil},
		"a row or two":   {s, report(500, 0.9), map[string]int64{tidemill.BadGradient: 2}, nil},
		"worse":          {s, report(5000, 1.1), nil, []string{"worse than a constant", "lower optimizer.dense.sgd.lr from 5 to 0.5", "leave `architecture` and `features` out"}},
		"runs away":      {s, report(5000, 1e9), nil, []string{"the model diverges", `"size" be standardized`}},
		"no number":      {s, report(5000, math.NaN()), nil, []string{"the model diverges"}},
		"has diverged":   {s, report(5, 1), map[string]int64{tidemill.BadGradient: 1234, tidemill.Unlabelled: 9999}, []string{"has diverged: on 1,234 rows", "sgd.lr"}},
		"worse, of auto": {auto, report(5000, 1.1), nil, []string{"add other columns to the rows"}},
	} {
		what := ModelQualityWarning(c.spec, c.recent, c.bad)
		if (what != "") != (len(c.want) > 0) {
			t.Errorf("%s: %+v", name, what)
			continue
		}
		for _, w := range c.want {
			if !strings.Contains(what, w) {
				t.Errorf("%s: %s; it lacks %q", name, what, w)
			}
		}
	}
}
