package chart

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/quality/history"
)

// Lines run from left to right, and the axis keeps its times, even if versions are not in the order of their trained rows.
func TestChartsStayInOrder(t *testing.T) {
	// Each case changes the history of ten versions, of which version n has n × 1,000 rows.
	outside := func(i int, examples int64) func(*history.Model) {
		return func(m *history.Model) {
			m.Versions[i].Examples, m.Versions[i].Watermark, m.Versions[i].Outside = examples, 0, true
		}
	}
	restart := func(first int, examples int64) func(*history.Model) {
		return func(m *history.Model) {
			for i := first; i < len(m.Versions); i++ {
				m.Versions[i].Examples = examples + 1000*int64(i-first)
			}
			m.Now.Examples = m.Versions[9].Examples
		}
	}
	for name, c := range map[string]struct {
		change    func(*history.Model)
		versions  int // number of versions in the charts
		restarted bool
	}{
		"import last":              {outside(9, 0), 9, false},
		"import in the middle":     {outside(4, 0), 9, false},
		"version without examples": {func(m *history.Model) { m.Versions[9].Examples, m.Versions[9].Watermark = 0, 0 }, 9, false},
		"rival with more rows":     {outside(4, 1e6), 9, false},
		"rival with fewer rows":    {outside(8, 500), 9, false},
		"job submitted again":      {restart(6, 200), 4, true},
		"warm start from earlier":  {restart(7, 3000), 3, true},
		"warm start without rows":  {restart(7, 7000), 10, false},
		"rewind":                   {func(m *history.Model) { m.Now.Examples = 40 }, 10, false},
		"clock set back":           {func(m *history.Model) { m.Versions[5].Made -= 200_000 }, 10, false},
	} {
		m := model(10)
		c.change(m)
		figures := FiguresOverTime(m, nil, time.UTC, time.Time{})
		if len(figures) != 3 {
			t.Fatalf("%s: %d charts", name, len(figures))
		}
		if loss := figures[0]; len(loss.Plot.Marks) != c.versions || strings.Contains(loss.Says, "restarted") != c.restarted {
			t.Errorf("%s: versions at %v; %s", name, loss.Plot.Marks, loss.Says)
		}
		for _, f := range figures {
			for _, l := range f.Plot.Lines {
				if !slices.IsSorted(l.X) {
					t.Errorf("%s: %s, %s: X is %v", name, f.ID, l.Name, l.X)
				}
			}
			marks := figures[0].Plot.Marks
			first, last := f.Plot.Below(marks[0]), f.Plot.Below(marks[len(marks)-1])
			if len(first) != 3 || first[1] == "" || first[1] >= last[1] || first[2] >= last[2] {
				t.Errorf("%s: the axis of %s runs from %q to %q", name, f.ID, first, last)
			}
		}
	}
}

func TestTimeRangeLimitsAllLines(t *testing.T) {
	m := model(100)
	for _, f := range FiguresOverTime(m, nil, time.UTC, time.UnixMilli(m.Versions[89].Made)) {
		if low, high, _, _ := f.Plot.bounds(); low != 90_000 || high < 100_000 {
			t.Errorf("%s runs from %g to %g rows", f.ID, low, high)
		}
	}
	if figures := FiguresOverTime(m, nil, time.UTC, time.UnixMilli(m.Versions[99].Made+1)); figures != nil {
		t.Errorf("%d charts of a range without versions", len(figures))
	}
}
