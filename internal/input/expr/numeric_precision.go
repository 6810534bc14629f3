package expr

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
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

// precision is the kind of a number and, for a decimal, its places.
type precision struct {
	kind   floatKind
	places int
}

// precisionKey is the metadata key with which markPrecisionOfWindows states a column's precision.
const precisionKey = "tidemill.precision"

// markPrecisionOfWindows returns schema with marks on the windows whose results are decimals or have 32 bits. Their columns hold
// doubles, and without the mark LAG(rate) = 0.1 would be false where rate = 0.1 was true.
func markPrecisionOfWindows(s *tidemill.Spec, schema *arrow.Schema) *arrow.Schema {
	if schema == nil || !s.Remembers() {
		return schema
	}
	fields := schema.Fields()
	keepPrecision := []string{tidemill.MeasureMin, tidemill.MeasureMax, tidemill.MeasureFirst, tidemill.MeasureLast, tidemill.MeasureLag}
	for _, m := range s.Columns {
		at, all := schema.FieldIndices(m.Name), m.Measures()
		if len(at) == 0 || len(all) == 0 || fields[at[0]].Type.ID() != arrow.FLOAT64 {
			continue
		}
		n, err := Parse(all[0].Of, s.Stream.Topic)
		if err != nil || schema.HasField(all[0].Of) {
			n = &Node{Op: OpColumn, Name: all[0].Of}
		}
		p, err := compileWithFiles(n, schema, s.Former, s.Time.Zone, nil, false)
		if err == nil && p.Type == Double && (slices.Contains(keepPrecision, all[0].Kind) || m.Sum != "" && p.precision.kind == decimal) {
			fields[at[0]].Metadata = arrow.NewMetadata([]string{precisionKey}, []string{fmt.Sprint(p.precision.kind, p.precision.places)})
		}
	}
	return arrow.NewSchema(fields, nil)
}

// withMarkedPrecision rounds v, the value of column f, as markPrecisionOfWindows says.
func (b *programBuilder) withMarkedPrecision(v typedRegister, f arrow.Field) typedRegister {
	var p precision
	text, _ := f.Metadata.GetValue(precisionKey)
	if _, err := fmt.Sscan(text, &p.kind, &p.places); err != nil {
		return v
	}
	return b.roundToPrecision(v, p.kind, p.places)
}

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
