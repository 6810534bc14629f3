package progress

import (
	"math"
	"testing"

	"github.com/tidemill/tidemill"
)

// The windows of a curve add up to the total, and well-calibrated predictions lie on the diagonal.
func TestCurve(t *testing.T) {
	for _, n := range []int{1, 900, 1100, 5600, 200_000} {
		outs := random(5, n)
		s := New(tidemill.Binary)
		if err := s.Add(0, 0, AppendEncodedOutcomes(nil, outs), nil); err != nil {
			t.Fatal(err)
		}
		c, loss, last := s.Curve(), 0.0, int64(0)
		for _, w := range c.Windows {
			loss += float64(w.Until-last) * w.Loss
			last = w.Until
		}
		direct := 0.0
		for _, o := range outs[:last] {
			direct += float64(o.Loss)
		}
		if len(c.Windows) == 0 || len(c.Windows) > maxWindows || last < int64(n)*3/4 || math.Abs(loss-direct) > 1e-6*direct {
			t.Errorf("%d rows: %d windows up to %d, loss %g, want %g", n, len(c.Windows), last, loss, direct)
		}
		if n < 5000 {
			continue
		}
		rows := 0.0
		for _, b := range c.Calibration {
			rows += b.Rows
			if b.Mean < b.From || b.Mean > b.To || math.Abs(b.True-b.Mean) > 4*math.Sqrt(0.25/b.Rows) {
				t.Errorf("%d rows: %+v", n, b)
			}
		}
		if rows < calibrationRows {
			t.Errorf("calibration of %g rows", rows)
		}
	}
	if c := New(tidemill.Regression).Curve(); c.Windows == nil || len(c.Windows) > 0 || c.Calibration != nil {
		t.Errorf("of nothing: %+v", c)
	}
}
