package logodds_test

import (
	"math"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/logodds"
)

// Blocks of histograms give about the metrics of the rows themselves, however narrow the predictions are.
func TestMetricsAreThoseOfTheRows(t *testing.T) {
	for seed, spread := range []float64{0.001, 0.1, 1, 3} {
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		label := tidemill.LabelSpec{Type: tidemill.Binary}
		exact, blocks := evalmetrics.New(label), make([]logodds.Block, 12)
		for i := range 48_000 {
			b, x := &blocks[i/4000], random.NormFloat64()
			b.Stride = float64(1 + i/24_000)
			y, weight := 0.0, float64(1+random.IntN(3))
			if random.Float64() < 1/(1+math.Exp(7-3*x)) {
				y = 1
			}
			p := float32(1 / (1 + math.Exp(2-spread*x)))
			loss := -math.Log(1 - math.Abs(y-float64(p)))
			b.Predictions.Add(logodds.FromLogLoss(loss, y == 1), y == 1, weight)
			b.Predictions.Limit(256)
			if err := exact.Add(y, weight*b.Stride, []float32{p}); err != nil {
				t.Fatal(err)
			}
		}
		h := logodds.Join(blocks...).Predictions
		want, got := exact.Result(), evalmetrics.HistogramResult(label, &h)
		auc, precision, rate, _ := h.Ranking()
		goal := evalmetrics.Goal{Metric: evalmetrics.Share, Wanted: 0.05}
		for name, pair := range map[string][2]float64{
			"AUC": {auc, *want.AUC}, "average precision": {precision, *want.AveragePrecision}, "rate": {rate, *want.PositiveRate},
			"rows": {float64(got.Rows), float64(want.Rows)}, "positives": {float64(*got.Positives), float64(*want.Positives)},
			"log loss":  {*got.LogLoss, *want.LogLoss},
			"precision": {evalmetrics.HistogramCurve(&h).Choose(goal, 0).Threshold.Precision, exact.ThresholdCurve().Choose(goal, 0).Threshold.Precision},
		} {
			if !(math.Abs(pair[0]-pair[1]) < 0.015) {
				t.Errorf("seed %d: %s is %v, want %v", seed, name, pair[0], pair[1])
			}
		}
	}
}

func TestTextRestoresTheHistogram(t *testing.T) {
	var h, restored logodds.Histogram
	for i, p := range []float64{0, 1e-9, 0.3, 0.3, 0.5, 1, math.NaN()} {
		h.Add(logodds.FromProbability(p), i%2 == 0, 0.5)
	}
	h.Limit(4)
	text, _ := h.MarshalText()
	if err := restored.UnmarshalText(text); err != nil || !reflect.DeepEqual(h, restored) || h.Rows != 6 {
		t.Errorf("%s gives %v, want %v: %v", text, restored, h, err)
	}
	for _, damaged := range []string{"", "1 1 0 5 1", "1 1 -3", "1 1 x"} {
		if restored.UnmarshalText([]byte(damaged)) == nil {
			t.Errorf("%q is accepted", damaged)
		}
	}
}
