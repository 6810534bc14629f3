package engine

import (
	"cmp"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/metric"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// Losses by which only the predictions p of a graph can be scored. No engine computes their gradients. y is the label.
const (
	LossAbsolute     = "absolute"      // |p-y|
	LossQuantile     = "quantile"      // q·(y-p) if y > p, otherwise (1-q)·(p-y)
	LossLogCosh      = "log_cosh"      // log cosh(p-y)
	LossPoisson      = "poisson"       // p - y + y·log(y/p), which differs from the loss in Keras by a term without p
	LossSquaredLog   = "squared_log"   // (log(1+p) - log(1+y))²
	LossPercentage   = "percentage"    // 100·|p-y|/|y|
	LossHinge        = "hinge"         // max(0, 1-y·p), where the label 0 counts as -1
	LossSquaredHinge = "squared_hinge" // the square of the hinge loss
)

// LossOwn stands for a loss without a formula, which only a GraphLossStepper computes.
const LossOwn = "own"

// Refused is the loss of a row on which a graph fails, whatever its weights are. Its outputs are NaN.
var Refused = float32(math.Inf(-1))

// GraphLosses returns the losses that only a graph can have.
func GraphLosses() []string {
	return []string{LossAbsolute, LossQuantile, LossLogCosh, LossPoisson, LossSquaredLog, LossPercentage, LossHinge, LossSquaredHinge}
}

// OtherLossName returns the name of a job's loss for people. It returns "" for the usual loss of the job's label, which is log loss
// for classes and half the squared error for a regression.
func OtherLossName(s *tidemill.Spec) string {
	a := &s.Architecture
	switch loss := Loss(s); {
	case a.CrossEntropy != nil && a.CrossEntropy.Gamma > 0:
		return "focal loss"
	case a.CrossEntropy != nil && len(a.CrossEntropy.ClassWeights) > 0:
		return "weighted log loss"
	case a.CrossEntropy != nil:
		return "smoothed log loss"
	case loss == Loss(&tidemill.Spec{Label: s.Label}):
		return ""
	case loss == LossQuantile:
		return numtext.Exact(a.Quantile) + " quantile loss"
	default:
		return strings.ReplaceAll(loss, "_", " ") + " loss"
	}
}

// ShowsRMSE reports whether a job's losses are half the squared error of a regression, which is shown as the RMSE.
func ShowsRMSE(s *tidemill.Spec) bool {
	return s.Label.Type == tidemill.Regression && Loss(s) == LossSquared
}

// LossUnit returns the unit in which a job's own loss is shown.
func LossUnit(s *tidemill.Spec) numtext.LossUnit {
	return numtext.LossUnit{Regression: ShowsRMSE(s), Other: OtherLossName(s)}
}

// SameLoss reports whether two jobs score predictions by the same formula.
func SameLoss(s, other *tidemill.Spec) bool {
	a, b := &s.Architecture, &other.Architecture
	if a.GraphLoss != nil || b.GraphLoss != nil {
		return reflect.DeepEqual(a.GraphLoss, b.GraphLoss) && s.LossBlock() == other.LossBlock() && slices.Equal(s.LabelColumns(), other.LabelColumns())
	}
	return Loss(s) == Loss(other) && a.HuberDelta == b.HuberDelta && a.Quantile == b.Quantile && reflect.DeepEqual(a.CrossEntropy, b.CrossEntropy)
}

// PredictionLoss returns the job's loss for one prediction and the label y. For a multiclass label, prediction is the probability of class
// y. This function scores both the constant baseline and the outputs of TensorFlow graphs, so their losses can be compared. It ignores
// Architecture.CrossEntropy, which RowLoss applies.
func PredictionLoss(s *tidemill.Spec, prediction, y float64) float64 {
	r := math.Abs(prediction - y)
	switch loss := Loss(s); loss {
	case LossSquared:
		return r * r / 2
	case LossHuber:
		return huber(r, cmp.Or(s.Architecture.HuberDelta, defaultHuberDelta))
	case LossSoftmax:
		return metric.LogLoss(prediction, 0)
	case LossAbsolute:
		return r
	case LossQuantile:
		q := s.Architecture.Quantile
		return max(q*(y-prediction), (1-q)*(prediction-y))
	case LossLogCosh:
		return max(0, r+math.Log1p(math.Exp(-2*r))-math.Ln2)
	case LossPoisson:
		p := max(prediction, minProbability)
		return max(0, p-y+y*math.Log(max(y, minProbability)/p))
	case LossSquaredLog:
		d := math.Log1p(max(prediction, 0)) - math.Log1p(max(y, 0))
		return d * d
	case LossPercentage:
		return 100 * r / max(math.Abs(y), minProbability)
	case LossHinge, LossSquaredHinge:
		margin := max(0, 1-cmp.Or(y, -1)*prediction)
		if loss == LossSquaredHinge {
			return margin * margin
		}
		return margin
	}
	return metric.BinaryLogLoss(prediction, y)
}

// minProbability bounds the probabilities that RowLoss scores, as Keras does. A float32 probability may be exactly 0 or 1.
const minProbability = 1e-7

func boundedProbability(p float32) float64 {
	return min(max(float64(p), minProbability), 1-minProbability)
}

// RowLoss returns the job's loss for one example. prediction holds one value, or the probability of each class.
func RowLoss(s *tidemill.Spec, prediction []float32, y float32) float64 {
	switch loss := Loss(s); {
	case s.Architecture.CrossEntropy != nil:
		return crossEntropy(s.Architecture.CrossEntropy, prediction, y)
	case loss == LossSoftmax:
		return PredictionLoss(s, boundedProbability(prediction[int(y)]), float64(y))
	case loss == LossLogistic:
		return PredictionLoss(s, boundedProbability(prediction[0]), float64(y))
	}
	return PredictionLoss(s, float64(prediction[0]), float64(y))
}

// crossEntropy returns the loss of an example of a class, by the formulas of Keras's focal losses. A binary label may be a probability.
func crossEntropy(c *tidemill.CrossEntropy, prediction []float32, label float32) (loss float64) {
	class := max(0, int(label))
	if len(prediction) == 1 {
		p, y := boundedProbability(prediction[0]), float64(label)*(1-c.Smoothing)+c.Smoothing/2
		loss = -math.Pow(y*(1-p)+(1-y)*p, c.Gamma) * (y*math.Log(p) + (1-y)*math.Log(1-p))
	} else {
		term := func(k int) float64 {
			p := boundedProbability(prediction[k])
			return -math.Pow(1-p, c.Gamma) * math.Log(p)
		}
		loss = (1 - c.Smoothing) * term(class)
		for k := 0; c.Smoothing > 0 && k < len(prediction); k++ {
			loss += c.Smoothing / float64(len(prediction)) * term(k)
		}
	}
	if class < len(c.ClassWeights) {
		loss *= c.ClassWeights[class]
	}
	return loss
}

// PredictionLosses writes the RowLoss of each example to dst. predictions is [len(labels) × outputs]. An example whose
// label is NaN has the loss 0.
func PredictionLosses(dst []float32, s *tidemill.Spec, predictions, labels []float32) {
	for i, y := range labels {
		dst[i] = 0
		if y == y {
			width := len(predictions) / len(labels)
			dst[i] = float32(RowLoss(s, predictions[i*width:][:width], y))
		}
	}
}
