package evalmetrics

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/tidemill/tidemill"
)

func sheetOf(t *testing.T, labels, weights []float64, guesses []float32) *PredictionSet {
	t.Helper()
	s := New(tidemill.LabelSpec{})
	for i, y := range labels {
		if err := s.Add(y, weights[i], guesses[i:i+1]); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// The values are those of scikit-learn's precision_recall_curve and roc_curve with sample_weight.
func TestCurveOfScikitLearn(t *testing.T) {
	c := sheetOf(t, []float64{0, 1, 1, 0, 1, 0, 0, 1}, []float64{1, 2, 1, 1, .5, 1, 3, 1}, []float32{.125, .75, .5, .5, .875, .25, .25, .25}).ThresholdCurve()
	want := Curve{
		{.875, 1, 0.1111111111111111, 0, .5 / 10.5},
		{.75, 1, 0.5555555555555556, 0, 2.5 / 10.5},
		{.5, 0.7777777777777778, 0.7777777777777778, 0.16666666666666666, 4.5 / 10.5},
		{.25, 0.47368421052631576, 1, 0.8333333333333334, 9.5 / 10.5},
		{.125, 0.42857142857142855, 1, 1, 1},
	}
	if !slices.Equal(c, want) {
		t.Fatalf("curve %v, want %v", c, want)
	}
	for g, at := range map[Goal]float64{
		{Precision, 1}: .75, {Precision, .7}: .5, {Precision, .1}: .25, {Recall, .5}: .75, {Recall, 1}: .25, {Share, .5}: .5, {Share, 1}: .125,
	} {
		if got := c.Choose(g, 0).Threshold; got == nil || got.At != at {
			t.Errorf("%v: %+v, want the threshold %v", g, got, at)
		}
	}
	if got := c.Choose(Goal{Share, .01}, 0).Threshold; got != nil {
		t.Errorf("a share that the highest threshold exceeds: %+v", got)
	}
	if c := sheetOf(t, []float64{0, 0}, []float64{1, 1}, []float32{.1, .2}).ThresholdCurve(); c != nil || c.Low() != nil || c.Choose(Goal{Recall, 1}, 0).Threshold != nil {
		t.Errorf("without positives: %v", c)
	}
}

func TestThresholdsOfRareEvents(t *testing.T) {
	const n = 100_000
	r := rand.New(rand.NewPCG(1, 2))
	labels, guesses := make([]float64, n), make([]float32, n)
	for i := range n {
		if guesses[i] = float32(min(0.09, math.Exp(1.5*r.NormFloat64()-8))); r.Float32() < guesses[i] {
			labels[i] = 1
		}
	}
	c := sheetOf(t, labels, slices.Repeat([]float64{1}, n), guesses).ThresholdCurve()
	// check flags rows in the same way as a client that reads predictions as printed text.
	check := func(at, precision, share float64) {
		t.Helper()
		var flagged, hits float64
		for i, p := range guesses {
			if x, _ := strconv.ParseFloat(fmt.Sprint(p), 64); x >= at {
				flagged, hits = flagged+1, hits+labels[i]
			}
		}
		if flagged/n != share || hits/flagged != precision {
			t.Errorf("at %v: precision %v and share %v, want %v and %v", at, precision, share, hits/flagged, flagged/n)
		}
	}
	low := c.Low()
	if len(low) < 6 || *low[0].Recall != 1 || *low[1].Recall == 1 || low[len(low)-1].At != 0.05 {
		t.Fatalf("low thresholds %+v", low)
	}
	for _, l := range low {
		check(l.At, *l.Precision, l.Share)
	}
	for _, g := range []Goal{{Share, .001}, {Share, .3}, {Recall, .8}, {Precision, .01}} {
		p := c.Choose(g, 0).Threshold
		check(p.At, p.Precision, p.Share)
	}
	thin := c.Thin(200)
	top := slices.IndexFunc(thin, func(p Point) bool { return p.Share > 0.01 })
	if len(thin) > 202 || top < 25 || thin[0] != c[0] || thin[len(thin)-1] != c[len(c)-1] {
		t.Errorf("%d points, of which %d flag at most 1 %% of the rows", len(thin), top)
	}
}

func TestGroups(t *testing.T) {
	groups := func(n, bins int, number func(i int) float64) (out []string, ungrouped int64) {
		var g GroupingColumn
		s := New(tidemill.LabelSpec{})
		for i := range n {
			g.Add(fmt.Sprint(number(i)), number(i))
			if err := s.Add(float64(i%2), 1, []float32{.5}); err != nil {
				t.Fatal(err)
			}
		}
		all, ungrouped := g.MetricsByGroup(s, bins, func(x float64) string { return fmt.Sprint(x) })
		for _, g := range all {
			out = append(out, fmt.Sprintf("%s: %d/%d", g.Value, *g.Positives, g.Rows))
		}
		return out, ungrouped
	}
	mostlyZero := func(i int) float64 {
		if i >= 96 {
			return math.NaN()
		}
		return float64(max(0, i-59))
	}
	if got, _ := groups(100, 4, mostlyZero); !slices.Equal(got, []string{"0: 30/60", "1 to 12: 6/12", "13 to 24: 6/12", "25 to 36: 6/12", "–: 2/4"}) {
		t.Errorf("bins %q", got)
	}
	if got, _ := groups(240, AutoBins, func(i int) float64 { return float64(i % 24) }); len(got) != 24 {
		t.Errorf("hours %q", got)
	}
	own := func(i int) float64 { return float64(i) }
	if got, ungrouped := groups(5000, AutoBins, own); len(got) != 10 || got[9] != "4500 to 4999: 250/500" || ungrouped != 0 {
		t.Errorf("distinct numbers %q", got)
	}
	if got, ungrouped := groups(5000, 0, own); len(got) != MaxGroups || ungrouped != 4000 {
		t.Errorf("without bins: %d groups, and %d rows in none", len(got), ungrouped)
	}
}
