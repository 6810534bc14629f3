package backtest

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// In an ordinary regression, intervals are as wide as the noise of a row's group or number. Edition 4 gives all rows one width,
// and so has a higher pinball loss. Where the noise is equal, the two editions are level.
func TestIntervalsFollowGroups(t *testing.T) {
	for name, c := range map[string]struct {
		noise func(group int, x float64) float64
		most  float64 // limit on the pinball loss, as a share of edition 4's
	}{
		"by group":  {func(group int, _ float64) float64 { return float64(1 + 9*(group%2)) }, 0.85},
		"by number": {func(_ int, x float64) float64 { return 0.2 + 10*x*x }, 0.85},
		"equal":     {func(int, float64) float64 { return 3 }, 1.01},
	} {
		r := rand.New(rand.NewPCG(3, 4))
		var b strings.Builder
		b.WriteString("ts,kind,x,z,y\n")
		for i := range 4000 {
			group, x, z := r.IntN(6), r.Float64(), r.Float64()
			fmt.Fprintf(&b, "%s,g%d,%.3f,%.3f,%.2f\n", minute(i), group, x, z, 100+10*z+c.noise(group, x)*r.NormFloat64())
		}
		const job = head + "label: {column: y, type: regression}\nfeatures: [{column: kind}, {column: x}, {column: z}]\narchitecture: {kind: auto}\n"
		all := run(t, config(t, fileOf(t, writeFile(t, b.String())), "3000 rows", "100 rows", job, job+"rules: 4\n")).All.Contenders
		now, was := all[0].Quantiles, all[1].Quantiles
		if covered := now.Intervals[0].Coverage; now.Pinball > c.most*was.Pinball || covered < 0.75 || covered > 0.85 {
			t.Errorf("%s: got %+v, and %+v in edition 4", name, now, was)
		}
	}
}
