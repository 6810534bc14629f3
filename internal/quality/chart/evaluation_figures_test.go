package chart

import (
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/history"
)

// Each kind of label has its own curves, and degenerate rows still give valid coordinates.
func TestCurves(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	binary, regression := tidemill.LabelSpec{Type: tidemill.Binary}, tidemill.LabelSpec{Type: tidemill.Regression}
	for name, c := range map[string]struct {
		label tidemill.LabelSpec
		row   func(p float32) (label float64, prediction []float32)
		want  string
	}{
		"binary":    {binary, func(p float32) (float64, []float32) { return float64(r.IntN(2)), []float32{p} }, "roc precision-recall calibration "},
		"one class": {binary, func(p float32) (float64, []float32) { return 0, []float32{p} }, "calibration "},
		"multiclass": {
			tidemill.LabelSpec{Type: tidemill.Multiclass, Classes: []string{"<oak>", "ash", "elm"}},
			func(p float32) (float64, []float32) { return float64(r.IntN(3)), []float32{p / 2, p / 2, 1 - p} }, "roc precision-recall calibration ",
		},
		"negative numbers": {regression, func(p float32) (float64, []float32) { return -50 + r.NormFloat64(), []float32{-50 + p} }, "fit errors "},
		"one huge number":  {regression, func(float32) (float64, []float32) { return 1e30, []float32{1e30} }, "fit errors "},
		"no error":         {regression, func(float32) (float64, []float32) { return 4, []float32{4} }, "fit errors "},
	} {
		s := evalmetrics.New(c.label)
		for range 300 {
			label, prediction := c.row(r.Float32())
			if err := s.Add(label, 1, prediction); err != nil {
				t.Fatal(err)
			}
		}
		figures, got := EvaluationFigures(&history.Evaluation{Result: s.Result(), Curve: s.ThresholdCurve(), Diagnostics: s.ChartData()}), ""
		for _, f := range figures {
			got += f.ID + " "
		}
		page := FigureGridHTML(figures, 240, 1200)
		if got != c.want || strings.Contains(page, "NaN") || strings.Contains(page, "Inf") || strings.Contains(page, "<oak>") {
			t.Errorf("%s: %q, want %q, in %.2000s", name, got, c.want, page)
		}
		if _, err := json.Marshal(figures); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
