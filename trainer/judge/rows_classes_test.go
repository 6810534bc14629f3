package judge_test

import (
	"slices"
	"testing"

	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

func TestFitClasses(t *testing.T) {
	// The third class gets the baseline's probability, and the version's own two classes share the rest.
	if got := rows.ConvertToJobClasses([]float32{0.5, 0.5, 1, 0}, 2, []float32{0.5, 0.25, 0.25}); !slices.Equal(got, []float32{0.375, 0.375, 0.25, 0.75, 0, 0.25}) {
		t.Errorf("with a class less: %v", got)
	}
	if got := rows.ConvertToJobClasses([]float32{0.125, 0.375, 0.5}, 3, []float32{0.5, 0.5}); !slices.Equal(got, []float32{0.25, 0.75}) {
		t.Errorf("with a class more: %v", got)
	}
}
