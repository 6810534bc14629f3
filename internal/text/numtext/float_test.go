package numtext

import (
	"math"
	"testing"
)

func TestFloatsAreWrittenAsPeopleWriteThem(t *testing.T) {
	negativeZero := math.Copysign(0, -1)
	for i, c := range []struct{ got, want string }{
		{Short(11612.3), "11612"},
		{Short(float32(-11612.3)), "-11612"},
		{Short(9999.7), "10000"},
		{Short(1234.56), "1235"},
		{Short(float32(0.1)), "0.1"},
		{Short(0.000012345678), "0.00001235"},
		{Short(2.5e-9), "0.0000000025"},
		{Short(1e-12), "1e-12"},
		{Short(1.23456e30), "1.235e+30"},
		{Short(negativeZero), "0"},
		{Short(math.NaN()), "NaN"},
		{Short(math.Inf(-1)), "-Inf"},
		{Rounded(123.4, 2), "123"},
		{Rounded(99.96, 3), "100"},
		{Rounded(1700000000.25, 15), "1700000000.25"},
		{Exact(1.7e9), "1700000000"},
		{Exact(0.00001), "0.00001"},
		{Exact(1e-8), "1e-08"},
		{Exact(1e30), "1e+30"},
		{Exact(negativeZero), "0"},
		{Fixed(-0.04, 1), "0.0"},
		{Fixed(-0.06, 1), "-0.1"},
		{Fixed(negativeZero, 0), "0"},
	} {
		if c.got != c.want {
			t.Errorf("case %d: got %s, want %s", i, c.got, c.want)
		}
	}
}
