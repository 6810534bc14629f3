package metric

import "math"

// LogLoss returns the log loss of a prediction that gave probability p to the true class. p is clipped to [floor, 1],
// so that a certain and wrong prediction has a finite loss.
func LogLoss(p, floor float64) float64 { return -math.Log(min(max(p, floor), 1)) }

// BinaryLogLoss returns the log loss of probability p for a label y in [0, 1]. p must lie strictly between 0 and 1.
func BinaryLogLoss(p, y float64) float64 { return -(y*math.Log(p) + (1-y)*math.Log1p(-p)) }

// BaselineLogLoss returns the log loss of the constant baseline, which predicts the class frequencies. weights holds the weight
// of each class, and total is their sum.
func BaselineLogLoss(weights []float64, total float64) float64 {
	loss := 0.0
	for _, w := range weights {
		if w > 0 && w < total {
			loss += w / total * LogLoss(w/total, 0)
		}
	}
	return loss
}

// A AUCAccumulator accumulates the AUC and the average precision of rows that are added in descending order of score. The zero
// value is an empty ranking.
type AUCAccumulator struct {
	positive, negative float64 // weights of the rows added so far
	ordered            float64 // weight of the pairs whose positive row has the higher score; ties count half
	precision          float64 // sum over the positive rows of the precision at their score
}

// Add adds the rows that share the next lower score, given the weights of the positive and the negative ones.
func (r *AUCAccumulator) Add(positive, negative float64) {
	r.ordered += negative * (r.positive + positive/2)
	r.positive, r.negative = r.positive+positive, r.negative+negative
	if positive > 0 {
		r.precision += positive * r.positive / (r.positive + r.negative)
	}
}

// AUC returns the area under the ROC curve: the probability that a positive row scores above a negative one. ok is
// false unless both classes occur.
func (r *AUCAccumulator) AUC() (auc float64, ok bool) {
	return safeRatio(r.ordered, r.positive*r.negative)
}

// AveragePrecision returns the mean precision at the scores of the positive rows. ok is false if there are none.
func (r *AUCAccumulator) AveragePrecision() (precision float64, ok bool) {
	return safeRatio(r.precision, r.positive)
}

func safeRatio(part, whole float64) (float64, bool) {
	if whole <= 0 {
		return 0, false
	}
	return part / whole, true
}
