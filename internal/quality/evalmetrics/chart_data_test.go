package evalmetrics

import (
	"math"
	"testing"

	"github.com/tidemill/tidemill"
)

// The model predicts 3 too much for every row but one outlier, which must not stretch the histogram.
func TestDiagnosticsOfRegression(t *testing.T) {
	s := New(tidemill.LabelSpec{Type: tidemill.Regression, Offset: 1000})
	for i := range 400 {
		label := 1000 + float64(i)
		if i == 399 {
			label = 1e9
		}
		if err := s.Add(label, 1, []float32{float32(i + 3)}); err != nil {
			t.Fatal(err)
		}
	}
	d := s.ChartData()
	if len(d.Fit) != fitBins || d.Fit[0] != (FitBin{Rows: 20, Predicted: 1012.5, Actual: 1009.5}) {
		t.Errorf("fit: %+v", d.Fit)
	}
	if e := d.Errors; len(e) != 1 || e[0].From > 3+1e-9 || e[0].To < 3 || math.Abs(e[0].Share-1) > 1e-9 {
		t.Errorf("errors: %+v", e)
	}
}

// Classes are ordered by frequency, and a class without rows has no curve.
func TestDiagnosticsOfClasses(t *testing.T) {
	s := New(tidemill.LabelSpec{Type: tidemill.Multiclass, Classes: []string{"oak", "ash", "elm"}})
	for _, row := range [][4]float32{{0, 0.85, 0.1, 0.05}, {1, 0.1, 0.85, 0.05}, {1, 0.55, 0.4, 0.05}} {
		if err := s.Add(float64(row[0]), 1, row[1:]); err != nil {
			t.Fatal(err)
		}
	}
	d := s.ChartData()
	if c := d.ClassCurves; len(c) != 2 || c[0].Class != "ash" || c[0].Curve[0].Recall != 0.5 || c[1].Curve[0].Recall != 1 {
		t.Errorf("curves: %+v", c)
	}
	if c := d.Confidence; len(c) != 2 || c[0].True != 0 || c[1].True != 1 || c[1].Rows != 2 {
		t.Errorf("confidence: %+v", c)
	}
}
