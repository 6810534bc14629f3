package forecast

import (
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/job/spec"
)

// The series of a table without its rows of 0 are found if the job has series.missing, and otherwise the job is asked for that key.
func TestSparseSeries(t *testing.T) {
	daily, monthly := tidemill.Span{Time: 24 * time.Hour}, tidemill.Span{Months: 1}
	times := func(step tidemill.Span, n int64) (all []int64) {
		for k := range n {
			all = append(all, series.AddTimeSteps(step, time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli(), k))
		}
		return all
	}
	workingDays := slices.DeleteFunc(times(daily, 300), func(ms int64) bool { return time.UnixMilli(ms).UTC().Weekday()%6 == 0 })
	both := []string{"store", "product"}
	for name, c := range map[string]struct {
		table                         *table
		step                          tidemill.Span
		by                            []string
		asked, mostlyGaps, likeEvents bool
	}{
		"20 % gaps":          {panel(times(daily, 300), 3, 4, 0.8), daily, both, true, false, false},
		"75 % gaps":          {panel(times(daily, 300), 3, 4, 0.25), daily, both, true, false, false},
		"95 % gaps":          {panel(times(daily, 400), 4, 30, 0.05), daily, both, true, true, true},
		"one series":         {panel(times(daily, 700), 1, 1, 0.05), daily, nil, true, true, true},
		"rare months":        {panel(times(monthly, 200), 1, 1, 0.15), monthly, nil, true, true, false},
		"no gaps":            {panel(times(daily, 300), 3, 4, 1), daily, both, false, false, false},
		"working days":       {panel(workingDays, 3, 4, 1), daily, both, false, false, false},
		"closed for a month": {panel(slices.Delete(times(daily, 150), 60, 90), 3, 4, 1), daily, both, false, false, false},
	} {
		x := &seriesSample{s: &tidemill.Spec{}, table: *c.table}
		settle := func(label string, value func(i int) float64) (tidemill.SeriesSpec, error) {
			x.s.Label.Column, x.labels = label, nil
			for i := range x.table.Times {
				x.labels = append(x.labels, value(i))
			}
			found, _, _ := x.DetectSeries()
			found, _, err := x.checkSteps(found)
			return found, err
		}
		counts := func(i int) float64 { return float64(1 + i%7) }
		if _, err := settle("sold", counts); AsksForMissingRows(err) != c.asked {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := settle("y", counts); AsksForMissingRows(err) != (c.asked && !c.likeEvents) {
			t.Errorf("%s, with any name: %v", name, err)
		}
		if _, err := settle("sold", func(i int) float64 { return float64(i % 50) }); AsksForMissingRows(err) != c.asked {
			t.Errorf("%s, with a few rows of 0: %v", name, err)
		}
		if _, err := settle("sold", func(i int) float64 { return float64(i % 3 / 2) }); AsksForMissingRows(err) != c.mostlyGaps {
			t.Errorf("%s, with many rows of 0: %v", name, err)
		}
		for label, value := range map[string]func(int) float64{
			"total_price": counts,
			"duration":    counts,
			"profit":      func(i int) float64 { return float64(i%7) - 0.5 },
		} {
			if _, err := settle(label, value); c.asked && !c.likeEvents && !AsksForMissingRows(err) {
				t.Errorf("%s, %s: %v", name, label, err)
			}
		}
		if _, err := settle("menge", func(i int) float64 { return float64(1 + i%5/3) }); AsksForMissingRows(err) != c.asked {
			t.Errorf("%s, with small counts: %v", name, err)
		}
		for label, value := range map[string]func(int) float64{
			"unit_price": counts,
			"around_0":   func(i int) float64 { return float64(i%7) - 2.5 },
			"far_from_0": func(i int) float64 { return 1000 + float64(i)/100 },
		} {
			if _, err := settle(label, value); err != nil {
				t.Errorf("%s, %s: %v", name, label, err)
			}
		}
		x.s.Series.Missing = spec.MissingIsUnknown
		if found, err := settle("sold", counts); err != nil || (!c.likeEvents && (found.Step != c.step || !slices.Equal(found.By, c.by))) {
			t.Errorf("%s, with unknown labels: %+v, %v", name, found, err)
		}
		x.s.Series.Missing = tidemill.MissingIsZero
		found, _, err := x.DetectSeries()
		if err != nil || found.Step != c.step || !slices.Equal(found.By, c.by) {
			t.Errorf("%s: %+v, %v", name, found, err)
		}
	}
}
