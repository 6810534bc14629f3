package engine

import (
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file keeps a model calibrated that is trained on all positives and on 1 in n negatives (train.negatives). The log-odds of
// such a sample are the true ones plus ln n. Fitting them wastes less of the sample than giving each negative the weight n.

// SampleShift returns the amount by which the model of s shifts its log-odds for training. It is 0 if the job trains on all
// rows, and if the engine does not control the model's log-odds, as with a graph. The caller must then weight the examples.
func SampleShift(s *tidemill.Spec) float64 {
	hasLogOdds := Loss(s) == LossLogistic && s.Architecture.Kind != tidemill.Graph && !s.Former.ZeroStart
	if !s.Train.SamplesNegatives() || !hasLogOdds {
		return 0
	}
	return kernel.Log(float64(s.Train.Negatives))
}

// WeightInLog returns the total weight of the rows that example i stands for, if the given share of the negatives is trained on.
func (in *Inputs) WeightInLog(i int, negatives tidemill.OneIn) float32 {
	weight := float32(1)
	if len(in.Weights) > 0 {
		weight = in.Weights[i]
	}
	if negatives > 1 && in.Labels[i] == 0 {
		weight = min(weight*float32(negatives), math.MaxFloat32)
	}
	return weight
}

// stepOnSample computes the gradient with shifted log-odds. The predictions and losses in the result are those without the shift.
func (s *baselineStartStepper) stepOnSample(in *Inputs, look []Lookup, p *Params) *Result {
	s.bias = append(s.bias[:0], p.Dense[s.m.bias][0]+float32(s.m.shift))
	s.params = Params{Rows: p.Rows, Dense: append(s.params.Dense[:0], p.Dense...)}
	s.params.Dense[s.m.bias] = s.bias
	r := s.Stepper.Step(in, look, &s.params)
	for i, y := range in.Labels {
		// The loss gives the log-odds even where the prediction has been rounded to 1.
		score := inverseSoftplus(float64(r.Losses[i]))
		if y == 1 {
			score = -score
		}
		unshifted := float32(score - s.m.shift)
		r.Predictions[i], r.Losses[i] = kernel.Logistic(unshifted), kernel.LogLoss(unshifted, y)
	}
	return r
}

// inverseSoftplus returns the x for which ln(1+eˣ) is the given loss. It is finite if the loss is.
func inverseSoftplus(loss float64) float64 {
	const least = 1e-15
	return loss + kernel.Log(max(1-kernel.Exp(-loss), least))
}
