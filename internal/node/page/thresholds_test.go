package page

import (
	"slices"
	"testing"
)

func TestThresholdsAsPeopleTypeThem(t *testing.T) {
	for _, typed := range []string{"0.35", " 0,35 ", ".35", "35%", "35 %", "3.5e-1"} {
		if got, err := parseThreshold(typed); err != nil || !slices.Equal(got, []float64{0.35}) {
			t.Errorf("%q is read as %v: %v", typed, got, err)
		}
	}
	for _, typed := range []string{"35", "0", "-0.1", "%", "high", "NaN"} {
		if got, err := parseThreshold(typed); err == nil {
			t.Errorf("%q is read as %v", typed, got)
		}
	}
}
