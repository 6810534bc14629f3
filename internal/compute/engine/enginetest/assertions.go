package enginetest

import (
	"fmt"
	"math"
	"testing"
)

// assertNear fails the test if got differs from want by more than tolerance.
func assertNear(t *testing.T, what string, got, want, tolerance float64) {
	t.Helper()
	if !(math.Abs(got-want) <= tolerance) {
		t.Errorf("%s is %v, want %v within %.2g", what, got, want, tolerance)
	}
}

// assertAllNear compares values with a tolerance relative to the largest of them.
func assertAllNear(t *testing.T, what string, got []float32, want []float64, relative float64) {
	t.Helper()
	if len(got) != len(want) {
		t.Errorf("%s has %d values, want %d", what, len(got), len(want))
		return
	}
	var scale float64
	for _, w := range want {
		scale = max(scale, math.Abs(w))
	}
	for i := range got {
		assertNear(t, fmt.Sprintf("%s, value %d", what, i), float64(got[i]), want[i], relative*max(scale, 1e-2))
	}
}

// assertSameBits fails the test at the first value whose bits differ.
func assertSameBits(t *testing.T, what string, got, want []float32) {
	t.Helper()
	if len(got) != len(want) {
		t.Errorf("%s: %d values, want %d", what, len(got), len(want))
		return
	}
	for i := range got {
		if math.Float32bits(got[i]) != math.Float32bits(want[i]) {
			t.Errorf("%s: value %d is %v, want the bits of %v", what, i, got[i], want[i])
			return
		}
	}
}

// assertSameValues fails the test at the first value that differs. It treats 0 and -0 as equal.
func assertSameValues(t *testing.T, what string, got, want []float32) {
	t.Helper()
	if len(got) != len(want) {
		t.Errorf("%s: %d values, want %d", what, len(got), len(want))
		return
	}
	for i := range got {
		if got[i] != want[i] {
			t.Errorf("%s: value %d is %v, want %v", what, i, got[i], want[i])
			return
		}
	}
}

func assertSameResult(t *testing.T, got, want stepResultCopy) {
	t.Helper()
	assertSameBits(t, "predictions", got.predictions, want.predictions)
	assertSameBits(t, "losses", got.losses, want.losses)
	for i := range want.rowGrads {
		assertSameBits(t, "gradient of a table", got.rowGrads[i], want.rowGrads[i])
	}
	for i := range want.denseGrads {
		assertSameBits(t, "gradient of a tensor", got.denseGrads[i], want.denseGrads[i])
	}
}
