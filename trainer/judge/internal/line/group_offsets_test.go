package line

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/tidemill/tidemill"
)

// The offsets recover the effect of a group, for each kind of label, and leave the exact group alone.
func TestGroupOffsets(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	draw := func(p []float32) float32 {
		u := r.Float32()
		for k := range p {
			if u -= p[k]; u < 0 {
				return float32(k)
			}
		}
		return 0
	}
	for name, c := range map[string]struct {
		kind          string
		served, truth []float32
		label         func(p []float32) float32
	}{
		"binary":     {tidemill.Binary, []float32{0.6}, []float32{0.05}, func(p []float32) float32 { return draw([]float32{1 - p[0], p[0]}) }},
		"multiclass": {tidemill.Multiclass, []float32{0.5, 0.3, 0.2}, []float32{0.6, 0.2, 0.2}, draw},
		"amounts":    {tidemill.Regression, []float32{2}, []float32{0.5}, func(p []float32) float32 { return 2 * p[0] * r.Float32() }},
		"signed":     {tidemill.Regression, []float32{2}, []float32{-1}, func(p []float32) float32 { return p[0] + r.Float32() - 0.5 }},
	} {
		var predictions, labels []float32
		var groups []string
		for i := range 20_000 {
			predictions, labels, groups = append(predictions, c.served...), append(labels, c.label(c.truth)), append(groups, []string{"low", "top"}[i%2])
		}
		got := new(groupOffsets).apply(&tidemill.Spec{Label: tidemill.LabelSpec{Type: c.kind}}, predictions, groups, new("top"), labels, nil)
		for k := range c.truth {
			if low, top := got[k], got[len(c.truth)+k]; math.Abs(float64(low-c.truth[k])) > 0.02 || top != c.served[k] {
				t.Errorf("%s: output %d is %g, and %g in the exact group", name, k, low, top)
			}
		}
	}
}
