package display

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/diskspace"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

// Count formats n with thousands separators.
func Count(n int64) string { return numtext.Count(n) }

// Number formats x with four decimals, or returns a dash if x is not finite.
func Number(x float64) string {
	if math.IsNaN(x) || math.IsInf(x, 0) {
		return "–"
	}
	return numtext.Fixed(x, 4)
}

// Size formats a number of bytes with a binary unit.
func Size(n int64) string { return diskspace.Size(n) }

// FormatNumber formats a number with four significant digits, or as an integer from 10,000 on. It returns a dash if v is nil.
func FormatNumber(v *float64) string {
	switch {
	case v == nil:
		return "–"
	case math.Abs(*v) >= 10_000 && math.Abs(*v) < 1e15:
		return Count(int64(math.Round(*v)))
	}
	return numtext.Short(*v)
}

// FormatSigned formats x as FormatNumber does, with four significant digits, and puts a plus sign before a non-negative number.
func FormatSigned(x float64) string {
	if x < 0 {
		return FormatNumber(&x)
	}
	return "+" + FormatNumber(&x)
}

// Percent formats a fraction as a percentage with one decimal.
func Percent(x float64) string { return numtext.Fixed(100*x, 1) + " %" }

// Short formats x with four significant digits.
func Short(x float64) string { return numtext.Short(x) }

// Version formats a version number as vN, or returns a dash for 0.
func Version(n int64) string {
	if n == 0 {
		return "–"
	}
	return fmt.Sprintf("v%d", n)
}

// Time formats a time so that flags accept it, or returns a dash for the zero time.
func Time(t time.Time) string {
	if t.IsZero() {
		return "–"
	}
	return timetext.Format(t)
}

// TruncateWithEllipsis shortens s to at most n characters, ending in an ellipsis if it was cut.
func TruncateWithEllipsis(s string, n int) string {
	if r := []rune(s); len(r) > n {
		return string(r[:max(0, n-1)]) + "…"
	}
	return s
}

// Value formats element i of a column. Null is a dash, and a text is quoted only if it would be ambiguous otherwise.
func Value(col arrow.Array, i int) string {
	if col.IsNull(i) {
		return "–"
	}
	text := string(rows.AppendJSONValue(nil, col, i))
	if plain := strings.Trim(text, `"`); len(plain) == len(text)-2 && strings.TrimSpace(plain) != "" && !strings.Contains(plain, `\`) {
		return plain
	}
	return text
}
