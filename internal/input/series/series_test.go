package series

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

func layoutOf(step tidemill.Span, delay time.Duration, place string) *SimpleForecasts {
	return SimpleForecastsOf(&tidemill.Spec{
		Label: tidemill.LabelSpec{Column: "y", Delay: tidemill.Delay{Time: delay}}, Time: tidemill.TimeSpec{Zone: place},
		Series: tidemill.SeriesSpec{Step: step, Periods: DefaultPeriods(step)},
		Former: tidemill.Former{OneSeriesScale: true, NoNearSteps: true}, // only the simple forecasts, without a summary or near columns
	})
}

func millis(t *testing.T, text string) int64 {
	t.Helper()
	at, err := tidemill.ParseTime(text)
	if err != nil {
		t.Fatal(err)
	}
	return at.UnixMilli()
}

var (
	hourly  = tidemill.Span{Time: time.Hour}
	daily   = tidemill.Span{Time: day}
	monthly = tidemill.Span{Months: 1}
)

// A row's origin is the newest step that is at least one delay old, in local time. Last is its inverse.
func TestPlace(t *testing.T) {
	for _, c := range []struct {
		step      tidemill.Span
		delay     time.Duration
		zone, row string
		lead      int64
	}{
		{daily, 7 * day, "", "2026-03-09", 7},
		{daily, 7*day + time.Hour, "", "2026-03-09", 8},
		{daily, time.Minute, "", "1951-03-09 06:00", 1},
		{daily, 7 * day, "Europe/Berlin", "2026-03-30T00:00:00+02:00", 7}, // that week has 167 hours
		{daily, 7 * day, "Europe/Berlin", "2026-10-26T00:00:00+01:00", 7},
		{hourly, day, "Europe/Berlin", "2026-03-29T12:00:00+02:00", 24},
		{hourly, time.Hour, "Europe/Berlin", "2026-03-29T03:00:00+02:00", 2}, // 2:00 does not exist
		{hourly, time.Hour, "Europe/Berlin", "2026-10-25T02:00:00+01:00", 1},
		{monthly, 28 * day, "", "2026-03-01", 1},
		{monthly, 30 * day, "", "2026-03-01", 2},
		{monthly, 28 * day, "", "2026-02-28", 1},
		{monthly, MinDurationOfMonths(3), "", "1939-05-01", 3},
		{monthly, MinDurationOfMonths(3), "", "2024-04-30", 3},
		{tidemill.Span{Months: 3}, MinDurationOfMonths(12), "", "2024-07-01", 4},
	} {
		l := layoutOf(c.step, c.delay, c.zone)
		ms := millis(t, c.row)
		at := l.StepAndOriginAt(l.NewTimeZoneConverter(), ms)
		if at.Step-at.Origin != c.lead {
			t.Errorf("%+v: the lead is %d", c, at.Step-at.Origin)
		}
		later := FloorDiv(l.NewTimeZoneConverter().ToInstant(1000*AddTimeSteps(c.step, ToLocalMillis(l.NewTimeZoneConverter(), ms), 50)), 1000)
		if last := l.LastForecastTime(l.NewTimeZoneConverter(), later, at.Origin); StepNumberAt(c.step, last.UnixMilli()) < at.Step {
			t.Errorf("%+v: the last answerable time is %v", c, last)
		}
	}
}

type labelsByStep map[int64]float64

func (l labelsByStep) at(step int64) float64 {
	if y, ok := l[step]; ok {
		return y
	}
	return math.NaN()
}

func (l labelsByStep) Read(dst []float64, first int64) {
	for i := range dst {
		dst[i] = l.at(first + int64(i))
	}
}

// The simple forecasts equal their definitions, and need only the steps that ForEachInputStepRange lists, none of them after the origin.
func TestForecast(t *testing.T) {
	r, all := rand.New(rand.NewPCG(1, 2)), labelsByStep{}
	for step := range int64(1000) {
		if r.IntN(5) > 0 {
			all[step] = r.NormFloat64()
		}
	}
	l := layoutOf(hourly, day, "")
	span := func(last, n int64, f func(int64) float64) (values []float64) {
		for step := last - n + 1; step <= last; step++ {
			values = append(values, f(step))
		}
		return values
	}
	for range 300 {
		at := StepAndOrigin{Step: r.Int64N(1200)}
		at.Origin = at.Step - 1 - r.Int64N(200)
		o := at.Origin
		want := []float64{lastNonNaN(span(o, 168, all.at)), meanOf(span(o, 24, all.at)), meanOf(span(o, 168, all.at))}
		for _, period := range []int64{24, 168} {
			back := period * int64(math.Ceil(float64(at.Step-o)/float64(period)))
			slots := func(u int64) float64 {
				return meanOf(span(3, 4, func(k int64) float64 { return all.at(u - back - k*period) }))
			}
			lift := meanOf(span(o, 24, func(u int64) float64 { return all.at(u) - slots(u) }))
			want = append(want, slots(at.Step), slots(at.Step)+all.at(o)-slots(o), slots(at.Step)+lift, all.at(at.Step-back)+all.at(o)-all.at(o-back))
		}

		listed := labelsByStep{}
		l.ForEachInputStepRange(at, func(first, last int64) {
			for step := first; step <= min(last, o); step++ {
				listed[step] = all.at(step)
			}
		})
		got := make([]float64, len(l.ColumnNames()))
		l.Forecast(got, new(Scratch), at, listed)
		if !slices.EqualFunc(got, want, func(a, b float64) bool { return math.Abs(a-b) < 1e-9 || math.IsNaN(a) && math.IsNaN(b) }) {
			t.Fatalf("%+v:\n%v, want\n%v", at, got, want)
		}
	}
}

// A blend follows the forecast that has been best, and forgets.
func TestBlend(t *testing.T) {
	b, weights := make(BlendErrorSums, BlendErrorSumsLen(3)), make([]float64, 3)
	row := []float32{10, 14, 20}
	for _, label := range []float64{10, 14} {
		b.Decay(20)
		for range 200 {
			b.Add(row, label, 1)
		}
		b.Weights(weights)
		if base := Base(row, weights, 0); math.Abs(base-label) > 0.01 {
			t.Errorf("the base is %v for the label %v", base, label)
		}
	}
	nan := float32(math.NaN())
	if base := Base([]float32{nan, nan, nan}, weights, 7); base != 7 {
		t.Errorf("a row without forecasts has the base %v", base)
	}
}
