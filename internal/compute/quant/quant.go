// Package quant stores weights in fewer than 32 bits. A Format rounds weights to values that it can represent, either
// stochastically (Round) or to the nearest value (Nearest), and packs such values without loss. Unpack returns exactly
// the bits that Pack received, so code that sees only unpacked rows (snapshots, digests, handovers) can ignore
// quantization.
package quant

import (
	"math"

	"github.com/tidemill/tidemill"
)

// # Low-precision tables
//
// tables: {NAME: {values: bfloat16}}, float16 or int8 stores weights in fewer bits. int8 uses one power-of-two scale per row. Optimizer
// state and averages stay float32, because they add small numbers to large ones.
//
// Rounding is stochastic and unbiased. Rounding to nearest would drop every small step and stop learning.
//
// Rejected:
//   - Packed rows on the wire. A batch's ids are distinct, so pulls are small already.
//   - An arbitrary float as the int8 scale. Repacking would change bits.
//   - Rounding only when a snapshot is written. A restored job would differ from one that kept running.
//
// Limits. At dimension 16 with Adagrad, a row takes 151 bytes in float32, 117 in bfloat16 and 105 in int8. A push costs 1.8 times the CPU
// time with bfloat16, and 4 times with int8.

// Format is a storage format for weights. The zero value is float32, which leaves them unchanged.
type Format uint8

// The supported formats.
const (
	Float32  Format = iota
	BFloat16        // 16-bit float with an 8-bit significand and the range of a float32
	Float16         // 16-bit float with an 11-bit significand; the largest value is 65504
	Int8            // an integer from -127 to 127, scaled by a power of two that all weights of a row share
)

var names = [...]string{tidemill.ValuesFloat32, tidemill.ValuesBFloat16, tidemill.ValuesFloat16, tidemill.ValuesInt8}

// Parse returns the format that has the given name in a spec; "" means Float32. ok is false if the name is unknown.
func Parse(name string) (f Format, ok bool) {
	if name == "" {
		return Float32, true
	}
	for f, n := range names {
		if n == name {
			return Format(f), true
		}
	}
	return Float32, false
}

// FormatNames lists the names of all formats.
func FormatNames() []string { return names[:] }

// Words returns the number of 32-bit words that n packed weights occupy.
func (f Format) Words(n int) int {
	switch f {
	case BFloat16, Float16:
		return (n + 1) / 2
	case Int8:
		return 1 + (n+3)/4
	}
	return n
}

// Round rounds each weight stochastically to one of the two neighbouring representable values, so that the expected
// result equals the weight. This preserves small updates, which rounding to the nearest value would lose. The result
// depends only on the arguments. Weights out of range become the largest value; NaN stays NaN.
func (f Format) Round(w []float32, key uint64) {
	if f == Float32 {
		return
	}
	scale := int8Scale(f, w)
	for i := 0; len(w) > 0; i += 4 {
		u := tidemill.Mix(key + uint64(i)*0x9e3779b97f4a7c15)
		some := w[:min(4, len(w))]
		w = w[len(some):]
		switch f {
		case BFloat16:
			for j, x := range some {
				some[j] = roundToBfloat16(x, uint32(u)&0xffff)
				u >>= 16
			}
		case Float16:
			for j, x := range some {
				some[j] = roundToFloat16(x, uint32(u)&0xffff)
				u >>= 16
			}
		case Int8:
			for j, x := range some {
				some[j] = roundToMultiple(x, scale, 127, uint32(u)&0xffff)
				u >>= 16
			}
		}
	}
}

// Nearest rounds each weight to the nearest representable value, with ties away from zero. It does not change weights
// that are already rounded.
func (f Format) Nearest(w []float32) {
	scale := int8Scale(f, w)
	for i, x := range w {
		switch f {
		case BFloat16:
			w[i] = roundToBfloat16(x, 1<<15)
		case Float16:
			w[i] = roundToFloat16(x, 1<<15)
		case Int8:
			w[i] = roundToMultiple(x, scale, 127, 1<<15)
		}
	}
}

// The functions below round x towards zero after adding u/2^16 of the distance between neighbouring values. These
// constants are float32 bit patterns that they use.

const (
	sign             = 1 << 31
	infinite         = 0x7f800000
	largestBFloat16  = 0x7f7fffff // float32 bits of the largest bfloat16 value, with all bits set that rounding discards
	largestFloat16   = 0x477fffff
	smallestNormal16 = 0x38800000
)

func roundToBfloat16(x float32, u uint32) float32 {
	b := math.Float32bits(x)
	m := b &^ sign
	if m > infinite {
		return x
	}
	return math.Float32frombits(b&sign | min(m+u, largestBFloat16)&^0xffff)
}

func roundToFloat16(x float32, u uint32) float32 {
	b := math.Float32bits(x)
	m := b &^ sign
	switch {
	case m > infinite:
		return x
	case m >= smallestNormal16:
		return math.Float32frombits(b&sign | min(m+u>>3, largestFloat16)&^0x1fff)
	}
	return roundToMultiple(x, 0x1p-24, 1<<10, u)
}

// roundToMultiple rounds x to n·step for an integer n with |n| ≤ most. step is a power of two. In an Int8 row, step is 0 if
// all weights are 0, and NaN if any weight is NaN; the result is then step itself. The result is never -0, which an
// integer cannot store.
func roundToMultiple(x, step float32, most float64, u uint32) float32 {
	if step == 0 || step != step {
		return step
	}
	n := max(-most, min(most, float64(x)/float64(step)))
	return float32(int32(n+math.Copysign(float64(u)*0x1p-16, n))) * step
}

// int8Scale returns the smallest power of two such that no weight of an Int8 row exceeds 127 times that scale. It
// returns 0 if all weights are 0, and NaN if any is NaN. The scale has an upper limit; weights beyond 127 times that
// limit are clamped.
func int8Scale(f Format, w []float32) float32 {
	if f != Int8 {
		return 0
	}
	var most uint32
	for _, x := range w {
		most = max(most, math.Float32bits(x)&^sign)
	}
	switch {
	case most == 0:
		return 0
	case most > infinite:
		return float32(math.NaN())
	}
	// Divide by 127 = 1.984375·2^6 and round up to a power of two, using the float's exponent and fraction bits.
	e := int(most>>23) - 6
	if most&0x7fffff > 0x7e0000 {
		e++
	}
	return math.Float32frombits(uint32(min(248, max(e, 1))) << 23)
}

// Pack writes the packed weights to dst, which has length Words(len(w)). The weights must have been rounded by Round or
// Nearest.
func (f Format) Pack(dst, w []float32) {
	switch f {
	case Float32:
		copy(dst, w)
	case BFloat16:
		for len(w) >= 2 && len(dst) > 0 {
			dst[0] = math.Float32frombits(math.Float32bits(w[0])>>16 | math.Float32bits(w[1])&0xffff0000)
			w, dst = w[2:], dst[1:]
		}
		if len(w) > 0 {
			dst[0] = math.Float32frombits(math.Float32bits(w[0]) >> 16)
		}
	case Float16:
		for i := range dst {
			v := float16Bits(w[2*i])
			if 2*i+1 < len(w) {
				v |= float16Bits(w[2*i+1]) << 16
			}
			dst[i] = math.Float32frombits(v)
		}
	case Int8:
		scale := int8Scale(f, w)
		dst[0] = scale
		var by float64
		if scale == scale && scale != 0 {
			by = 1 / float64(scale)
		}
		for i := range dst[1:] {
			var v uint32
			for j := range min(4, len(w)-4*i) {
				if by != 0 {
					v |= uint32(uint8(int8(float64(w[4*i+j])*by))) << (8 * j)
				}
			}
			dst[1+i] = math.Float32frombits(v)
		}
	}
}

// Unpack writes the weights that Pack packed into src to w.
func (f Format) Unpack(w, src []float32) {
	switch f {
	case Float32:
		copy(w, src)
	case BFloat16:
		for len(w) >= 2 && len(src) > 0 {
			v := math.Float32bits(src[0])
			w[0], w[1] = math.Float32frombits(v<<16), math.Float32frombits(v&0xffff0000)
			w, src = w[2:], src[1:]
		}
		if len(w) > 0 {
			w[0] = math.Float32frombits(math.Float32bits(src[0]) << 16)
		}
	case Float16:
		for i := range w {
			w[i] = fromFloat16Bits(math.Float32bits(src[i/2]) >> (i % 2 * 16) & 0xffff)
		}
	case Int8:
		scale := src[0]
		for i := range w {
			w[i] = scale
			if scale == scale {
				w[i] = scale * float32(int8(math.Float32bits(src[1+i/4])>>(i%4*8)))
			}
		}
	}
}

// float16Bits returns the float16 bits of x, which must be representable as a float16 or be NaN.
func float16Bits(x float32) uint32 {
	b := math.Float32bits(x)
	s, m := b>>16&0x8000, b&^sign
	switch {
	case m > infinite:
		return s | 0x7e00
	case m >= smallestNormal16:
		return s | (m-0x38000000)>>13
	}
	return s | uint32(math.Abs(float64(x))*0x1p24)
}

func fromFloat16Bits(h uint32) float32 {
	s, m := h&0x8000<<16, h&0x7fff
	switch {
	case m >= 0x7c00:
		return math.Float32frombits(s | 0x7fc00000)
	case m >= 0x400:
		return math.Float32frombits(s | m<<13 + 0x38000000)
	}
	return math.Float32frombits(s | math.Float32bits(float32(m)*0x1p-24))
}
