package engine

import (
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/metric"
)

// PredictionLoss returns the job's loss for one prediction and the label y. For a multiclass label, prediction is the probability of class
// y. This function scores both the constant baseline and the outputs of TensorFlow graphs, so their losses can be compared.
func PredictionLoss(s *tidemill.Spec, prediction, y float64) float64 {
	r := math.Abs(prediction - y)
	switch Loss(s) {
	case LossSquared:
		return r * r / 2
	case LossHuber:
		delta := s.Architecture.HuberDelta
		if delta == 0 {
			delta = 1
		}
		if r > delta {
			return delta * (r - delta/2)
		}
		return r * r / 2
	case LossSoftmax:
		return metric.LogLoss(prediction, 0)
	}
	return metric.BinaryLogLoss(prediction, y)
}

// minProbability bounds the probabilities that PredictionLosses scores, as Keras does. A float32 probability may be exactly 0 or 1.
const minProbability = 1e-7

// PredictionLosses writes the PredictionLoss of each example to dst. predictions is [len(labels) × outputs]. An example whose
// label is NaN has the loss 0.
func PredictionLosses(dst []float32, s *tidemill.Spec, predictions, labels []float32) {
	loss := Loss(s)
	for i, y := range labels {
		if y != y {
			dst[i] = 0
			continue
		}
		at := i
		if loss == LossSoftmax {
			at = i*(len(predictions)/len(labels)) + int(y)
		}
		p := float64(predictions[at])
		if loss == LossSoftmax || loss == LossLogistic {
			p = min(max(p, minProbability), 1-minProbability)
		}
		dst[i] = float32(PredictionLoss(s, p, float64(y)))
	}
}
