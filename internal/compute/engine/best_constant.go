package engine

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill"
)

// BestConstant returns the constant prediction with the least loss on some labels, and its weighted mean loss. There must be at
// least one label. For a job with classes, labels must list all classes in order. The result for several classes is the best of those
// whose probabilities are a power of the classes' weighted frequencies, which is exact without focusing and smoothing.
func BestConstant(s *tidemill.Spec, labels []float32, weights []float64) (constant []float32, loss float64) {
	constant = make([]float32, 1)
	set := func(x float64) { constant[0] = float32(x) }
	lo, hi := float64(slices.Min(labels)), float64(slices.Max(labels))
	switch Loss(s) {
	case LossHinge, LossSquaredHinge:
		lo, hi = -1, 1
	case LossSoftmax:
		constant = make([]float32, len(labels))
		set = func(power float64) { setPowerOfFrequencies(constant, s.Architecture.CrossEntropy, weights, power) }
		lo, hi = 0, 1
	}
	meanLoss := func(x float64) float64 {
		set(x)
		sum, total := 0.0, 0.0
		for i, y := range labels {
			sum += weights[i] * RowLoss(s, constant, y)
			total += weights[i]
		}
		return sum / total
	}
	return constant, meanLoss(minimum(meanLoss, lo, hi))
}

// setPowerOfFrequencies sets dst to probabilities that are proportional to a power of the weighted frequencies. c may be nil.
func setPowerOfFrequencies(dst []float32, c *tidemill.CrossEntropy, frequencies []float64, power float64) {
	total := float32(0)
	for k, f := range frequencies {
		if c != nil && k < len(c.ClassWeights) {
			f *= c.ClassWeights[k]
		}
		dst[k] = float32(math.Pow(f, power))
		total += dst[k]
	}
	for k := range dst {
		dst[k] /= total
	}
}

// minimum returns the place in [lo, hi] at which f is least, by a golden-section search. f must fall and then rise.
func minimum(f func(float64) float64, lo, hi float64) float64 {
	const steps, share = 40, math.Phi - 1
	a, b := hi-share*(hi-lo), lo+share*(hi-lo)
	fa, fb := f(a), f(b)
	for range steps {
		if fa < fb {
			hi, b, fb = b, a, fa
			a = hi - share*(hi-lo)
			fa = f(a)
		} else {
			lo, a, fa = a, b, fb
			b = lo + share*(hi-lo)
			fb = f(b)
		}
	}
	return (lo + hi) / 2
}
