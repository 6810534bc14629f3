package numtext

import (
	"math"
	"strconv"
)

// Magnitudes outside these bounds are written with an exponent.
const (
	leastRounded = 1e-9
	leastExact   = 1e-6 // as in JSON
	hugeNumber   = 1e21 // as in JSON
)

// Short formats x with four significant digits, as Rounded does.
func Short[F float32 | float64](x F) string { return Rounded(x, 4) }

// Rounded formats x with the given number of significant digits, but keeps all digits before the decimal point. Only tiny and huge
// numbers get an exponent, and zero has no sign.
func Rounded[F float32 | float64](x F, digits int) string {
	v := float64(x)
	text := strconv.FormatFloat(v, 'g', digits, 64)
	rounded, _ := strconv.ParseFloat(text, 64)
	switch size := math.Abs(rounded); {
	case size == 0:
		return "0"
	case !(size >= leastRounded && size < hugeNumber):
		return text
	case size >= math.Pow10(digits):
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	return strconv.FormatFloat(rounded, 'f', -1, 64)
}

// Exact formats x with the fewest digits that identify it. Only tiny and huge numbers get an exponent, and zero has no sign.
func Exact(x float64) string {
	switch size := math.Abs(x); {
	case size == 0:
		return "0"
	case size >= leastExact && size < hugeNumber:
		return strconv.FormatFloat(x, 'f', -1, 64)
	}
	return strconv.FormatFloat(x, 'g', -1, 64)
}

// Fixed formats x with the given number of decimals. A number that rounds to zero has no sign.
func Fixed(x float64, decimals int) string {
	text := strconv.FormatFloat(x, 'f', decimals, 64)
	if rounded, _ := strconv.ParseFloat(text, 64); rounded == 0 && text[0] == '-' {
		return text[1:]
	}
	return text
}
