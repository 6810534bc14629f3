package forecast

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
)

// The series of a table without its rows of 0 are found if the job has series.missing, and otherwise that key is suggested.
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
		table     *table
		step      tidemill.Span
		by        []string
		suggested bool
	}{
		"20 % gaps":    {panel(times(daily, 300), 3, 4, 0.8), daily, both, true},
		"75 % gaps":    {panel(times(daily, 300), 3, 4, 0.25), daily, both, true},
		"95 % gaps":    {panel(times(daily, 400), 4, 30, 0.05), daily, both, true},
		"one series":   {panel(times(daily, 700), 1, 1, 0.05), daily, nil, true},
		"rare months":  {panel(times(monthly, 200), 1, 1, 0.1), monthly, nil, true},
		"no gaps":      {panel(times(daily, 300), 3, 4, 1), daily, both, false},
		"working days": {panel(workingDays, 3, 4, 1), daily, both, false},
	} {
		x := &seriesSample{s: &tidemill.Spec{}, table: *c.table}
		found, _, _ := x.DetectSeries()
		if note := x.suggestZeroRows(found); strings.Contains(note, "--fill-zeros") != c.suggested {
			t.Errorf("%s: the note is %q", name, note)
		}
		x.hasZero = true
		if note := x.suggestZeroRows(found); note != "" {
			t.Errorf("%s: with a label of 0, the note is %q", name, note)
		}
		x.s.Series.Missing = tidemill.MissingIsZero
		found, _, err := x.DetectSeries()
		if err != nil || found.Step != c.step || !slices.Equal(found.By, c.by) {
			t.Errorf("%s: %+v, %v", name, found, err)
		}
	}
}
