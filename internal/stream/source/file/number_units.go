package file

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
)

// units lists the units that may follow a number. A one-letter unit needs a space before it, because 12A may be a seat
// number.
const units = ` kg g mg µg t lb lbs oz km m cm mm µm mi ft in yd s sec ms µs min h hr hrs hour hours day days d l L ml mL cl gal` +
	` W kW MW GW Wh kWh MWh V mV kV A mA Hz kHz MHz GHz B kB KB MB GB TB kbps Mbps °C °F ° K Pa hPa kPa bar mbar psi mmHg bpm rpm` +
	` km/h kmh mph m/s kn m² km² m³ ha px pt dB ppm ppb mg/L mg/l mg/dL µg/m³ g/L J kJ kcal cal N Nm lx lm pcs pcs. Stk Stk. st `

func isMeasurementUnit(b []byte) bool {
	return len(b) > 0 && bytes.IndexByte(b, ' ') < 0 && strings.Contains(units, " "+string(b)+" ")
}

// unitNamedBy returns the unit or currency in a cell such as kg or [%], or "".
func unitNamedBy(cell string) string {
	unit := strings.Trim(strings.TrimSpace(cell), "[]()")
	if isMeasurementUnit([]byte(unit)) || unit == "%" || slices.Contains(currencies, unit) {
		return unit
	}
	return ""
}

// cutUnit splits b into a number and the unit that follows it. unit is "" if there is none.
func cutUnit(b []byte) (rest []byte, unit string) {
	b = trimSpaces(b)
	end := bytes.LastIndexAny(b, "0123456789 \u00a0")
	if end < 0 || end == len(b)-1 {
		return b, ""
	}
	apart := b[end] < '0' || b[end] > '9'
	from := end + 1
	if b[end] == 0xC2 { // the first byte of a non-breaking space in UTF-8
		from++
	}
	if u := b[from:]; isMeasurementUnit(u) && (apart || len(u) > 1) {
		return trimSpaces(b[:from]), string(u)
	}
	return b, ""
}

// asFraction is the unit of percentages that are stored as fractions, as in a workbook: 20% is 0.2.
const asFraction = "fractions of 1"

// unitFamilies lists the units that can be converted to one another, each with its size in the family's first unit. It omits
// those whose size depends on the writer, such as t, gal and MB. Currencies are converted only between their spellings.
var unitFamilies = []map[string]string{
	{"%": "1", asFraction: "100"},
	{"g": "1", "kg": "1e3", "mg": "1e-3", "µg": "1e-6", "lb": "453.59237", "lbs": "453.59237", "oz": "28.349523125"},
	{"m": "1", "km": "1e3", "cm": "1e-2", "mm": "1e-3", "µm": "1e-6", "mi": "1609.344", "yd": "0.9144", "ft": "0.3048", "in": "0.0254"},
	{
		"s": "1", "sec": "1", "ms": "1e-3", string(inMilliseconds): "1e-3", "µs": "1e-6", "ns": "1e-9", "min": "60",
		"h": "3600", "hr": "3600", "hrs": "3600", "hour": "3600", "hours": "3600", "d": "86400", "day": "86400", "days": "86400",
	},
	{"l": "1", "L": "1", "cl": "1e-2", "ml": "1e-3", "mL": "1e-3", "m³": "1e3"},
	{"W": "1", "kW": "1e3", "MW": "1e6", "GW": "1e9"},
	{"J": "1", "kJ": "1e3", "Wh": "3600", "kWh": "3.6e6", "MWh": "3.6e9"},
	{"V": "1", "mV": "1e-3", "kV": "1e3"},
	{"A": "1", "mA": "1e-3"},
	{"Hz": "1", "kHz": "1e3", "MHz": "1e6", "GHz": "1e9"},
	{"Pa": "1", "hPa": "100", "mbar": "100", "kPa": "1e3", "bar": "1e5"},
	{"km/h": "1", "kmh": "1", "m/s": "3.6", "mph": "1.609344", "kn": "1.852"},
	{"m²": "1", "ha": "1e4", "km²": "1e6"},
	{"mg/L": "1", "mg/l": "1", "mg/dL": "10", "g/L": "1e3"},
	{"kbps": "1", "Mbps": "1e3"},
	{"B": "1", string(inBytes): "1"},
	{"kB": "1", "KB": "1"},
	{"pcs": "1", "pcs.": "1", "Stk": "1", "Stk.": "1"},
	{"$": "1", "US$": "1", "USD": "1"},
	{"¥": "1", "円": "1", "JPY": "1"},
	{"kr": "1", "kr.": "1", "Kr": "1"},
	{"€": "1", "EUR": "1"},
	{"£": "1", "GBP": "1"},
	{"₹": "1", "INR": "1"},
	{"₩": "1", "원": "1"},
	{"元": "1", "CNY": "1"},
	{"A$": "1", "AUD": "1"},
	{"C$": "1", "CAD": "1"},
	{"R$": "1", "BRL": "1"},
	{"zł": "1", "PLN": "1"},
	{"Kč": "1", "CZK": "1"},
	{"Fr.": "1", "CHF": "1"},
}

// unitSizes returns the sizes of two units of one family. Both are "" for units of different families.
func unitSizes(a, b string) (sizeA, sizeB string) {
	if a == b {
		return "1", "1"
	}
	for _, family := range unitFamilies {
		if sizeA = family[a]; sizeA != "" && family[b] != "" {
			return sizeA, family[b]
		}
	}
	return "", ""
}

func canConvertUnit(from, to string) bool {
	size, _ := unitSizes(from, to)
	return size != ""
}

// convertUnit converts a number in plain notation between two units. It rounds only once, so 0.07 as a fraction is exactly 7%.
// ok is false if the units cannot be converted, or the number is out of range.
func convertUnit(number []byte, from, to string) (converted []byte, ok bool) {
	sizeFrom, sizeTo := unitSizes(from, to)
	if sizeFrom == sizeTo {
		return number, sizeFrom != ""
	}
	const longestExact = 40 // exact arithmetic on a longer number, or on a large exponent, could take seconds
	text := string(number)
	if len(text) > longestExact || strings.Contains(text, "e") {
		x, _ := strconv.ParseFloat(text, 64) // an overflow gives an infinity, which is refused below
		text = strconv.FormatFloat(x, 'e', -1, 64)
	}
	x, ok := new(big.Rat).SetString(text)
	if !ok {
		return nil, false
	}
	times, _ := new(big.Rat).SetString(sizeFrom)
	per, _ := new(big.Rat).SetString(sizeTo)
	x.Quo(x.Mul(x, times), per)
	if x.IsInt() && x.Num().IsInt64() {
		return x.Num().Append(nil, 10), true
	}
	rounded, _ := x.Float64()
	return strconv.AppendFloat(nil, rounded, 'g', -1, 64), !math.IsInf(rounded, 0)
}

// unitParser returns a parser for numbers of type t, which converts them to r.unit. A number without a unit is in r.bareUnit,
// or else in r.unit.
func unitParser(t arrow.DataType, r parseSettings) parseFunc {
	want, bare := r.unit, cmp.Or(r.bareUnit, r.unit)
	r.unit = ""
	number, plain := parserForType(t, r), parserForType(t, parseSettings{mark: '.'})
	return func(b []byte, c *cell) string {
		rest, unit := cutUnit(b)
		var buf [64]byte
		digits, fig, isNumber := appendPlainNumber(buf[:0], rest, r.mark)
		if unit = cmp.Or(unit, fig.symbol, bare); !isNumber || unit == want {
			return number(rest, c)
		}
		converted, ok := convertUnit(bytes.Clone(digits), unit, want)
		if !ok {
			return fmt.Sprintf("%s cannot be converted to %s, the unit of the column's other values", quoteTruncated(b), want)
		}
		return plain(converted, c)
	}
}
