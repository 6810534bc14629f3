package rows

import (
	"math"
	"strconv"
	"testing"

	"pgregory.net/rapid"
)

func TestShortDecimalsAreThoseOfStrconv(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		v := float64(rapid.Int64Range(-1e16, 1e16).Draw(t, "digits")) / math.Pow10(rapid.IntRange(0, 6).Draw(t, "decimals"))
		if got, ok := appendShortDecimal([]byte("0"), v); ok && string(got) != "0"+strconv.FormatFloat(v, 'f', -1, 64) {
			t.Fatalf("%v is written as %s", v, got[1:])
		}
	})
}
