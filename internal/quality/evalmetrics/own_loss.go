package evalmetrics

import (
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// OwnLoss is the loss that a model is trained and judged by, beside the baseline's on the same rows.
type OwnLoss struct {
	Unit     string   `json:"unit"` // such as "log loss" or "RMSE"
	Value    float64  `json:"value"`
	Baseline *float64 `json:"baseline,omitempty"`
}

// IsOther reports whether the loss is neither the log loss nor the RMSE.
func (l *OwnLoss) IsOther() bool {
	return l.Unit != numtext.LossUnit{}.Metric() && l.Unit != numtext.LossUnit{Regression: true}.Metric()
}

// UseLossOf makes the loss that of a job. Without it, the loss is the log loss or the RMSE.
func (s *PredictionSet) UseLossOf(job *tidemill.Spec) {
	if engine.OtherLossName(job) != "" {
		s.otherLoss = job
	}
}

// LossUnit returns the unit of Loss.
func (s *PredictionSet) LossUnit() numtext.LossUnit {
	if s.otherLoss != nil {
		return engine.LossUnit(s.otherLoss)
	}
	return numtext.LossUnit{Regression: s.label.Type == tidemill.Regression && !s.likelihoods}
}

// rowLoss returns the loss of a prediction for row i, in the gate's unit: a squared error is halved.
func (s *PredictionSet) rowLoss(i int, p []float32) float64 {
	switch y := s.labels[i] - s.label.Offset; {
	case s.otherLoss != nil:
		return engine.RowLoss(s.otherLoss, p, float32(y))
	case s.label.Type == tidemill.Regression:
		return (float64(p[0]) - y) * (float64(p[0]) - y) / 2
	case s.outputs > 1:
		return logLoss(float64(p[int(y)]))
	case y == 1:
		return logLoss(float64(p[0]))
	}
	return logLoss(1 - float64(p[0]))
}

// Loss returns the mean loss in LossUnit, or NaN if the total weight is 0.
func (s *PredictionSet) Loss() float64 {
	if s.losses != nil {
		return s.meanLoss(func(i int) float64 { return s.losses[i] })
	}
	return s.meanLoss(func(i int) float64 { return s.rowLoss(i, s.predictions[i*s.outputs:(i+1)*s.outputs]) })
}

func (s *PredictionSet) meanLoss(ofRow func(int) float64) float64 {
	var sum, total float64
	for i := range s.labels {
		if w := s.weight(i); w != 0 {
			sum, total = sum+w*ofRow(i), total+w
		}
	}
	return s.LossUnit().LossForDisplay(sum / total)
}

// SetBaseline sets the baseline's prediction for each row, after all rows were added. nil means that the baseline made the predictions.
func (s *PredictionSet) SetBaseline(predictions []float32) {
	if predictions == nil {
		predictions = s.predictions
	}
	s.baseline = make([]float64, len(s.labels))
	for i := range s.baseline {
		s.baseline[i] = s.rowLoss(i, predictions[i*s.outputs:(i+1)*s.outputs])
	}
}

// SetBaselineLosses is like SetBaseline, for losses in the gate's unit.
func (s *PredictionSet) SetBaselineLosses(losses []float32) {
	s.baseline = nil
	for _, loss := range losses {
		s.baseline = append(s.baseline, float64(loss))
	}
}

// LabelsAndWeights returns the rows as a model reads them. weights is nil if all are 1.
func (s *PredictionSet) LabelsAndWeights() (labels, weights []float32) {
	for _, y := range s.labels {
		labels = append(labels, float32(y-s.label.Offset))
	}
	for _, w := range s.weights {
		weights = append(weights, float32(w))
	}
	return labels, weights
}

// SetGraphLosses sets the losses of the predictions and of the baseline, after all rows were added. It keeps the slices.
func (s *PredictionSet) SetGraphLosses(own, baseline []float64) { s.losses, s.baseline = own, baseline }

func (s *PredictionSet) computeOwnLoss(r *Result) {
	isFinite := func(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }
	if s.scores && s.losses == nil {
		return
	}
	loss := s.Loss()
	if !isFinite(loss) {
		return
	}
	r.OwnLoss = &OwnLoss{Unit: s.LossUnit().Metric(), Value: loss}
	if s.baseline == nil {
		return
	}
	if baseline := s.meanLoss(func(i int) float64 { return s.baseline[i] }); isFinite(baseline) {
		r.OwnLoss.Baseline = &baseline
	}
	switch u := s.LossUnit(); {
	case u.Regression:
		r.BaselineRMSE = r.OwnLoss.Baseline
	case u.Other == "":
		r.BaselineLogLoss = r.OwnLoss.Baseline
	}
}
