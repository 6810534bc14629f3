package rebuild

import (
	"math"
	"testing"
)

// The tolerance must be relative: for a large regression prediction, a difference in the last bit already exceeds 1e-5.
func TestAnswersOfTwoLevels(t *testing.T) {
	const last = 20_000
	if !withinTolerance([]float32{0.5, last}, []float32{0.5, math.Nextafter32(last, math.MaxFloat32)}, 1e-5) {
		t.Error("answers that differ in the last bit are not taken for the same")
	}
	if withinTolerance([]float32{0.5}, []float32{0.501}, 1e-5) || withinTolerance([]float32{0.5}, nil, 1e-5) {
		t.Error("answers that differ are taken for the same")
	}
}
