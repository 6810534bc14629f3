package evalmetrics

import (
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/logodds"
)

// HistogramResult returns the metrics of the predictions in h. Each prediction counts as the centre of its bin.
func HistogramResult(label tidemill.LabelSpec, h *logodds.Histogram) Result {
	s, total := New(label), 0.0
	h.Each(func(_, middle, positive, negative float64) {
		s.addBin(middle, positive, negative)
		total += positive + negative
	})
	r := s.Result()
	r.Rows, r.Positives = h.Rows, new(h.Positives)
	for i := range r.Calibration {
		b, weight := &r.Calibration[i], 0.0
		for row, p := range s.predictions {
			if float64(p) >= b.From && (float64(p) < b.To || b.To == 1) {
				weight += s.weight(row)
			}
		}
		b.Rows = max(1, int64(math.Round(weight/total*float64(h.Rows))))
	}
	return r
}

// HistogramCurve returns the threshold curve of the predictions in h, with a point at the lower edge of each bin. It returns nil
// unless both classes occur.
func HistogramCurve(h *logodds.Histogram) Curve {
	s := New(tidemill.LabelSpec{Type: tidemill.Binary})
	h.Each(func(lowest, _, positive, negative float64) { s.addBin(lowest, positive, negative) })
	return s.ThresholdCurve()
}

// addBin adds a positive and a negative row with the same probability and the given weights. Add cannot fail for a binary label.
func (s *PredictionSet) addBin(probability, positive, negative float64) {
	_ = s.Add(1, positive, []float32{float32(probability)})
	_ = s.Add(0, negative, []float32{float32(probability)})
}
