package engine

import (
	"math"
	"math/bits"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// ClipGradientNorm scales down all gradients of r so that their combined Euclidean norm is at most limit (Pascanu, Mikolov,
// Bengio, ICML 2013). A limit of 0 disables clipping. The result does not depend on the order of a table's rows, which
// varies with the sharding.
func ClipGradientNorm(r *Result, limit float64) {
	if limit <= 0 {
		return
	}
	rough := 0.0 // a fast, approximate sum of squares suffices for most batches, whose norm is well below the limit
	r.forEachGradient(func(g []float32) {
		sum := 0.0
		for _, v := range g {
			sum += float64(v) * float64(v)
		}
		rough += sum
	})
	if math.Sqrt(rough) < limit*(1-normTolerance) {
		return
	}
	norm := math.Sqrt(r.squaredGradientNorm())
	if !(norm > limit) {
		return
	}
	Scale(r, float32(limit/norm))
}

// normTolerance exceeds the relative rounding error of a norm of up to 2³² values.
const normTolerance = 1e-6

// squaredGradientNorm returns the sum of the squares of all gradients. The result does not depend on their order. Each square is
// exact in float64, and is split into multiples of two units that are so large that sums of these multiples are never
// rounded (Demmel and Nguyen, Fast Reproducible Floating-Point Summation, ARITH 2013).
func (r *Result) squaredGradientNorm() float64 {
	n, most := 0, uint32(0) // n counts the gradients; the second variable holds the float32 bits of their largest magnitude
	r.forEachGradient(func(g []float32) {
		n += len(g)
		for _, v := range g {
			most = max(most, math.Float32bits(v)&math.MaxInt32)
		}
	})
	largest := float64(math.Float32frombits(most))
	if largest == 0 || largest-largest != 0 { // x-x is non-zero only if x is infinite or NaN
		return largest
	}
	_, top := math.Frexp(largest * largest) // all squares are below 2^top
	width := max(2, bits.Len(uint(n)))      // the number of gradients is below 2^width
	// Adding coarse to a number rounds it to a multiple of 2^(top+width-53). Adding fine rounds it to a multiple of
	// 2^(top+2·width-107).
	coarse, fine := math.Ldexp(1, top+width-1), math.Ldexp(1.5, top+2*width-55)
	var high, low float64
	r.forEachGradient(func(g []float32) {
		h, l := high, low // copy the sums to local variables, which the compiler keeps in registers
		for _, v := range g {
			square := float64(v) * float64(v)
			part := square + coarse - coarse
			h += part
			l += square - part + fine - fine
		}
		high, low = h, l
	})
	return high + low
}

// Scale multiplies all gradients of r by f. With f equal to the batch size, it turns gradients of the mean loss into
// gradients of the summed loss.
func Scale(r *Result, f float32) {
	level := kernel.Best()
	r.forEachGradient(func(g []float32) { level.Scale(g, f) })
}

// GradientValues returns the number of values in the gradients of r.
func (r *Result) GradientValues() (n int) {
	r.forEachGradient(func(g []float32) { n += len(g) })
	return n
}

// forEachGradient calls f for every gradient slice of r in order, tables first. It skips moving statistics.
func (r *Result) forEachGradient(f func(g []float32)) {
	for _, g := range r.RowGrads {
		f(g)
	}
	for k, g := range r.DenseGrads {
		if r.Moving == nil || !r.Moving[k] {
			f(g)
		}
	}
}
