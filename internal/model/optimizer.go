package model

import (
	"fmt"
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/ps/optim"
)

const (
	// FullRateRows is the size of the largest optimizer step that gets the full learning rate, in examples.
	FullRateRows = 4096
	// warmupSteps is the length of the warm-up of a job that begins with large steps.
	warmupSteps = 16
)

// Optimizer is an update rule with its learning rate schedule.
type Optimizer struct {
	optim.Rule
	Schedule *tidemill.Schedule

	limitsLargeSteps bool // whether largeStepScale applies
}

func newOptimizer(path string, c tidemill.OptimizerChoice) (Optimizer, error) {
	r, err := optim.New(c)
	if err != nil {
		return Optimizer{}, fmt.Errorf("%s: %w", path, err)
	}
	return Optimizer{Rule: r, Schedule: c.Schedule, limitsLargeSteps: c.Memory > 0}, nil
}

// Scale returns the factor for the learning rate of one step. The step has the gradients of the given number of
// examples, and the job has trained on before examples until then.
func (o Optimizer) Scale(before, examples int64) float32 {
	scale := optim.Scale(o.Schedule, before)
	if o.limitsLargeSteps && examples > 0 {
		scale *= largeStepScale(before, examples)
	}
	return scale
}

// largeStepScale returns the factor for the rate of Adagrad with a memory, for a step of k examples:
//
//	min(1, √(FullRateRows/k · min(1, (before+k) / (warmupSteps·k))))
//
// Adagrad divides by the noise of the gradients, which grows with √k, but the curvature of the summed loss grows with k.
// Without the factor, large steps therefore overshoot. So do the first steps, whose accumulator is nearly empty.
func largeStepScale(before, examples int64) float32 {
	k := float64(examples)
	warmup := min(1, float64(before+examples)/(warmupSteps*k))
	return float32(min(1, math.Sqrt(FullRateRows/k*warmup)))
}
