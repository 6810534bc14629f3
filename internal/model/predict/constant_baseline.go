package predict

import (
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// ConstantBaseline is the constant baseline, which every version has to beat. It predicts the class frequencies or the mean
// label of the rows that it has learned.
type ConstantBaseline struct {
	spec   *tidemill.Spec
	weight float64   // total weight of the learned rows
	sums   []float64 // weighted sum of the labels; for a multiclass label, the total weight of each class
}

// NewBaselineFromValues returns a baseline that has learned the prediction values, one per output, from rows of the given total
// weight.
func NewBaselineFromValues(spec *tidemill.Spec, values []float32, weight float64) *ConstantBaseline {
	c := &ConstantBaseline{spec: spec, weight: max(0, weight), sums: make([]float64, len(values))}
	for k, v := range values {
		c.sums[k] = float64(v) * c.weight
	}
	return c
}

// NewConstantBaseline returns a baseline that has learned labels, each with weight 1. A label is 0 or 1, a number, or the index
// of a class. NaN labels are ignored.
func NewConstantBaseline(label *tidemill.LabelSpec, labels []float64) *ConstantBaseline {
	outputs := 1
	if label.Type == tidemill.Multiclass {
		outputs = max(1, len(label.Classes))
	}
	c := &ConstantBaseline{spec: &tidemill.Spec{Label: *label}, sums: make([]float64, outputs)}
	for _, y := range labels {
		if !math.IsNaN(y) {
			c.learn(y, 1)
		}
	}
	return c
}

// UnsmoothedMeans returns the mean label or the share of each class. Unlike Values, it does not smooth them.
func (c *ConstantBaseline) UnsmoothedMeans() []float64 {
	out := make([]float64, len(c.sums))
	if c.weight > 0 {
		for k, sum := range c.sums {
			out[k] = sum / c.weight
		}
	}
	return out
}

// Values returns the prediction. Probabilities are smoothed, so an unseen class does not get 0.
func (c *ConstantBaseline) Values() []float32 {
	out := make([]float32, len(c.sums))
	for k := range out {
		out[k] = float32(c.predictionForOutput(k))
	}
	return out
}

func (c *ConstantBaseline) predictionForOutput(k int) float64 {
	switch {
	case c.spec.Label.Type == tidemill.Multiclass:
		return (c.sums[k] + 0.5) / (c.weight + 0.5*float64(len(c.sums)))
	case c.spec.Label.Type != tidemill.Regression:
		return (c.sums[k] + 0.5) / (c.weight + 1)
	case c.weight == 0:
		return 0
	}
	return c.sums[k] / c.weight
}

// Losses returns the progressive loss on each row: it predicts the row and then learns it. The argument known is the
// number of leading rows that the baseline already includes; these are scored but not learned. Empty weights mean that
// all weights are 1.
func (c *ConstantBaseline) Losses(labels, weights []float32, known int) []float32 {
	out := make([]float32, len(labels))
	for i, y := range labels {
		w := 1.0
		if len(weights) > 0 {
			w = float64(weights[i])
		}
		out[i] = float32(c.loss(float64(y)))
		if i >= known {
			c.learn(float64(y), w)
		}
	}
	return out
}

// learn adds a row with the label y and the weight w.
func (c *ConstantBaseline) learn(y, w float64) {
	c.weight += w
	if c.spec.Label.Type != tidemill.Multiclass {
		c.sums[0] += w * y
	} else if k := int(y); k >= 0 && k < len(c.sums) {
		c.sums[k] += w
	}
}

func (c *ConstantBaseline) loss(y float64) float64 {
	k := 0
	if engine.Loss(c.spec) == engine.LossSoftmax {
		k = int(y)
	}
	if k < 0 || k >= len(c.sums) {
		return math.NaN()
	}
	return engine.PredictionLoss(c.spec, c.predictionForOutput(k), y)
}
