package auto

import "math"

// The errors of small counts are spread over a range, but their labels of 0 are one value. Histograms of errors therefore put low
// quantiles a little above 0. From edition 6 on, a job with series also counts how often the label was 0.

const (
	// zeroBins is the number of sizes of a prediction: four for each power of two, from smallestSize on.
	zeroBins     = 40
	smallestSize = 1.0 / 32
	zeroMemory   = 1000 // largest weight of a bin
	zeroPrior    = 5    // weight of the labels other than 0 with which a bin begins
)

// zeroShares has two values for each size of a prediction, in its row's unit: the weight of the recent rows, and of those whose
// label was 0.
type zeroShares [2 * zeroBins]float32

// bin returns the two values for a size.
func (z *zeroShares) bin(size float64) []float32 {
	const twoBitsOfFraction = 21
	at := 0
	if size > smallestSize {
		at = int((math.Float32bits(float32(size)) - math.Float32bits(smallestSize)) >> twoBitsOfFraction)
	}
	return z[2*min(at, zeroBins-1):][:2]
}

// add counts a row.
func (z *zeroShares) add(size float64, isZero bool, weight float64) {
	bin := z.bin(size)
	kept := min(1, zeroMemory/(float64(bin[0])+weight))
	zeros := float64(bin[1])
	if isZero {
		zeros += weight
	}
	bin[0], bin[1] = float32(kept*(float64(bin[0])+weight)), float32(kept*zeros)
}

// share returns the probability that the label is 0.
func (z *zeroShares) share(size float64) float64 {
	bin := z.bin(size)
	return float64(bin[1]) / (float64(bin[0]) + zeroPrior)
}
