package evalmetrics

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/tidemill/tidemill"
)

// missedBy returns a row whose forecast and baseline miss the label by the given amounts.
func missedBy(label, model, baseline float64) SeriesRow {
	return SeriesRow{Label: label, Weight: 1, Error: model * model, BaselineError: baseline * baseline}
}

func nameOf(key uint64) func() string { return func() string { return fmt.Sprint("store ", key) } }

func wantClose(t *testing.T, what string, got, want float64) {
	t.Helper()
	if !(math.Abs(got-want) < 1e-9) {
		t.Errorf("%s is %v, want %v", what, got, want)
	}
}

// Each series counts equally, whatever its unit and its number of rows.
func TestSeriesErrorsIgnoreUnits(t *testing.T) {
	var s SeriesErrorSums
	for key := range uint64(10) {
		unit, share := math.Pow(1000, float64(key)-5), float64(key+1)/100
		for range 1 + 7*key {
			s.Add(key, nameOf(key), missedBy(3*unit, 5*share*unit, 0))
			s.Add(key, nameOf(key), missedBy(-4*unit, 0, 2.5*unit))
		}
	}
	got := s.Result()
	wantClose(t, "the scaled error", got.ScaledError, 0.055)
	wantClose(t, "the baseline's", got.Baseline, 0.5)
	if got.Series != 10 || len(got.Worst) != worstSeries || got.Worst[0].Key != "store 9" || got.Worst[0].Rows != 128 || got.Worst[4].Key != "store 5" {
		t.Errorf("got %+v", got)
	}
}

func TestSeriesErrorsOfAwkwardSeries(t *testing.T) {
	var s SeriesErrorSums
	s.Add(0, nameOf(0), missedBy(1, math.NaN(), 0))
	s.Add(0, nameOf(0), missedBy(1, 0, math.Inf(1)))
	s.Add(0, nameOf(0), SeriesRow{Label: 1})
	if got := s.Result(); got != nil {
		t.Fatalf("rows that cannot be measured give %+v", got)
	}

	s.Add(1, nameOf(1), missedBy(0, 3, 0))
	if got := s.Result().String(); got != "RMSE 3 on 1 series with only zeros; on 1 rows" {
		t.Error(got)
	}

	s.Add(2, nameOf(2), missedBy(1e-160, 3, 0)) // too small to divide by
	s.Add(3, func() string { return "a" + strings.Repeat("é", 500) }, missedBy(1e-9, 1, 0))
	for range 5 {
		s.Add(4, nameOf(4), missedBy(7, 0, 0))
	}
	s.Add(5, nameOf(5), SeriesRow{Label: 1, Weight: 3})
	s.Add(5, nameOf(5), missedBy(1, 2, 0))
	got := s.Result()
	wantClose(t, "the scaled error", got.ScaledError, (maxScaledError+0+1)/3.0)
	wantClose(t, "the RMSE on zeros", got.ZeroRMSE, 3)
	if w := got.Worst[0]; got.ZeroSeries != 2 || w.ScaledError < 1e8 || len(w.Key) > maxKeyBytes+3 || !utf8.ValidString(w.Key) {
		t.Errorf("got %+v", got)
	}
	if _, err := json.Marshal(got); err != nil {
		t.Error(err)
	}
}

// Old errors and ended series are forgotten, and memory does not grow with the stream.
func TestRecentSeriesErrors(t *testing.T) {
	for _, c := range []struct{ series, steps, least, most int64 }{{3, 40, 120, 120}, {10, 1000, 2800, 3600}, {2000, 30, 16_000, 22_000}, {10, 50_000, 40_000, 50_000}} {
		var w RecentSeriesErrors
		for step := range c.steps {
			for key := range uint64(c.series) {
				r := missedBy(10, 1, 2)
				if step < c.steps/2 && c.least < c.series*c.steps {
					key, r = key+1e6, missedBy(10, 9, 2)
				}
				w.Add(key, nameOf(key), r, 1)
			}
		}
		got := w.Result()
		wantClose(t, "the scaled error", got.ScaledError, 0.1)
		if got.Series != c.series || got.Rows < c.least || got.Rows > c.most {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestBaselineRMSEOfGroups(t *testing.T) {
	s := New(tidemill.LabelSpec{Type: tidemill.Regression, Offset: 100})
	var by GroupingColumn
	for _, group := range []string{"a", "a", "b"} {
		if err := s.Add(110, 1, []float32{10}); err != nil {
			t.Fatal(err)
		}
		by.Add(group, math.NaN())
	}
	if s.Result().BaselineRMSE != nil {
		t.Error("there is an RMSE without a baseline")
	}
	s.SetBaseline([]float32{11, 9, 15})
	wantClose(t, "the RMSE", *s.Result().BaselineRMSE, 3)
	groups, _ := by.MetricsByGroup(s, 0, nil)
	wantClose(t, "that of group a", *groups[0].BaselineRMSE, 1)
	wantClose(t, "that of group b", *groups[1].BaselineRMSE, 5)
}

// Series that hardly sell have large scaled errors, and are not among the worst. A small series that sells each day can be.
func TestWorstSeriesMatter(t *testing.T) {
	var sums SeriesErrorSums
	for day := range 20 {
		for key := range uint64(40) {
			row := missedBy(100, float64(key), 1)
			switch {
			case key == 10:
				row = missedBy(2, 1, 1)
			case key > 10 && day > 0:
				row = missedBy(0, 1, 1)
			case key > 10:
				row = missedBy(1, 1, 1)
			}
			sums.Add(key, nameOf(key), row)
		}
	}
	var names []string
	for _, s := range sums.Result().Worst {
		names = append(names, s.Key)
	}
	if got := fmt.Sprint(names); got != "[store 10 store 9 store 8 store 7 store 6]" {
		t.Errorf("the worst series are %s", got)
	}
}
