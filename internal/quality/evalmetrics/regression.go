package evalmetrics

import (
	"math"
	"strings"
)

func (s *PredictionSet) computeRegressionMetrics(r *Result) {
	var total, mean, squares, absolute, off float64
	for i, y := range s.labels {
		w, e := s.weight(i), s.residual(i)
		if w == 0 {
			continue
		}
		total += w
		mean += w / total * (y - mean)
		squares += w * e * e
		absolute += w * math.Abs(e)
		off += w * e
	}
	around := 0.0
	for i, y := range s.labels {
		d := y - mean
		around += s.weight(i) * d * d
	}
	root := func(over float64) *float64 {
		v := ratioOrNil(over, total)
		if v != nil {
			*v = math.Sqrt(*v)
		}
		return v
	}
	r.RMSE, r.MAE, r.MeanError, r.ConstantRMSE = root(squares), ratioOrNil(absolute, total), ratioOrNil(off, total), root(around)
	if r.R2 = ratioOrNil(squares, around); r.R2 != nil {
		*r.R2 = 1 - *r.R2
	}
}

func joinWithOr(words []string) string { return strings.Join(words, " or ") }
