package engine

import (
	"io"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// Start holds the statistics of the labels seen so far. A Starting model takes its baseline from them: the base rate,
// the class frequencies or the mean. Its parameters learn only the difference from that baseline. Regression labels are
// learned in units of their standard deviation.
type Start struct {
	Rows   float64 // number of labeled rows seen so far
	Weight float64 // total weight of the labeled rows
	Mean   float64 // mean label; for a binary label, the fraction of positives
	M2     float64 // weighted sum of squared deviations from Mean
	// Classes holds the total row weight of each class.
	Classes []float64
	// Added is true if the parameters already include the baseline (see BaselineStartModel.Add).
	Added bool
}

// labelStdDev returns the standard deviation of the labels, or 0 if they are all equal.
func (s *Start) labelStdDev() float64 {
	if s.Weight <= 0 || s.M2 <= 0 {
		return 0
	}
	return math.Sqrt(s.M2 / s.Weight)
}

// BaselineStartModel wraps a model so that its scores start at the constant baseline, and its regression labels are standardized.
// The inner model is unaware of both. Predictions, losses and labels are in the label's own unit; gradients are those
// of the inner model.
type BaselineStartModel struct {
	Model
	bias  int // index of the bias tensor
	loss  string
	delta float64 // delta of the Huber loss
	// centred is true if regression labels are only centred and not scaled, because the inner model does not support a
	// per-batch HuberDelta.
	centred bool
	shift   float64 // the result of SampleShift
}

// NewBaselineStartModel wraps m, which was compiled for s.
func NewBaselineStartModel(m Model, s *tidemill.Spec) *BaselineStartModel {
	ability, _ := CapabilitiesOf(s.Engine)
	x := &BaselineStartModel{Model: m, loss: Loss(s), delta: s.Architecture.HuberDelta, centred: s.Architecture.Loss == LossHuber && !ability.Deltas, shift: SampleShift(s)}
	if x.delta == 0 {
		x.delta = defaultHuberDelta
	}
	x.bias = slices.IndexFunc(m.Tensors(), func(t tidemill.TensorSpec) bool { return t.Name == BiasTensor })
	return x
}

// BiasTensor names the tensor that is added to the scores of every example.
const BiasTensor = "bias"

// Loss returns the loss that a spec names, or else the default loss for its label type.
func Loss(s *tidemill.Spec) string {
	switch {
	case s.Architecture.Loss != "":
		return s.Architecture.Loss
	case s.Label.Type == tidemill.Regression:
		return LossSquared
	case s.Label.Type == tidemill.Multiclass:
		return LossSoftmax
	}
	return LossLogistic
}

// Close releases the resources of the inner model.
func (m *BaselineStartModel) Close() error {
	if c, ok := m.Model.(io.Closer); ok {
		return c.Close()
	}
	return nil
}

// NewStepper implements Model.
func (m *BaselineStartModel) NewStepper() Stepper {
	return &baselineStartStepper{Stepper: m.Model.NewStepper(), m: m}
}

// isRegression reports whether the model has a regression loss, in which case its labels are standardized.
func (m *BaselineStartModel) isRegression() bool { return m.loss == LossSquared || m.loss == LossHuber }

// Add returns the dense parameters with the baseline added to the bias. For a stored version this is needed only once,
// because its baseline is the same for all requests.
func (m *BaselineStartModel) Add(dense [][]float32, st *Start) [][]float32 {
	if m.isRegression() || st.Rows == 0 {
		return dense
	}
	out := slices.Clone(dense)
	out[m.bias] = m.baselineScores(nil, dense[m.bias], st)
	return out
}

// baselineScores writes to dst the bias plus the baseline's log odds, or its log class frequencies. The counts are smoothed with
// half a row per class.
func (m *BaselineStartModel) baselineScores(dst, bias []float32, st *Start) []float32 {
	dst = append(dst[:0], bias...)
	if m.loss == LossLogistic {
		ones := st.Mean * st.Rows
		dst[0] += float32(kernel.Log((ones + 0.5) / (max(0, st.Rows-ones) + 0.5)))
		return dst
	}
	k := float64(len(dst))
	for c := range dst {
		share := (st.Classes[c]/st.Weight*st.Rows + 0.5) / (st.Rows + 0.5*k)
		dst[c] += float32(kernel.Log(share))
	}
	return dst
}

type baselineStartStepper struct {
	Stepper
	m *BaselineStartModel

	in      Inputs // inputs passed to the inner model
	labels  []float32
	weights []float32
	params  Params
	bias    []float32
}

// Predict implements Stepper.
func (s *baselineStartStepper) Predict(dst []float32, in *Inputs, look []Lookup, p *Params) {
	s.Stepper.Predict(dst, in, look, s.paramsWithBaselineBias(in, p))
	if s.m.isRegression() {
		unit := s.labelScale(&in.Start)
		for i, z := range dst {
			dst[i] = float32(in.Start.Mean + unit*float64(z))
		}
	}
}

// Evaluate implements Stepper.
func (s *baselineStartStepper) Evaluate(in *Inputs, look []Lookup, p *Params) *Result {
	return s.runInnerStepper(in, look, p, s.Stepper.Evaluate, false)
}

// Step implements Stepper.
func (s *baselineStartStepper) Step(in *Inputs, look []Lookup, p *Params) *Result {
	return s.runInnerStepper(in, look, p, s.Stepper.Step, true)
}

// labelScale returns the scale by which regression labels are divided for the inner model.
func (s *baselineStartStepper) labelScale(st *Start) float64 {
	if d := st.labelStdDev(); d > 0 && !s.m.centred {
		return d
	}
	return 1
}

// paramsWithBaselineBias returns the parameters with the baseline added to the bias.
func (s *baselineStartStepper) paramsWithBaselineBias(in *Inputs, p *Params) *Params {
	if s.m.isRegression() || in.Start.Added || in.Start.Rows == 0 {
		return p
	}
	s.bias = s.m.baselineScores(s.bias, p.Dense[s.m.bias], &in.Start)
	s.params = Params{Rows: p.Rows, Dense: append(s.params.Dense[:0], p.Dense...)}
	s.params.Dense[s.m.bias] = s.bias
	return &s.params
}

func (s *baselineStartStepper) runInnerStepper(in *Inputs, look []Lookup, p *Params, inner func(*Inputs, []Lookup, *Params) *Result, learn bool) *Result {
	st := &in.Start
	if !s.m.isRegression() {
		if learn && len(in.Weights) > 0 {
			s.in = *in
			in = &s.in
			s.setExampleWeights(in, 1)
		}
		if learn && s.m.shift != 0 {
			return s.stepOnSample(in, look, s.paramsWithBaselineBias(in, p))
		}
		return inner(in, look, s.paramsWithBaselineBias(in, p))
	}
	mean, unit, share := st.Mean, s.labelScale(st), 1.0
	if learn {
		if st.Rows == 0 && in.N > 0 {
			// There are no statistics yet, so the first label serves as the mean.
			mean = float64(in.Labels[0])
		}
		// Scale the gradients by the standard deviation that includes this batch's labels. That bounds the steps caused
		// by the first labels and by rare large ones.
		if now := s.labelStdDevWithBatch(in, mean); now > 0 && !s.m.centred {
			if st.labelStdDev() == 0 {
				unit = now
			}
			share = unit / now
		}
	}
	s.in = *in
	s.labels = s.labels[:0]
	for _, y := range in.Labels {
		s.labels = append(s.labels, float32((float64(y)-mean)/unit))
	}
	s.in.Labels = s.labels
	if s.m.loss == LossHuber {
		delta := s.m.delta / unit
		s.in.HuberDelta = float32(delta)
		share /= min(1, delta)
	}
	if learn {
		s.setExampleWeights(&s.in, share)
	}
	r := inner(&s.in, look, p)
	for i, z := range r.Predictions {
		v := float32(mean + unit*float64(z))
		r.Predictions[i] = v
		if s.m.loss == LossHuber {
			r.Losses[i] = float32(huber(float64(v)-float64(in.Labels[i]), s.m.delta))
		} else {
			e := v - in.Labels[i]
			r.Losses[i] = 0.5 * e * e
		}
	}
	return r
}

// huber returns ½r² for |r| ≤ delta, else delta·(|r| - ½delta).
func huber(r, delta float64) float64 {
	if r = math.Abs(r); r > delta {
		return delta * (r - delta/2)
	}
	return r * r / 2
}

// setExampleWeights sets the batch's example weights, which multiply the gradients. It divides them by the mean weight so far, so
// that their unit does not matter, and multiplies them by the factor share.
func (s *baselineStartStepper) setExampleWeights(in *Inputs, share float64) {
	if len(in.Weights) == 0 && share == 1 {
		return
	}
	if st := &in.Start; len(in.Weights) > 0 && st.Weight > 0 {
		share *= st.Rows / st.Weight
	}
	s.weights = s.weights[:0]
	for i := range in.N {
		w := 1.0
		if len(in.Weights) > 0 {
			w = float64(in.Weights[i])
		}
		s.weights = append(s.weights, float32(w*share))
	}
	in.Weights = s.weights
}

// labelStdDevWithBatch returns the standard deviation of the earlier labels and the batch's labels combined. mean is the mean
// of the earlier labels.
func (s *baselineStartStepper) labelStdDevWithBatch(in *Inputs, mean float64) float64 {
	var weight, sum, squares float64
	for i, y := range in.Labels {
		w := 1.0
		if len(in.Weights) > 0 {
			w = float64(in.Weights[i])
		}
		d := float64(y) - mean
		weight += w
		sum += w * d
		squares += w * (d * d)
	}
	total := in.Start.Weight + weight
	if total <= 0 {
		return 0
	}
	shift := sum / total
	return math.Sqrt(max(0, (in.Start.M2+squares)/total-shift*shift))
}
