package expr

import (
	"math"
	"strings"
)

// fraction is the kind of a non-integer number. All kinds are computed in float64. As in DuckDB, a FLOAT is rounded to
// 32 bits after each step. A DECIMAL, such as 0.5 or n * 0.5, is rounded to its decimal places. A DOUBLE is not rounded
// further.
type fraction uint8

const (
	double fraction = iota
	float
	decimal
)

// maxPlaces is the maximum number of places in a decimal. A number with more places becomes a double.
const maxPlaces = 15

// literal returns the kind and the decimal places of a numeric literal.
func literal(text string) (fraction, int) {
	if strings.ContainsAny(text, "eE") {
		return double, 0
	}
	_, after, _ := strings.Cut(text, ".")
	if len(after) > maxPlaces {
		return double, 0
	}
	return decimal, len(after)
}

// exact reports whether a value is a whole number or a decimal.
func (v value) exact() bool { return v.typ == BigInt || v.typ == Double && v.fraction == decimal }

// common returns the kind in which two numbers are combined or compared.
func common(x, y value) fraction {
	switch {
	case x.exact() && y.exact():
		return decimal
	case x.fraction == float && (y.exact() || y.fraction == float), y.fraction == float && x.exact():
		return float
	}
	return double
}

// kind converts v to the given kind of non-integer number. Integers and decimals may be converted to any kind, and
// other numbers to their own kind or to double.
func (b *builder) kind(v value, to fraction, places int) value {
	v = b.double(v)
	if to == float && v.fraction != float {
		v = b.step(v.n, Double, func(reg int) step { return mapNums(v.reg, reg, single) })
	}
	v.fraction, v.places = to, places
	return v
}

func single(x float64) float64 { return float64(float32(x)) }

// rounded rounds a computed value to the precision of its kind.
func (b *builder) rounded(v value, to fraction, places int) value {
	switch {
	case to == decimal && places > maxPlaces:
		to = double
	case to == decimal && places > 0:
		unit := math.Pow10(places)
		v = b.step(v.n, Double, func(reg int) step {
			return mapNums(v.reg, reg, func(x float64) float64 {
				if units := float64(x * unit); math.Abs(units) < 1<<53 {
					return math.Round(units) / unit
				}
				return x
			})
		})
	case to == float:
		v = b.step(v.n, Double, func(reg int) step { return mapNums(v.reg, reg, single) })
	}
	v.fraction, v.places = to, places
	return v
}

// places returns the number of decimal places in the result of op on two decimals.
func places(op Op, x, y value) int {
	if op == "*" {
		return x.places + y.places
	}
	return max(x.places, y.places)
}

// roundPlaces returns a function that computes ROUND(x, n) for a decimal, rounding halves away from 0. The first
// argument is the decimal's number of places. For example, 1.005 becomes 1.01, although the nearest double lies below
// 1.005.
func roundPlaces(has, n int) func(float64) float64 {
	if n >= has {
		return func(x float64) float64 { return x }
	}
	unit, coarse := math.Pow10(has), math.Pow10(has-n)
	to := rounder(int64(n))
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

// wholeAway rounds to the nearest integer, with halves away from 0. Casts from decimals and text round this way.
func wholeAway(v float64) (int64, bool) { return wholeOf(math.Round(v)) }

// textOfFloat formats v with the fewest digits that identify it as a float32.
func textOfFloat(v float64) string { return formatFloat(v, 32) }
