package backtest

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// A random walk is forecast better the nearer the newest label is, with intervals that fit each distance.
func TestDistances(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var b strings.Builder
	b.WriteString("day,store,sold\n")
	var levels [12]float64
	for day := range 300 {
		for store := range levels {
			levels[store] += 10 * r.NormFloat64()
			fmt.Fprintf(&b, "%s,s%d,%.1f\n", begin.AddDate(0, 0, day).Format(time.DateOnly), store, 1000+levels[store])
		}
	}
	now := run(t, config(t, fileOf(t, writeFile(t, b.String())), "50%", "", salesJob)).All.Contenders[0]
	if len(now.Distances) != 7 {
		t.Fatalf("the distances are %+v", now.Distances)
	}
	for _, d := range now.Distances {
		least, held := 100*float64(d.StepsAhead), d.Quantiles.Intervals[0].Coverage
		if d.Loss < 0.85*least || d.Loss > 1.3*least || held < 0.72 || held > 0.88 {
			t.Errorf("%d steps ahead, the loss is %.0f where %.0f is possible, and the interval holds %.2f", d.StepsAhead, d.Loss, least, held)
		}
	}
}

// A third of these labels are 0, so the lower quantiles must be 0.
func TestQuantilesOfCountsIncludeZero(t *testing.T) {
	result := backtestSales(t, 0, 20, 200, func(store, day int) float64 { return dailySales(store, day, 0.7+0.05*float64(store)) })
	var zeros, missed float64
	for _, track := range result.Tracks {
		for _, p := range track.Points {
			if p.Actual == 0 {
				zeros++
			}
			if p.Actual == 0 && p.Low > 0 {
				missed++
			}
		}
	}
	if zeros < 300 || missed > 0.03*zeros {
		t.Errorf("%v of %v labels of 0 lie below the quantile 0.1", missed, zeros)
	}
}
