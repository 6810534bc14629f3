package demo

import (
	"math"
	"testing"

	"github.com/tidemill/tidemill"
)

// A row's lag is measured at the first serving version that was trained on it, even if an older version serves later.
func TestBehind(t *testing.T) {
	var b RowLagTracker
	b.RecordProgress(0, 10)  // no row has been trained on yet
	b.RecordProgress(4, 10)  // rows 0 to 3 have the lags 9 to 6
	b.RecordProgress(2, 12)  // an older version serves again
	b.RecordProgress(12, 12) // rows 4 to 11 have the lags 7 to 0
	for _, c := range []struct {
		q    float64
		all  int64
		want int64 // expected quantile; -1 means that the result must be nil
	}{{0, 12, 0}, {0.5, 12, 6}, {0.99, 12, 9}, {0.5, 20, 8}, {0.5, 24, -1}, {0.9, 20, -1}} {
		got := b.Quantile(c.q, c.all)
		if (got == nil) != (c.want < 0) || got != nil && *got != c.want {
			t.Errorf("quantile %v of %d rows: %v, want %d", c.q, c.all, got, c.want)
		}
	}
}

// Rows without an answer get the baseline's prediction, and rows without a label are ignored.
func TestScore(t *testing.T) {
	none := math.NaN()
	for _, c := range []struct {
		label       tidemill.LabelSpec
		labels      []float64
		answers     [][]float32
		loss, right float64
	}{
		{tidemill.LabelSpec{Type: tidemill.Binary}, []float64{1, 0, none, 1, 0}, [][]float32{{0.5}, nil, {0}, {1}, {0}}, 2 * math.Ln2 / 4, 3. / 4},
		{tidemill.LabelSpec{Type: tidemill.Regression}, []float64{2, 4, none}, [][]float32{{2}, nil, {9}}, 0.25, 0},
		{tidemill.LabelSpec{Type: tidemill.Multiclass, Classes: []string{"a", "b", "c"}}, []float64{0, 1, 2}, [][]float32{{1, 0, 0}, {0.25, 0.5, 0.25}, nil}, (math.Ln2 + math.Log(3)) / 3, 1},
	} {
		loss, right := lossAndAccuracy(&c.label, c.labels, c.answers)
		if math.Abs(loss-c.loss) > 1e-9 || math.Abs(right-c.right) > 1e-9 {
			t.Errorf("%s: loss %v, right %v; want %v, %v", c.label.Type, loss, right, c.loss, c.right)
		}
	}
}
