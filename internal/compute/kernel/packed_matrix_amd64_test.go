//go:build !noasm

package kernel

import (
	"math"
	"slices"
	"testing"
)

// TestRoundingByVectors compares the vectorized rounding with toBFloat16, for every upper half of a float32 and the
// lower halves at which rounding changes direction.
func TestRoundingByVectors(t *testing.T) {
	if Best() < AVX2 {
		t.Skip("this processor lacks AVX2")
	}
	var src []float32
	for upper := range uint32(1 << 16) {
		for _, lower := range []uint32{0, 1, 0x7fff, 0x8000, 0x8001, 0xc000, 0xfffe, 0xffff} {
			src = append(src, math.Float32frombits(upper<<16|lower))
		}
	}
	bits := func(v []float32) []uint32 {
		b := make([]uint32, len(v))
		for i, x := range v {
			b[i] = math.Float32bits(x)
		}
		return b
	}
	want, got := make([]float32, len(src)), make([]float32, len(src))
	swapPairs(want, src)
	swapVectors(got, src)
	if !slices.Equal(bits(got), bits(want)) {
		t.Error("swapVectors has other bits than swapPairs")
	}
	swapRows(want, src, len(src)/8, 8, 8)
	swapRows256(&got[0], &src[0], len(src)/16, 32, 32)
	if !slices.Equal(bits(got), bits(want)) {
		t.Error("swapRows256 has other bits than swapRows")
	}
}
