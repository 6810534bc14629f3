package backtest

import (
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/metric"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/tasks/forecast"
)

// leastProbability bounds the log loss of a prediction that is certain and wrong. A float32 cannot represent
// probabilities much closer to 1 than this.
const leastProbability = 1e-7

// reportedLoss returns the loss that a backtest reports: that of the job s, except that a squared error is not halved.
func reportedLoss(s *tidemill.Spec, prediction []float32, label float32) float64 {
	if engine.OtherLossName(s) != "" {
		return engine.RowLoss(s, prediction, label)
	}
	return squaredErrorOrLogLoss(&s.Label, prediction, label)
}

// squaredErrorOrLogLoss returns the squared error for a regression, and otherwise the log loss.
func squaredErrorOrLogLoss(l *tidemill.LabelSpec, prediction []float32, label float32) float64 {
	p := float64(prediction[0])
	switch {
	case l.Type == tidemill.Regression:
		return (p - float64(label)) * (p - float64(label))
	case l.Type == tidemill.Multiclass:
		p = float64(prediction[int(label)])
	case label < 0.5:
		p = 1 - p
	}
	return metric.LogLoss(p, leastProbability)
}

// newConstantBaseline returns an untrained constant baseline for a job. The baseline computes the job's loss.
func newConstantBaseline(s *tidemill.Spec) *predict.ConstantBaseline {
	return predict.NewBaselineFromValues(s, make([]float32, max(1, len(s.Label.Classes))), 0)
}

// baselines are the predictors that need no model. They receive each label at the same time as the contenders.
//
// The constant baseline predicts the mean of the known labels. The last-label baseline repeats the last known label.
// For classification it needs probabilities, so it predicts the class frequencies seen earlier while that label was the
// last known one. If the rows are series, each has its own last label.
type baselines struct {
	series   *forecast.Baselines // nil if the rows are not series
	spec     *tidemill.Spec
	constant *predict.ConstantBaseline
	after    map[float32]*predict.ConstantBaseline // class frequencies, keyed by the last known label; unused in regression
	last     float32                               // last known label; NaN before the first one arrives
	waiting  []labelAwaitingArrival
}

type labelAwaitingArrival struct {
	rank                int64
	label, weight, last float32
	place               seriesAndStep
}

// seriesAndStep identifies a row's series and its step. It is zero if the rows are not series.
type seriesAndStep struct {
	key  uint64
	step int64
}

func newBaselines(s *tidemill.Spec) *baselines {
	b := &baselines{spec: s, after: map[float32]*predict.ConstantBaseline{}, last: float32(math.NaN())}
	b.constant = b.newConstantBaseline()
	return b
}

func (b *baselines) newConstantBaseline() *predict.ConstantBaseline {
	return newConstantBaseline(b.spec)
}

// losses returns the baselines' losses on a row. The argument known is the number of rows whose labels have arrived. If
// this row's label will arrive later, the caller must then pass it to b.wait.
func (b *baselines) losses(label float32, known int64, at seriesAndStep) (constant, last, naive float64) {
	regression := b.spec.Label.Type == tidemill.Regression
	for ; len(b.waiting) > 0 && b.waiting[0].rank < known; b.waiting = b.waiting[1:] {
		w := &b.waiting[0]
		labels, weights := []float32{w.label}, []float32{w.weight}
		b.constant.Losses(labels, weights, 0)
		if !regression && !math.IsNaN(float64(w.last)) {
			if b.after[w.last] == nil {
				b.after[w.last] = b.newConstantBaseline()
			}
			b.after[w.last].Losses(labels, weights, 0)
		}
		b.last = w.label
		if b.series != nil {
			b.series.AddLabel(w.place.key, w.place.step, w.label)
		}
	}
	labels := []float32{label}
	if regression {
		constant = reportedLoss(b.spec, b.constant.Values(), label)
		loss := func(repeated float32) float64 {
			if math.IsNaN(float64(repeated)) {
				return constant
			}
			return reportedLoss(b.spec, []float32{repeated}, label)
		}
		if b.series == nil {
			return constant, loss(b.last), 0
		}
		own, seasonal := b.series.Predict(at.key, at.step)
		return constant, loss(own), loss(seasonal)
	}
	constant = float64(b.constant.Losses(labels, nil, 1)[0])
	if after := b.after[b.last]; after != nil {
		return constant, float64(after.Losses(labels, nil, 1)[0]), 0
	}
	return constant, constant, 0
}

// queueLabelUntilArrival queues the label of the row that b.losses scored last. The baselines learn the label once it has arrived.
func (b *baselines) queueLabelUntilArrival(rank int64, label, weight float32, at seriesAndStep) {
	b.waiting = append(b.waiting, labelAwaitingArrival{rank, label, weight, b.last, at})
}
