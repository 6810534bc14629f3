package predict

import (
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// ConstantBaseline is the constant baseline, which every version has to beat. It predicts the class frequencies or the mean
// label of the rows that it has learned. If another constant has a lower loss, as a quantile has for the quantile loss, it
// predicts that one.
type ConstantBaseline struct {
	spec   *tidemill.Spec
	weight float64   // total weight of the learned rows
	sums   []float64 // weighted sum of the labels; for a multiclass label, the total weight of each class
	// graph replaces all other fields if the job has a GraphLoss. Only LossesOn and LearnRows then apply.
	graph *graphConstant

	// The remaining fields are used only if fitted is set.
	fitted   bool      // whether the best constant must be searched for, because it is not the mean
	best     []float32 // the result of the last search
	rows     int       // the number of learned rows
	untilFit int       // the number of rows to learn before the next search
	labels   []float32 // the newest labels of a regression, oldest first
	weights  []float64 // their weights
}

// fitRows is the number of recent labels to which a regression's constant is fitted, if it is not the mean.
const fitRows = 10_000

// fitsConstant reports whether a job's best constant differs from the mean label.
func fitsConstant(s *tidemill.Spec) bool {
	return engine.OtherLossName(s) != "" && engine.Loss(s) != engine.LossSquared
}

// BaselineNeedsLabels reports whether a job's baseline must learn the labels themselves, because it does not follow from their mean.
func BaselineNeedsLabels(s *tidemill.Spec) bool {
	return s.Architecture.GraphLoss != nil || s.Label.Type == tidemill.Regression && fitsConstant(s)
}

// NewBaselineFromValues returns a baseline that has learned the prediction values, one per output, from rows of the given total
// weight.
func NewBaselineFromValues(spec *tidemill.Spec, values []float32, weight float64) *ConstantBaseline {
	if spec.Architecture.GraphLoss != nil {
		return &ConstantBaseline{spec: spec, graph: newGraphConstant(spec)}
	}
	c := &ConstantBaseline{spec: spec, weight: max(0, weight), sums: make([]float64, len(values))}
	for k, v := range values {
		c.sums[k] = float64(v) * c.weight
	}
	if c.fitted = fitsConstant(spec); c.fitted {
		c.best = slices.Clone(values)
		c.fit()
	}
	return c
}

// BaselineOfVersion returns the baseline that has learned the rows of a version. It returns nil if the version does not store it.
func BaselineOfVersion(s *tidemill.Spec, v *tidemill.Version) *ConstantBaseline {
	if len(v.Baseline) != max(1, len(s.Label.Classes)) || BaselineNeedsLabels(s) {
		return nil
	}
	return NewBaselineFromValues(s, v.Baseline, float64(v.Examples))
}

// NewEmptyBaseline returns a baseline that is about to learn labels. That of a regression starts at the first one, since 0 may be far off.
func NewEmptyBaseline(s *tidemill.Spec, labels []float32) *ConstantBaseline {
	c := NewBaselineFromValues(s, make([]float32, max(1, len(s.Label.Classes))), 0)
	if s.Label.Type == tidemill.Regression && len(labels) > 0 {
		c.learn(float64(labels[0]), 1)
	}
	return c
}

// fit searches for the best constant. The next search is due when the rows have grown by an eighth.
func (c *ConstantBaseline) fit() {
	labels, weights := c.labels, c.weights
	switch c.spec.Label.Type {
	case tidemill.Regression:
		old := max(0, len(labels)-fitRows)
		c.labels, c.weights = labels[old:], weights[old:]
		labels, weights = c.labels, c.weights
	case tidemill.Multiclass:
		for k := range c.sums {
			labels, weights = append(labels, float32(k)), append(weights, c.predictionForOutput(k))
		}
	default:
		p := c.predictionForOutput(0)
		labels, weights = []float32{0, 1}, []float64{1 - p, p}
	}
	if len(labels) > 0 {
		c.best, _ = engine.BestConstant(c.spec, labels, weights)
	}
	c.untilFit = 1 + min(c.rows, fitRows)/8
}

// Fitted returns a copy of c if its constant is not the mean, and otherwise nil.
func (c *ConstantBaseline) Fitted() *ConstantBaseline {
	if !c.fitted {
		return nil
	}
	own := *c
	own.sums, own.labels, own.weights = slices.Clone(c.sums), slices.Clip(c.labels), slices.Clip(c.weights)
	return &own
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
	if c.graph != nil {
		prediction := make([]float32, c.spec.Architecture.GraphLoss.Width)
		copy(prediction, c.graph.values)
		return prediction
	}
	if c.fitted {
		return slices.Clone(c.best)
	}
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

// LossesOn returns the losses of the job's baseline on rows, given their labels and weights. That is this baseline, as in Losses, unless the
// task of s supplies one. typical is as in Scorer.BaselineLosses.
func (c *ConstantBaseline) LossesOn(s *Scorer, rows arrow.RecordBatch, labels, weights []float32, known int) (losses, typical []float32, err error) {
	if c.graph != nil {
		losses, err = c.graph.losses(s, rows, known)
		return losses, nil, err
	}
	return s.BaselineLosses(rows, c.Losses(labels, weights, known))
}

// LearnRows learns rows, given their labels and weights.
func (c *ConstantBaseline) LearnRows(rows arrow.RecordBatch, labels, weights []float32) {
	if c.graph != nil {
		c.graph.learn(rows, 0, len(labels))
	} else {
		c.Losses(labels, weights, 0)
	}
}

// learn adds a row with the label y and the weight w.
func (c *ConstantBaseline) learn(y, w float64) {
	c.weight += w
	if c.spec.Label.Type != tidemill.Multiclass {
		c.sums[0] += w * y
	} else if k := int(y); k >= 0 && k < len(c.sums) {
		c.sums[k] += w
	}
	if !c.fitted || !(w > 0) {
		return
	}
	if c.spec.Label.Type == tidemill.Regression {
		c.labels, c.weights = append(c.labels, float32(y)), append(c.weights, w)
	}
	c.rows++
	if c.untilFit--; c.untilFit == 0 {
		c.fit()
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
	if c.fitted {
		return engine.RowLoss(c.spec, c.best, float32(y))
	}
	return engine.PredictionLoss(c.spec, c.predictionForOutput(k), y)
}
