package outputloss

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// add adds n rows to a, and returns its metrics and the text about a worse output.
func add(a *Account, n int, row func() (prediction []float32, label float32)) (*tidemill.TaskMetrics, string) {
	var predictions, labels []float32
	for range n {
		p, y := row()
		predictions, labels = append(predictions, p...), append(labels, y)
	}
	a.Add(predictions, labels, nil)
	m := &tidemill.TaskMetrics{Values: a.Metrics(nil)}
	return m, strings.Join(DescribeWorse(m), "\n")
}

func TestWorseOutputIsReportedUntilItRecovers(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 1))
	for _, c := range []struct {
		label tidemill.OutputLabel
		row   func(shift int) ([]float32, float32) // a shift of 0 predicts well
		says  string
	}{
		{tidemill.OutputLabel{Type: tidemill.Binary}, func(shift int) ([]float32, float32) {
			y := r.IntN(2)
			return []float32{float32((y + shift) % 2)}, float32(y) // the probabilities 0 and 1 must be clipped
		}, "its loss is 16"},
		{tidemill.OutputLabel{Type: tidemill.Regression}, func(shift int) ([]float32, float32) {
			y := 1e-3 * float32(1000+r.NormFloat64())
			return []float32{y + 2e-3*float32(shift)}, y
		}, "its RMSE is 0.002"},
		{tidemill.OutputLabel{Type: tidemill.Multiclass, Classes: []string{"a", "b", "c"}}, func(shift int) ([]float32, float32) {
			y, p := r.IntN(3), []float32{0.1, 0.1, 0.1}
			p[(y+shift)%3] = 0.8
			return p, float32(y)
		}, "its loss is 2.3"},
	} {
		c.label.Name = "bought"
		a := NewAccount(&c.label)
		stored, said := add(a, 1000, func() ([]float32, float32) { return c.row(1) })
		if !strings.Contains(said, "output bought is worse") || !strings.Contains(said, c.says) {
			t.Errorf("%s: got %q, want %q", c.label.Type, said, c.says)
		}
		if kept := NewAccount(&c.label).Metrics(stored.Values); len(kept) != 2 {
			t.Errorf("%s: after a restart the metrics are %+v", c.label.Type, kept)
		}
		if _, said := add(a, 1000, func() ([]float32, float32) { return c.row(0) }); said != "" {
			t.Errorf("%s: after the recovery: %s", c.label.Type, said)
		}
	}
}

// An output that predicts its label's true frequency is never reported, however rare the label is.
func TestNoiseIsNotReported(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 1))
	for _, rate := range []float32{0.5, 0.02, 0.001} {
		a := NewAccount(&tidemill.OutputLabel{Name: "bought"})
		for range 300 {
			_, said := add(a, 200, func() ([]float32, float32) {
				switch {
				case r.IntN(2) == 0:
					return []float32{1}, float32(math.NaN())
				case r.Float32() < rate:
					return []float32{rate}, 1
				}
				return []float32{rate}, 0
			})
			if said != "" {
				t.Fatalf("at a rate of %v: %s", rate, said)
			}
		}
	}
}
