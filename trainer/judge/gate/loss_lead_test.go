package gate

import (
	"math"
	"math/rand/v2"
	"testing"
)

// The interval of Margin contains the true sum in about 95 % of the streams, also where rows are correlated or most of the sum comes
// from rare bursts. It is not much wider than it has to be.
func TestMarginCovers(t *testing.T) {
	const streams, rows = 400, 20_000
	autoregressive := func(rho float64) func(*rand.Rand) func() float64 {
		return func(r *rand.Rand) func() float64 {
			x := r.NormFloat64()
			return func() float64 {
				x = rho*x + math.Sqrt(1-rho*rho)*r.NormFloat64()
				return x
			}
		}
	}
	bursts := func(r *rand.Rand) func() float64 { // one row in 500 starts a burst of 10 rows
		var ends []int
		row := 0
		return func() float64 {
			row++
			if r.IntN(500) == 0 {
				ends = append(ends, row+10)
			}
			for len(ends) > 0 && ends[0] <= row {
				ends = ends[1:]
			}
			return float64(len(ends)) - 10.0/500
		}
	}
	for name, stream := range map[string]func(*rand.Rand) func() float64{
		"independent": autoregressive(0), "runs of 10 rows": autoregressive(0.9), "runs of 100 rows": autoregressive(0.99),
		"runs of 500 rows": autoregressive(0.998), "bursts": bursts,
	} {
		covered, margins, squares := 0, 0.0, 0.0
		for seed := range uint64(streams) {
			var lead Lead
			next, sum := stream(rand.New(rand.NewPCG(seed, 7))), 0.0
			for range rows {
				d := next()
				lead.Add(d)
				sum += d
			}
			margin, ok := lead.Margin()
			if ok && math.Abs(sum) <= margin {
				covered++
			}
			margins, squares = margins+margin/streams, squares+sum*sum/streams
		}
		share, width := float64(covered)/streams, margins/(1.96*math.Sqrt(squares))
		least := 0.93
		if name == "runs of 500 rows" { // this stream carries only as much information as 20 independent rows
			least = 0.9
		}
		t.Logf("%s: %.3f covered, %.2f times the least width", name, share, width)
		if share < least || width > 1.35 {
			t.Errorf("%s: the interval is too narrow or too wide", name)
		}
	}
	var few Lead
	for range 255 {
		few.Add(1)
	}
	if _, ok := few.Margin(); ok {
		t.Error("255 rows have an interval")
	}
}
