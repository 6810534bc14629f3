package display

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/diskspace"
	"github.com/tidemill/tidemill/internal/source/rows"
	"github.com/tidemill/tidemill/internal/timetext"
)

// Count writes n with thousands set apart.
func Count(n int64) string {
	s := strconv.FormatInt(n, 10)
	neg := strings.HasPrefix(s, "-")
	s = strings.TrimPrefix(s, "-")
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	if neg {
		return "-" + s
	}
	return s
}

// Number writes x with four digits after the point, or a dash when it is none.
func Number(x float64) string {
	if math.IsNaN(x) || math.IsInf(x, 0) {
		return "–"
	}
	return strconv.FormatFloat(x, 'f', 4, 64)
}

// Size writes a number of bytes.
func Size(n int64) string { return diskspace.Size(n) }

// Figure writes a number with four digits or to the unit, and a dash where there is none.
func Figure(v *float64) string {
	switch {
	case v == nil:
		return "–"
	case math.Abs(*v) >= 10_000 && math.Abs(*v) < 1e15:
		return Count(int64(math.Round(*v)))
	}
	return strconv.FormatFloat(*v, 'g', 4, 64)
}

// Signed is figure with a plus before a positive number.
func Signed(x float64) string {
	if x < 0 {
		return Figure(&x)
	}
	return "+" + Figure(&x)
}

func Percent(x float64) string { return fmt.Sprintf("%.1f %%", 100*x) }

func Short(x float64) string { return strconv.FormatFloat(x, 'g', 4, 64) }

// Version writes a version's number, 0 being none.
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

// Clip cuts s to n characters.
func Clip(s string, n int) string {
	if r := []rune(s); len(r) > n {
		return string(r[:max(0, n-1)]) + "…"
	}
	return s
}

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
