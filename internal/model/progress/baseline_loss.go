package progress

import (
	"maps"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
)

// The constant baseline is that of the gate: it predicts each label from those before it. Its total loss does not depend on the order
// of the labels, and so follows from their sums.

// baselineLoss returns the baseline's mean loss on the examples of t. upTo holds the sums of these examples and of all before them.
func (s *State) baselineLoss(t, upTo *MetricSums) float64 {
	before := MetricSums{Weight: upTo.Weight - t.Weight, Label: upTo.Label - t.Label, LabelSq: upTo.LabelSq - t.LabelSq}
	if t.N >= upTo.N {
		before = MetricSums{}
	}
	return max(0, s.totalBaselineLoss(upTo)-s.totalBaselineLoss(&before)) / t.Weight
}

// totalBaselineLoss returns the sum of the baseline's losses on a job's first examples. The classes of a multiclass label are taken
// to be as frequent among them as among all examples.
func (s *State) totalBaselineLoss(first *MetricSums) float64 {
	switch {
	case first.Weight <= 0:
		return 0
	case s.labelType == tidemill.Regression:
		return (first.LabelSq - first.Label*first.Label/first.Weight) / 2
	case s.labelType != tidemill.Multiclass:
		return sequentialLogLoss([]float64{first.Label, first.Weight - first.Label}, 2)
	}
	counts := slices.Sorted(maps.Values(s.classes))
	for k := range counts {
		counts[k] *= first.Weight / s.total.Weight
	}
	return sequentialLogLoss(counts, max(len(counts), s.classCount))
}

// sequentialLogLoss returns the total log loss of predicting each label by the frequencies of the earlier ones, with half a label added
// to each class. counts has the weights of the classes that occur.
func sequentialLogLoss(counts []float64, classes int) float64 {
	logRising := func(from, steps float64) float64 {
		end, _ := math.Lgamma(from + max(0, steps))
		start, _ := math.Lgamma(from)
		return end - start
	}
	var total, loss float64
	for _, n := range counts {
		total, loss = total+n, loss-logRising(0.5, n)
	}
	return loss + logRising(0.5*float64(classes), total)
}
