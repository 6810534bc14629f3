package cuda

import "github.com/tidemill/tidemill/internal/compute/engine"

// GPUOf returns the number of the GPU that computed a stepper's last batch.
func GPUOf(s engine.Stepper) int {
	if several, ok := s.(*multiGPUStepper); ok {
		return several.last.gpu.number
	}
	return s.(*stepper).gpu.number
}
