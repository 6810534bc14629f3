package series

import (
	"math"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

const (
	halfLifeSpans = 4 // the sums of a BlendErrorSums halve in this many long spans of event time
	priorRows     = 8 // number of rows on which every forecast is taken to have been as good as the long mean
)

// A BlendErrorSums holds the recent errors of the simple forecasts, summed over all series. Each forecast has three sums over the
// rows that have both it and the long mean: its squared errors, the long mean's squared errors, and the rows' weights. The sums
// of batches add up.
type BlendErrorSums []float64

// BlendErrorSumsLen returns the length of a BlendErrorSums of n forecasts.
func BlendErrorSumsLen(n int) int { return 3 * n }

// isFinite reports whether x is neither NaN nor infinite.
func isFinite(x float32) bool { return x-x == 0 }

// IsRowTrainable reports whether a row with the given forecasts is trained on.
func IsRowTrainable(forecasts []float32) bool { return isFinite(forecasts[LongMean]) }

// Add adds a row for which IsRowTrainable is true.
func (b BlendErrorSums) Add(forecasts []float32, label, weight float64) {
	reference := float64(forecasts[LongMean]) - label
	for k, x := range forecasts {
		if isFinite(x) {
			miss := float64(x) - label
			b[3*k] += weight * miss * miss
			b[3*k+1] += weight * reference * reference
			b[3*k+2] += weight
		}
	}
}

// AddScaled is like Add, but measures the errors in the given unit, and limits them to most units.
func (b BlendErrorSums) AddScaled(forecasts []float32, label, weight, unit, most float64) {
	square := func(x float32) float64 {
		miss := (float64(x) - label) / unit
		return min(miss*miss, most*most)
	}
	reference := square(forecasts[LongMean])
	for k, x := range forecasts {
		if isFinite(x) {
			b[3*k] += weight * square(x)
			b[3*k+1] += weight * reference
			b[3*k+2] += weight
		}
	}
}

// Rows returns the weight of the rows behind the sums.
func (b BlendErrorSums) Rows() float64 { return b[3*LongMean+2] }

// BlendHalfLife returns the event time in which the sums of a BlendErrorSums halve.
func (l *SimpleForecasts) BlendHalfLife() int64 { return halfLifeSpans * l.long * l.StepMillis() }

// Decay scales the sums down by the given number of half-lives, and returns the factor.
func (b BlendErrorSums) Decay(halfLives float64) (keep float64) {
	keep = kernel.Exp(-math.Ln2 * min(halfLives, 32))
	for i := range b {
		b[i] *= keep
	}
	return keep
}

// Weights writes the weight of each forecast to dst: the fourth power of how much smaller its squared error was than
// the long mean's.
func (b BlendErrorSums) Weights(dst []float64) {
	for k := range dst {
		own, reference, rows := b[3*k], b[3*k+1], b[3*k+2]
		dst[k] = 1
		if reference > 0 {
			prior := priorRows * reference / rows
			ratio := (reference + prior) / (own + prior)
			dst[k] = ratio * ratio * ratio * ratio
		}
	}
}

// Base returns the weighted mean of a row's forecasts, or fallback if it has none.
func Base(forecasts []float32, weights []float64, fallback float64) float64 {
	var sum, total float64
	for k, x := range forecasts {
		if isFinite(x) {
			sum += weights[k] * float64(x)
			total += weights[k]
		}
	}
	if !(total > 0) {
		return fallback
	}
	return sum / total
}
