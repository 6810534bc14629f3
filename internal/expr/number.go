package expr

import (
	"math"
	"strings"
)

// Numbers with a fraction are computed in 64 bits, and are one of three kinds, as in DuckDB: a FLOAT is rounded to 32 bits after each step, a DECIMAL,
// which is what 0.5 and n * 0.5 are, to its places, and a DOUBLE is neither.
type fraction uint8

const (
	double fraction = iota
	float
	decimal
)

// mostPlaces is how many places of a decimal are kept: beyond them it is a double.
const mostPlaces = 15

// literal returns what a number is that is written out.
func literal(text string) (fraction, int) {
	if strings.ContainsAny(text, "eE") {
		return double, 0
	}
	_, after, _ := strings.Cut(text, ".")
	if len(after) > mostPlaces {
		return double, 0
	}
	return decimal, len(after)
}

// exact reports whether a value is a whole number or a decimal.
func (v value) exact() bool { return v.typ == BigInt || v.typ == Double && v.fraction == decimal }

// common returns the kind of what two numbers make together, or are compared as.
func common(x, y value) fraction {
	switch {
	case x.exact() && y.exact():
		return decimal
	case x.fraction == float && (y.exact() || y.fraction == float), y.fraction == float && x.exact():
		return float
	}
	return double
}

// kind makes v a number with a fraction of a kind: whole numbers and decimals may become any, others their own.
func (b *builder) kind(v value, to fraction, places int) value {
	v = b.double(v)
	if to == float && v.fraction != float {
		v = b.step(v.n, Double, func(reg int) step { return mapNums(v.reg, reg, single) })
	}
	v.fraction, v.places = to, places
	return v
}

func single(x float64) float64 { return float64(float32(x)) }

// rounded brings what was computed back to its kind.
func (b *builder) rounded(v value, to fraction, places int) value {
	switch {
	case to == decimal && places > mostPlaces:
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

// places returns how many a sum, a product or another result of two decimals has.
func places(op Op, x, y value) int {
	if op == "*" {
		return x.places + y.places
	}
	return max(x.places, y.places)
}

// roundPlaces returns ROUND(x, n) of a decimal, halves away from 0: 1.005 becomes 1.01, though the nearest double lies below it.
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

// wholeAway rounds to the nearest whole number, halves away from 0, as decimals and texts are.
func wholeAway(v float64) (int64, bool) { return wholeOf(math.Round(v)) }

// textOfFloat is textOf for a number of 32 bits.
func textOfFloat(v float64) string { return formatFloat(v, 32) }
