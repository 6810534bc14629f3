package forecast

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// panel returns stores × products series of the given times, with two columns that are no key. A row is present with
// the probability share.
func panel(times []int64, stores, products uint64, share float64) *table {
	r := rand.New(rand.NewPCG(3, 4))
	t := &table{Columns: []column{{Name: "promotion"}, {Name: "store"}, {Name: "visitors"}, {Name: "product"}}}
	for _, ms := range times {
		for id := range stores * products {
			if r.Float64() < share {
				t.Times = append(t.Times, ms)
				for k, value := range []uint64{r.Uint64N(2), id / products, r.Uint64N(30), id % products} {
					t.Columns[k].Values = append(t.Columns[k].Values, tidemill.Mix(value+uint64(100_000*k)))
				}
			}
		}
	}
	return t
}

func TestFind(t *testing.T) {
	hourly, daily, monthly := tidemill.Span{Time: time.Hour}, tidemill.Span{Time: 24 * time.Hour}, tidemill.Span{Months: 1}
	berlin, _ := zone.New("Europe/Berlin")
	grid := func(step tidemill.Span, from string, n int64, clock *zone.Converter) (times []int64) {
		start, err := tidemill.ParseTime(from)
		if err != nil {
			t.Fatal(err)
		}
		for k := range n {
			times = append(times, clock.ToInstant(1000*series.AddTimeSteps(step, start.UnixMilli(), k))/1000)
		}
		return times
	}
	both := []string{"store", "product"}
	for name, c := range map[string]struct {
		table   *table
		clock   *zone.Converter
		step    tidemill.Span
		by      []string
		regular bool
	}{
		"one series":           {panel(grid(hourly, "2026-01-01", 100, nil), 1, 1, 1), nil, hourly, nil, true},
		"ends of months":       {panel(grid(monthly, "2020-01-31", 40, nil), 5, 1, 1), nil, monthly, both[:1], true},
		"local days":           {panel(grid(daily, "2026-01-01", 200, berlin), 3, 4, 0.9), berlin, daily, both, true},
		"days of UTC":          {panel(grid(daily, "2026-01-01", 200, nil), 3, 4, 1), berlin, daily, both, true},
		"many series":          {panel(grid(daily, "2026-01-01", 5, nil), 50, 40, 1), nil, daily, both, true},
		"rows of 0 left out":   {panel(grid(daily, "2026-01-01", 200, nil), 3, 4, 0.3), nil, daily, both, false},
		"too few times":        {table: panel(grid(daily, "2026-01-01", 10, nil), 3, 4, 1)},
		"a step of 17 minutes": {table: panel(grid(tidemill.Span{Time: 17 * time.Minute}, "2026-01-01", 100, nil), 1, 1, 1)},
	} {
		c.table.Clock = c.clock
		step, ok := c.table.DetectTimeStep()
		if ok != (c.step != tidemill.Span{}) || ok && step != c.step {
			t.Errorf("%s: the step is %v, %v", name, step, ok)
		}
		if !ok {
			continue
		}
		if _, found, ok := c.table.findLooseSeries(tidemill.SeriesSpec{Step: step}); !ok || found.Regular != c.regular || !slices.Equal(found.By, c.by) {
			t.Errorf("%s: %+v, %v", name, found, ok)
		}
	}

	events := panel(slices.Repeat(grid(daily, "2026-01-01", 50, nil), 5), 3, 1, 1)
	if _, found, _ := events.findLooseSeries(tidemill.SeriesSpec{Step: daily}); found.Regular {
		t.Errorf("events were taken for series: %+v", found)
	}
}
