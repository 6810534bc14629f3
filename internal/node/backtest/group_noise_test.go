package backtest

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// In an ordinary regression, intervals are as wide as the noise of a row's group or number. The pinball loss is then near that of the true
// quantiles, whereas one width for all rows loses at least 15 % more.
func TestIntervalsFollowGroups(t *testing.T) {
	const lossPerSigma = 0.117 // the mean density of the normal distribution at its quantiles 0.025, 0.1, 0.9 and 0.975
	for name, noise := range map[string]func(group int, x float64) float64{
		"by group":  func(group int, _ float64) float64 { return float64(1 + 9*(group%2)) },
		"by number": func(_ int, x float64) float64 { return 0.2 + 10*x*x },
		"equal":     func(int, float64) float64 { return 3 },
	} {
		r := rand.New(rand.NewPCG(3, 4))
		var b strings.Builder
		b.WriteString("ts,kind,x,z,y\n")
		var least float64 // the expected loss of the true quantiles
		for i := range 4000 {
			group, x, z := r.IntN(6), r.Float64(), r.Float64()
			least += lossPerSigma * noise(group, x) / 4000
			fmt.Fprintf(&b, "%s,g%d,%.3f,%.3f,%.2f\n", minute(i), group, x, z, 100+10*z+noise(group, x)*r.NormFloat64())
		}
		const job = head + "label: {column: y, type: regression}\nfeatures: [{column: kind}, {column: x}, {column: z}]\narchitecture: {kind: auto}\n"
		now := run(t, config(t, fileOf(t, writeFile(t, b.String())), "3000 rows", "100 rows", job)).All.Contenders[0].Quantiles
		if covered := now.Intervals[0].Coverage; now.Pinball > 1.08*least || covered < 0.75 || covered > 0.85 {
			t.Errorf("%s: got %+v, where a loss of %.3f is possible", name, now, least)
		}
	}
}
