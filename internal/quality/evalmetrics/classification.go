package evalmetrics

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/metric"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// tiny is the machine epsilon of float64. Probabilities are kept this far from 0 and 1, so that the log loss is finite.
const tiny = 2.220446049250313e-16

func logLoss(p float64) float64 { return metric.LogLoss(min(p, 1-tiny), tiny) }

func (s *PredictionSet) computeBinaryMetrics(r *Result) {
	var loss, brier, total float64
	var of [2]float64
	var positives int64
	confusion := [][]float64{{0, 0}, {0, 0}}
	bins := make([]Bin, metric.CalibrationBins)
	weighed := make([]float64, len(bins))
	for i, y := range s.labels {
		w, p, class := s.weight(i), float64(s.predictions[i]), int(y)
		total += w
		of[class] += w
		if class == 1 {
			positives++
			loss += w * logLoss(p)
		} else {
			loss += w * logLoss(1-p)
		}
		brier += w * (p - y) * (p - y)
		predicted := 0
		if p >= 0.5 {
			predicted = 1
		}
		confusion[class][predicted] += w
		b := metric.CalibrationBin(p)
		bins[b].Rows++
		bins[b].Mean += w * p
		bins[b].True += w * y
		weighed[b] += w
	}
	r.LogLoss, r.Brier = ratioOrNil(loss, total), ratioOrNil(brier, total)
	r.Positives, r.PositiveRate = &positives, ratioOrNil(of[1], total)
	constant := metric.BaselineLogLoss(of[:], total)
	r.ConstantLogLoss = &constant
	r.Labels = []string{s.negativeClass(), s.positiveClass()}
	r.Confusion = confusion
	r.Accuracy = ratioOrNil(confusion[0][0]+confusion[1][1], total)
	r.Precision, r.Recall, r.F1 = classMetrics(confusion, 1)
	order := s.rowsByProbability(0)
	r.AUC, r.AveragePrecision = s.aucAndAvgPrecision(order, 0, 1)
	r.Thresholds = s.metricsAtThresholds(order, of[1], total)
	for b := range bins {
		if weighed[b] == 0 {
			continue
		}
		bins[b].From, bins[b].To = metric.CalibrationEdges(b)
		bins[b].Mean, bins[b].True = bins[b].Mean/weighed[b], bins[b].True/weighed[b]
		r.Calibration = append(r.Calibration, bins[b])
	}
}

// computeRankingMetrics computes the metrics that depend only on the order of the scores.
func (s *PredictionSet) computeRankingMetrics(r *Result) {
	var positives int64
	for _, y := range s.labels {
		positives += int64(y)
	}
	r.Positives, r.PositiveRate = &positives, ratioOrNil(float64(positives), float64(r.Rows))
	r.AUC, r.AveragePrecision = s.aucAndAvgPrecision(s.rowsByProbability(0), 0, 1)
}

func (s *PredictionSet) computeMulticlassMetrics(r *Result) {
	var loss, total, right float64
	of := make([]float64, s.outputs)
	rows := make([]int64, s.outputs)
	r.Labels = slices.Clone(s.label.Classes)
	for range s.outputs {
		r.Confusion = append(r.Confusion, make([]float64, s.outputs))
	}
	for i, y := range s.labels {
		w, class, p := s.weight(i), int(y), s.predictions[i*s.outputs:(i+1)*s.outputs]
		total += w
		of[class] += w
		rows[class]++
		loss += w * logLoss(float64(p[class]))
		predicted := 0
		for k := range p {
			if p[k] > p[predicted] {
				predicted = k
			}
		}
		r.Confusion[class][predicted] += w
		if predicted == class {
			right += w
		}
	}
	constant := metric.BaselineLogLoss(of, total)
	r.LogLoss, r.ConstantLogLoss, r.Accuracy = ratioOrNil(loss, total), &constant, ratioOrNil(right, total)
	sum, allDefined := 0.0, true
	for k, name := range r.Labels {
		c := Class{Class: name, Rows: rows[k]}
		c.Precision, c.Recall, c.F1 = classMetrics(r.Confusion, k)
		if c.AUC, _ = s.aucAndAvgPrecision(s.rowsByProbability(k), k, float64(k)); c.AUC != nil {
			sum += *c.AUC
		} else {
			allDefined = false
		}
		r.Classes = append(r.Classes, c)
	}
	if allDefined {
		r.AUC = ratioOrNil(sum, float64(s.outputs))
	}
}

// classMetrics returns the precision, recall and F1 score of a class.
func classMetrics(confusion [][]float64, class int) (precision, recall, f1 *float64) {
	var predicted, actual float64
	for k := range confusion {
		predicted += confusion[k][class]
		actual += confusion[class][k]
	}
	hit := confusion[class][class]
	return ratioOrNil(hit, predicted), ratioOrNil(hit, actual), ratioOrNil(2*hit, predicted+actual)
}

// rowsByProbability returns the row indexes in descending order of the predicted probability of an output.
func (s *PredictionSet) rowsByProbability(output int) []int32 {
	order := make([]int32, len(s.labels))
	for i := range order {
		order[i] = int32(i) //nolint:gosec // the rows are in memory, so their number fits an int32
	}
	slices.SortFunc(order, func(a, b int32) int {
		x, y := s.predictions[int(a)*s.outputs+output], s.predictions[int(b)*s.outputs+output]
		switch {
		case x > y:
			return -1
		case x < y:
			return 1
		}
		return 0
	})
	return order
}

// aucAndAvgPrecision returns the ROC AUC and the average precision of one model output, with the rows of the given class as
// positives. The row indexes in order must be sorted by descending prediction.
func (s *PredictionSet) aucAndAvgPrecision(order []int32, output int, class float64) (auc, precision *float64) {
	var ranking metric.AUCAccumulator
	for i := 0; i < len(order); {
		p := s.predictions[int(order[i])*s.outputs+output]
		var hit, miss float64
		for ; i < len(order) && s.predictions[int(order[i])*s.outputs+output] == p; i++ {
			if row := int(order[i]); s.labels[row] == class {
				hit += s.weight(row)
			} else {
				miss += s.weight(row)
			}
		}
		ranking.Add(hit, miss)
	}
	if v, ok := ranking.AUC(); ok {
		auc = &v
	}
	if v, ok := ranking.AveragePrecision(); ok {
		precision = &v
	}
	return auc, precision
}

// metricsAtThresholds returns the precision, recall and flagged share at the thresholds 0.1, 0.2, … 0.9.
func (s *PredictionSet) metricsAtThresholds(order []int32, positive, total float64) []Threshold {
	var out []Threshold
	var hits, reach float64
	i := 0
	for k := 9; k > 0; k-- {
		t := Threshold{At: float64(k) / 10}
		for ; i < len(order) && float64(s.predictions[order[i]]) >= t.At; i++ {
			w := s.weight(int(order[i]))
			reach += w
			hits += w * s.labels[order[i]]
		}
		t.Precision, t.Recall, t.Share = ratioOrNil(hits, reach), ratioOrNil(hits, positive), reach/total
		out = append(out, t)
	}
	slices.Reverse(out)
	return out
}

// positiveClass returns the name of the positive class of a binary label.
func (s *PredictionSet) positiveClass() string {
	switch l := s.label; {
	case l.AtLeast != nil:
		return "at least " + numtext.Exact(*l.AtLeast)
	case len(l.Positive) > 0:
		return joinWithOr(l.Positive)
	case len(l.Negative) > 0:
		return "not " + joinWithOr(l.Negative)
	}
	return "1"
}

func (s *PredictionSet) negativeClass() string {
	switch l := s.label; {
	case l.AtLeast != nil:
		return "below " + numtext.Exact(*l.AtLeast)
	case len(l.Negative) > 0:
		return joinWithOr(l.Negative)
	case len(l.Positive) > 0:
		return "not " + joinWithOr(l.Positive)
	}
	return "0"
}

// Positive returns the name of the class whose probability a binary model predicts. It returns "" for multiclass and
// regression models.
func Positive(l tidemill.LabelSpec) string {
	if l.Type == tidemill.Regression || len(l.Classes) > 0 {
		return ""
	}
	return New(l).positiveClass()
}
