package cuda

import "github.com/tidemill/tidemill/internal/engine"

// GPUOf returns the number of the GPU that a stepper computes on.
func GPUOf(s engine.Stepper) int { return s.(*stepper).gpu.number }
