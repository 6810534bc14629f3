package auto

import "math"

// In a series of small counts, many labels are exactly 0. A histogram of errors spreads these labels over a range, so its low quantiles lie
// a little above 0. A job with series therefore also counts how often the label was 0.

const (
	// zeroBins is the number of bins of a zeroShares. Each bin covers a range of prediction sizes. The ranges begin at smallestSize, and
	// there are four bins for each power of two.
	zeroBins     = 40
	smallestSize = 1.0 / 32
	zeroMemory   = 1000 // limit on the total weight of a bin's rows; beyond it, older rows decay
	zeroPrior    = 5    // smoothing: each bin counts this many extra rows with a nonzero label
)

// zeroShares estimates the probability that a label is 0, given the size of its prediction. The size is the prediction divided by the
// series' typical error. Sizes are grouped into bins. Each bin has two values: the total weight of its recent rows, and the weight of the
// recent rows whose label was 0.
type zeroShares [2 * zeroBins]float32

// bin returns the bin for a prediction of the given size: the weight of all its rows, and of those with the label 0.
func (z *zeroShares) bin(size float64) []float32 {
	const twoBitsOfFraction = 21
	at := 0
	if size > smallestSize {
		at = int((math.Float32bits(float32(size)) - math.Float32bits(smallestSize)) >> twoBitsOfFraction)
	}
	return z[2*min(at, zeroBins-1):][:2]
}

// add counts a row whose prediction had the given size. isZero tells whether its label was 0.
func (z *zeroShares) add(size float64, isZero bool, weight float64) {
	bin := z.bin(size)
	kept := min(1, zeroMemory/(float64(bin[0])+weight))
	zeros := float64(bin[1])
	if isZero {
		zeros += weight
	}
	bin[0], bin[1] = float32(kept*(float64(bin[0])+weight)), float32(kept*zeros)
}

// share returns the probability that the label is 0 for a prediction of the given size.
func (z *zeroShares) share(size float64) float64 {
	bin := z.bin(size)
	return float64(bin[1]) / (float64(bin[0]) + zeroPrior)
}
