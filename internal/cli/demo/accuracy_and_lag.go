package demo

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
)

// Loss returns the loss of the prediction p for the label y: half the squared error, or the log loss. Probabilities
// below one in a million count as that value.
func Loss(task string, y float64, p []float64) float64 {
	least := func(q float64) float64 { return -math.Log(max(q, 1e-6)) }
	switch {
	case task == tidemill.Regression:
		return (p[0] - y) * (p[0] - y) / 2
	case task == tidemill.Multiclass:
		return least(p[int(y)])
	case y > 0:
		return least(p[0])
	}
	return least(1 - p[0])
}

// isPredictionCorrect reports whether the prediction's likeliest class is the label.
func isPredictionCorrect(task string, y float64, p []float64) bool {
	switch task {
	case tidemill.Regression:
		return false
	case tidemill.Multiclass:
		return slices.Max(p) == p[int(y)]
	}
	return (p[0] >= 0.5) == (y > 0)
}

// lossAndAccuracy returns the mean loss and the accuracy of answers. A row without an answer gets the baseline's prediction.
func lossAndAccuracy(label *tidemill.LabelSpec, labels []float64, answers [][]float32) (loss, accuracy float64) {
	constant, n := predict.NewConstantBaseline(label, labels).UnsmoothedMeans(), 0.0
	p := make([]float64, len(constant))
	for i, y := range labels {
		if y != y {
			continue
		}
		copy(p, constant)
		for k, x := range answers[i] {
			p[k] = float64(x)
		}
		loss += Loss(label.Type, y, p)
		if isPredictionCorrect(label.Type, y, p) {
			accuracy++
		}
		n++
	}
	return loss / max(1, n), accuracy / max(1, n)
}

// RowLagTracker collects the lag of each row. The lag is the number of later rows that were appended before a version trained
// on that row began to serve.
type RowLagTracker struct {
	known int64 // number of rows that a serving version has been trained on
	of    []lagSample
}

type lagSample struct{ rows, behind int64 }

// RecordProgress records the progress of the serving version. The argument cut is the number of rows that the version was trained
// on, and the second argument is the number of rows in the topic at that time.
func (l *RowLagTracker) RecordProgress(cut, there int64) {
	for ; l.known < min(cut, there); l.known++ {
		behind := there - l.known - 1
		if n := len(l.of); n > 0 && l.of[n-1].behind == behind {
			l.of[n-1].rows++
			continue
		}
		l.of = append(l.of, lagSample{1, behind})
	}
}

// Quantile returns a quantile of the lag over all rows. It returns nil if the quantile falls among the rows that no
// serving version was trained on.
func (l *RowLagTracker) Quantile(q float64, all int64) *int64 {
	sorted := slices.Clone(l.of)
	slices.SortFunc(sorted, func(a, b lagSample) int { return int(a.behind - b.behind) })
	left := int64(q * float64(all))
	for _, g := range sorted {
		if left < g.rows {
			return &g.behind
		}
		left -= g.rows
	}
	return nil
}
