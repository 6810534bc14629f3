package metric

import (
	"math"
	"testing"

	"pgregory.net/rapid"
)

func TestLogLoss(t *testing.T) {
	for _, c := range []struct{ got, want float64 }{
		{LogLoss(0.5, 1e-7), math.Ln2},
		{LogLoss(0, 1e-7), 7 * math.Ln10},
		{LogLoss(1.5, 1e-7), 0},
		{BinaryLogLoss(0.25, 1), 2 * math.Ln2},
		{BinaryLogLoss(0.75, 0), 2 * math.Ln2},
		{BaselineLogLoss([]float64{2, 0, 1, 1}, 4), 1.5 * math.Ln2},
		{BaselineLogLoss([]float64{0, 3}, 3), 0},
	} {
		if !(math.Abs(c.got-c.want) <= 1e-12) {
			t.Errorf("got %v, want %v", c.got, c.want)
		}
	}
}

// The AUC equals a count over all pairs of rows.
func TestAUCCountsPairs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		counts := rapid.SliceOfN(rapid.SliceOfN(rapid.IntRange(0, 5), 2, 2), 0, 20).Draw(t, "positives and negatives by descending score")
		var r AUCAccumulator
		var ordered, pairs float64
		for i, a := range counts {
			r.Add(float64(a[0]), float64(a[1]))
			for j, b := range counts {
				n := float64(a[0] * b[1])
				pairs += n
				if i < j {
					ordered += n
				} else if i == j {
					ordered += n / 2
				}
			}
		}
		if auc, ok := r.AUC(); ok != (pairs > 0) || ok && auc != ordered/pairs {
			t.Fatalf("AUC %v, %v; %v of %v pairs are ordered", auc, ok, ordered, pairs)
		}
	})
}

func TestAveragePrecision(t *testing.T) {
	var r AUCAccumulator
	r.Add(0, 1)
	if _, ok := r.AveragePrecision(); ok {
		t.Error("a ranking without positive rows has an average precision")
	}
	r.Add(1, 0)
	r.Add(1, 1)
	if got, _ := r.AveragePrecision(); got != 0.5 {
		t.Errorf("got %v, want 0.5", got)
	}
}
