package progress_test

import (
	"math"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/jobs"
)

// The baseline of progressive validation is the gate's, which learns the labels one by one.
func TestBaselineIsThatOfTheGate(t *testing.T) {
	var classes []string
	for k := range 2000 {
		classes = append(classes, strconv.Itoa(k))
	}
	r := rand.New(rand.NewPCG(1, 2))
	for name, c := range map[string]struct {
		label  tidemill.LabelSpec
		draw   func(row int) float64
		margin float64
	}{
		"drifting clicks": {tidemill.LabelSpec{Type: tidemill.Binary}, func(row int) float64 { return math.Floor(r.Float64() + float64(row)/20_000) }, 1e-5},
		"no clicks":       {tidemill.LabelSpec{Type: tidemill.Binary}, func(int) float64 { return 0 }, 1e-5},
		"rising prices":   {tidemill.LabelSpec{Type: tidemill.Regression}, func(row int) float64 { return r.NormFloat64() + float64(row)/2000 }, 0.002},
		"many classes":    {tidemill.LabelSpec{Type: tidemill.Multiclass, Classes: classes}, func(int) float64 { return float64(r.IntN(2000)) }, 0.02},
	} {
		const rows, recent = 10_000, 5000
		job := &tidemill.Spec{Label: c.label}
		labels, outcomes := make([]float32, rows), make([]progress.Outcome, rows)
		for i := range labels {
			labels[i] = float32(c.draw(i))
			outcomes[i] = progress.Outcome{Label: labels[i], Score: 0.5}
		}
		state := progress.New(c.label.Type)
		state.UseLossOf(job)
		if err := state.Add(0, 0, progress.AppendEncodedOutcomes(nil, outcomes), nil); err != nil {
			t.Fatal(err)
		}
		losses := predict.NewEmptyBaseline(job, nil).Losses(labels, nil, 0)
		for _, report := range []jobs.Report{state.Total(), state.Recent(recent)} {
			want := 0.0
			for _, loss := range losses[rows-report.Examples:] {
				want += float64(loss) / float64(report.Examples)
			}
			if math.Abs(report.BaselineLoss/want-1) > c.margin {
				t.Errorf("%s: the baseline has %v on the newest %d rows, and that of the gate %v", name, report.BaselineLoss, report.Examples, want)
			}
		}
	}
}
