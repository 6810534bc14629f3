package series

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
)

// summaryOf returns the summary of a daily series for a row 7 days after the origin 999. It gives the code only the labels that
// ForEachInputStepRange lists, and none after the origin.
func summaryOf(label func(step int64) float64) (*SimpleForecasts, []float64) {
	l := SimpleForecastsOf(&tidemill.Spec{
		Label:  tidemill.LabelSpec{Column: "y", Delay: tidemill.Delay{Time: 7 * day}},
		Series: tidemill.SeriesSpec{Step: daily, Periods: DefaultPeriods(daily)},
	})
	at, listed := StepAndOrigin{Step: 1006, Origin: 999}, labelsByStep{}
	l.ForEachInputStepRange(at, func(first, last int64) {
		for step := first; step <= min(last, at.Origin); step++ {
			listed[step] = label(step)
		}
	})
	all := make([]float64, len(l.ColumnNames()))
	l.Forecast(all, new(Scratch), at, listed)
	return l, all[l.ForecastCount():][:SummaryLen]
}

// The baseline is the rule that suits the series, also after a pause.
func TestBaseline(t *testing.T) {
	weekly := func(step int64) float64 { return float64(10 + step%7) }
	until := func(last int64, label func(int64) float64) func(int64) float64 {
		return func(step int64) float64 {
			if step > last {
				return math.NaN()
			}
			return label(step)
		}
	}
	for name, c := range map[string]struct {
		label func(int64) float64
		want  float64
		state string
	}{
		"season":           {weekly, weekly(1006), Live},
		"season and trend": {func(step int64) float64 { return weekly(step) + float64(step) }, weekly(1006) + 1006, Live},
		"rare sales":       {func(step int64) float64 { return float64(max(0, step%4-2)) }, 0.25, Live},
		"constant":         {func(int64) float64 { return 3 }, 3, Live},
		"short pause":      {until(990, weekly), weekly(1006), Paused},
		"long pause":       {until(700, weekly), weekly(1006), Paused},
		"forgotten":        {until(500, weekly), math.NaN(), New},
	} {
		l, got := summaryOf(c.label)
		if math.IsNaN(c.want) != math.IsNaN(got[Baseline]) || math.Abs(got[Baseline]-c.want) > 1e-9 || l.State(got[IdleSteps]) != c.state {
			t.Errorf("%s: got %v, want the baseline %v and the state %s", name, got, c.want, c.state)
		}
	}
}

// A summary has the unit of its series.
func TestSummaryScales(t *testing.T) {
	label := func(unit float64) func(int64) float64 {
		return func(step int64) float64 {
			r := rand.New(rand.NewPCG(1, uint64(step))) //nolint:gosec // any bits will do
			if r.IntN(5) == 0 {
				return math.NaN()
			}
			return unit * (10 + r.NormFloat64())
		}
	}
	_, small := summaryOf(label(1))
	_, large := summaryOf(label(1024))
	want := []float64{1024 * small[Baseline], 1024 * small[BaselineError], 1024 * small[Spread], small[IdleSteps]}
	if !slices.Equal(large, want) || math.Abs(small[Spread]-1) > 0.2 || math.Abs(small[BaselineError]-1) > 0.4 {
		t.Errorf("got %v and %v", small, large)
	}
}
