package kernel

import "math"

// normalTerms holds the series coefficients of Log and CosPi, and the other constants that the assembly for Normals
// needs.
var normalTerms = [...]float64{
	1. / 21, 1. / 19, 1. / 17, 1. / 15, 1. / 13, 1. / 11, 1. / 9, 1. / 7, 1. / 5, 1. / 3, // coefficients of atanh2
	1. / 51090942171709440000, -1. / 121645100408832000, 1. / 355687428096000, -1. / 1307674368000, 1. / 6227020800, // coefficients of CosPi
	-1. / 39916800, 1. / 362880, -1. / 5040, 1. / 120, -1. / 6, 1,
	ln2Hi, ln2Lo, math.Sqrt2 / 2, math.Pi, 0.5, 0x1p-32, 0x1p-31, -2,
	0x1p52,          // ORing an integer below 2³² into this constant's bits converts the integer to float64
	0x1p52 + 0x1p51, // adding a small signed integer to this constant's bits converts the integer to float64
	1022,            // exponent bias for a fraction ½ ≤ f < 1
}

// Normals converts random bits to normally distributed numbers with standard deviation scale, by the Box-Muller
// transform. Let r be the upper 32 bits plus one half, and a the lower 32 bits, both divided by 2³². Then dst[i] =
// scale·√(-2·ln r)·cos(2πa). The result is the same at every level.
func (l Level) Normals(dst []float32, bits []uint64, scale float32) {
	checkLen("Normals", len(dst), len(bits))
	done := 0
	if l != Generic {
		done = normalsAt(l, dst, bits, scale)
	}
	for i, u := range bits[done:] {
		r := (float64(u>>32) + 0.5) / (1 << 32) // adding 0.5 keeps r from being zero
		a := float64(uint32(u)) / (1 << 32)
		dst[done+i] = scale * float32(math.Sqrt(-2*Log(r))*CosPi(2*a))
	}
}
