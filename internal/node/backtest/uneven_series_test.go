package backtest

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
)

const salesJob = "model: m\nstream: {topic: t}\nlabel: {column: sold, type: regression, delay: 7d}\n"

// dailySales returns a day's sales of a store with the given level. They have a weekly season, 5 % of noise, and the noise of a count.
func dailySales(store, day int, level float64) float64 {
	r := rand.New(rand.NewPCG(uint64(store), uint64(day))) //nolint:gosec // both are positive
	mean := level * []float64{0.8, 0.8, 0.9, 1, 1.2, 1.6, 0.7}[day%7] * (1 + 0.05*r.NormFloat64())
	if mean > 50 {
		return math.Round(mean + math.Sqrt(mean)*r.NormFloat64())
	}
	count := 0.0
	for wait := r.ExpFloat64(); wait < mean; wait += r.ExpFloat64() {
		count++
	}
	return count
}

// backtestSales backtests the stores from first up to next, and scores the last 40 % of the days. sold returns NaN for no row.
func backtestSales(t *testing.T, first, next, days int, sold func(store, day int) float64) *Result {
	t.Helper()
	var b strings.Builder
	b.WriteString("day,store,sold\n")
	for day := range days {
		for store := first; store < next; store++ {
			if y := sold(store, day); !math.IsNaN(y) {
				fmt.Fprintf(&b, "%s,s%03d,%.0f\n", begin.AddDate(0, 0, day).Format(time.DateOnly), store, y)
			}
		}
	}
	return run(t, config(t, fileOf(t, writeFile(t, b.String())), begin.AddDate(0, 0, days*6/10).Format(time.DateOnly), "", salesJob))
}

// offAndCovered returns the mean over series of the absolute error as a share of the labels, and the share of the labels
// that the intervals hold.
func offAndCovered(tracks []evalmetrics.SeriesForecasts) (off, covered float64) {
	for _, track := range tracks {
		var missed, sum, inside float64
		for _, p := range track.Points {
			missed, sum = missed+math.Abs(p.Forecast-p.Actual), sum+p.Actual
			if p.Low <= p.Actual && p.Actual <= p.High {
				inside++
			}
		}
		off += missed / sum / float64(len(tracks))
		covered += inside / float64(len(track.Points)*len(tracks))
	}
	return off, covered
}

// expectedCoverage returns the share of the labels that exact intervals would hold. No label lies below an interval that begins at 0.
func expectedCoverage(tracks []evalmetrics.SeriesForecasts) float64 {
	var all, fromZero float64
	for _, track := range tracks {
		for _, p := range track.Points {
			all++
			if p.Low == 0 {
				fromZero++
			}
		}
	}
	return 0.8 + 0.1*fromZero/all
}

// Among series whose sizes span 1 to 100,000, each tenth is forecast about as well as by a job of its own.
func TestEachTenthBySize(t *testing.T) {
	const each, days = 4, 250
	sold := func(store, day int) float64 {
		return dailySales(store, day, math.Pow(1e5, float64(store)/(10*each-1)))
	}
	all := backtestSales(t, 0, 10*each, days, sold)
	if *all.All.Baseline > *all.All.SeasonalNaive*1.1 || all.All.Contenders[0].Loss > *all.All.Baseline {
		t.Errorf("the losses are %+v, and the baseline's is %v", all.All, *all.All.Baseline)
	}
	for tenth := range 10 {
		tracks := all.Tracks[tenth*each:][:each]
		off, covered := offAndCovered(tracks)
		if want := expectedCoverage(tracks); math.Abs(covered-want) > 0.08 {
			t.Errorf("tenth %d: the 80 %% intervals hold %.2f, want %.2f", tenth, covered, want)
		}
		if slices.ContainsFunc(tracks[0].Points, func(p evalmetrics.ForecastPoint) bool { return p.Forecast < 0 || p.Low < 0 }) {
			t.Errorf("tenth %d has negative forecasts", tenth)
		}
		if tenth%testrun.SlowSize(t, 9, 1) != 0 {
			continue
		}
		if own, _ := offAndCovered(backtestSales(t, tenth*each, (tenth+1)*each, days, sold).Tracks); off > 1.1*own {
			t.Errorf("tenth %d is off by %.3f, and by %.3f in a job of its own", tenth, off, own)
		}
	}
}

// A label that is wrong by a factor of a million hardly changes the forecasts of other series.
func TestSpikeStaysInItsSeries(t *testing.T) {
	const stores, days = 8, 150
	forecasts := func(spike float64) []evalmetrics.SeriesForecasts {
		return backtestSales(t, 0, stores, days, func(store, day int) float64 {
			if store == 0 && day == 100 {
				return 100 * spike
			}
			return dailySales(store, day, float64(100*(store+1)))
		}).Tracks[1:]
	}
	calm, spiked := forecasts(1), forecasts(1e6)
	was, covered := offAndCovered(calm)
	is, stillCovered := offAndCovered(spiked)
	if is > 1.03*was || math.Abs(covered-stillCovered) > 0.04 {
		t.Errorf("off by %.4f with the spike and %.4f without; the intervals hold %.2f and %.2f", is, was, stillCovered, covered)
	}
}

// A series that resumes after a pause gets its own level, and a new series an interval that spans the sizes of the others.
func TestPausedAndNewSeries(t *testing.T) {
	const paused, added, days = 0, 11, 300
	tracks := backtestSales(t, 0, added+1, days, func(store, day int) float64 {
		switch {
		case store == paused && day >= 60 && day < days-7, store == added && day < days-7:
			return math.NaN()
		case store == paused:
			return dailySales(store, day, 20)
		}
		return dailySales(store, day, 100*math.Pow(1.5, float64(store%10)))
	}).Tracks
	for _, p := range tracks[len(tracks)-2].Points {
		if p.Forecast < 8 || p.Forecast > 40 || p.High > 60 || p.High-p.Low < 10 {
			t.Errorf("the paused series has %+v", p)
		}
	}
	for _, p := range tracks[len(tracks)-1].Points {
		if p.Low > 150 || p.High < 1500 {
			t.Errorf("the new series has %+v", p)
		}
	}
}

// The intervals of a job with many series are learned from several steps, and not from the last one.
func TestIntervalsOfManySeries(t *testing.T) {
	r := backtestSales(t, 0, testrun.SlowSize(t, 150, 2000), 70, func(store, day int) float64 { return dailySales(store, day, float64(100+50*store)) })
	if _, covered := offAndCovered(r.Tracks); covered < 0.72 || covered > 0.88 {
		t.Errorf("the 80 %% intervals hold %.2f", covered)
	}
}
