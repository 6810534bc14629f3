//go:build !noasm

package file

import (
	"slices"

	"github.com/klauspost/cpuid/v2"
)

// findSeparators is findSeparatorsInGo for a text with textSlack bytes of spare capacity.
func findSeparators(dst []int32, text []byte, from, to int, comma byte) []int32 {
	if !cpuid.CPU.Has(cpuid.POPCNT) {
		return findSeparatorsInGo(dst, text, from, to, comma)
	}
	first := len(dst)
	dst = slices.Grow(dst, to-from+2*textSlack)[:first+1]
	dst = dst[:first+separatorsSSE(&dst[first], &text[:to+textSlack][0], from, to, uint64(comma)*0x0101010101010101)]
	for len(dst) > first && int(dst[len(dst)-1]) >= to {
		dst = dst[:len(dst)-1]
	}
	return dst
}

// separatorsSSE searches whole groups of 64 bytes, and may write up to 12 entries beyond those that it counts.
//
//go:noescape
func separatorsSSE(dst *int32, text *byte, from, to int, commas uint64) (n int)
