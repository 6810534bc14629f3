package predict

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// This file handles the outputs of a graph that has several.

// GraphOutput returns output k of Spec.Architecture.Outputs for the rows of the last Predict or Evaluate, as [rows × width].
// k is at least 1, because output 0 is the prediction. The result is valid until the Scorer's next call.
func (s *Scorer) GraphOutput(k int) []float32 { return s.further[k-1] }

// clearGraphOutputs empties s.further, and keeps its buffers.
func (s *Scorer) clearGraphOutputs() {
	if n := len(s.m.Spec().Architecture.Outputs); n > 1 && s.further == nil {
		s.further = make([][]float32, n-1)
	}
	for k := range s.further {
		s.further[k] = s.further[k][:0]
	}
}

// appendGraphOutputs appends the further outputs of the stepper's last batch to s.further.
func (s *Scorer) appendGraphOutputs() {
	for k := range s.further {
		s.further[k] = append(s.further[k], s.step.(engine.GraphStepper).GraphOutput(k+1)...)
	}
}
