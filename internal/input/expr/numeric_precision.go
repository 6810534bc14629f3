package expr

import (
	"math"
	"strings"
)

// floatKind is the kind of a non-integer number. All kinds are computed in float64. As in DuckDB, a FLOAT is rounded to
// 32 bits after each step. A DECIMAL, such as 0.5 or n * 0.5, is rounded to its decimal places. A DOUBLE is not rounded
// further.
type floatKind uint8

const (
	double floatKind = iota
	float
	decimal
)

// maxPlaces is the maximum number of places in a decimal. A number with more places becomes a double.
const maxPlaces = 15

// literalKindAndDecimals returns the kind and the decimal places of a numeric literal.
func literalKindAndDecimals(text string) (floatKind, int) {
	if strings.ContainsAny(text, "eE") {
		return double, 0
	}
	_, after, _ := strings.Cut(text, ".")
	if len(after) > maxPlaces {
		return double, 0
	}
	return decimal, len(after)
}

// isIntegerOrDecimal reports whether a value is a whole number or a decimal.
func (v typedRegister) isIntegerOrDecimal() bool {
	return v.typ == BigInt || v.typ == Double && v.floatKind == decimal
}

// commonFloatKind returns the kind in which two numbers are combined or compared.
func commonFloatKind(x, y typedRegister) floatKind {
	switch {
	case x.isIntegerOrDecimal() && y.isIntegerOrDecimal():
		return decimal
	case x.floatKind == float && (y.isIntegerOrDecimal() || y.floatKind == float), y.floatKind == float && x.isIntegerOrDecimal():
		return float
	}
	return double
}

// toFloatKind converts v to the given kind of non-integer number. Integers and decimals may be converted to any kind, and
// other numbers to their own kind or to double.
func (b *programBuilder) toFloatKind(v typedRegister, to floatKind, places int) typedRegister {
	v = b.toDouble(v)
	if to == float && v.floatKind != float {
		v = b.addInstruction(v.n, Double, func(reg int) instruction { return mapFloatsInstruction(v.reg, reg, roundToFloat32) })
	}
	v.floatKind, v.places = to, places
	return v
}

func roundToFloat32(x float64) float64 { return float64(float32(x)) }

// roundToPrecision rounds a computed value to the precision of its kind.
func (b *programBuilder) roundToPrecision(v typedRegister, to floatKind, places int) typedRegister {
	switch {
	case to == decimal && places > maxPlaces:
		to = double
	case to == decimal && places > 0:
		unit := math.Pow10(places)
		v = b.addInstruction(v.n, Double, func(reg int) instruction {
			return mapFloatsInstruction(v.reg, reg, func(x float64) float64 {
				if units := float64(x * unit); math.Abs(units) < 1<<53 {
					return math.Round(units) / unit
				}
				return x
			})
		})
	case to == float:
		v = b.addInstruction(v.n, Double, func(reg int) instruction { return mapFloatsInstruction(v.reg, reg, roundToFloat32) })
	}
	v.floatKind, v.places = to, places
	return v
}

// resultDecimalPlaces returns the number of decimal places in the result of op on two decimals.
func resultDecimalPlaces(op Op, x, y typedRegister) int {
	if op == "*" {
		return x.places + y.places
	}
	return max(x.places, y.places)
}

// decimalRounder returns a function that computes ROUND(x, n) for a decimal, rounding halves away from 0. The first
// argument is the decimal's number of places. For example, 1.005 becomes 1.01, although the nearest double lies below
// 1.005.
func decimalRounder(has, n int) func(float64) float64 {
	if n >= has {
		return func(x float64) float64 { return x }
	}
	unit, coarse := math.Pow10(has), math.Pow10(has-n)
	to := roundToPlacesFunc(int64(n))
	return func(x float64) float64 {
		units := math.Round(float64(x * unit))
		if math.Abs(units) >= 1<<53 {
			return to(x)
		}
		r := math.Round(units / coarse)
		if n <= 0 {
			return r * math.Pow10(-n)
		}
		return r / math.Pow10(n)
	}
}

// roundHalfAwayFromZero rounds to the nearest integer, with halves away from 0. Casts from decimals and text round this way.
func roundHalfAwayFromZero(v float64) (int64, bool) { return roundToInt(math.Round(v)) }

// formatFloat32 formats v with the fewest digits that identify it as a float32.
func formatFloat32(v float64) string { return formatFloat(v, 32) }
