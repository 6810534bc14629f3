package predict

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/compute/engine"
)

// Baseline returns a Scorer of the baseline that the model's task supplies, or nil if the job has the constant baseline. The two
// Scorers must not be used concurrently.
func (s *Scorer) Baseline() *Scorer {
	if from, ok := s.step.(engine.BaselineStepper); ok && s.baseline == nil {
		if step := from.NewBaseline(); step != nil {
			s.baseline = &Scorer{m: s.m, work: s.m.compiled.Plan.NewWorkspace(), step: step, isBaseline: true}
		}
	}
	return s.baseline
}

// BaselineLosses returns the losses of the job's baseline on rows, given the constant baseline's losses. typical is nil for the
// constant baseline, and otherwise as in engine.Baseline.
func (s *Scorer) BaselineLosses(rows arrow.RecordBatch, constant []float32) (losses, typical []float32, err error) {
	b := s.Baseline()
	if b == nil || rows.NumRows() == 0 {
		return constant, nil, nil
	}
	if losses, err = b.Losses(nil, rows); err != nil {
		return nil, nil, err
	}
	return losses, b.step.(engine.Baseline).AppendTypicalLosses(nil), nil
}

// PredictBaseline returns the answers to rows while the baseline serves in place of the model. constant is the prediction in the
// champion record. by is the Scorer that has answered, or nil if the constant has.
func (s *Scorer) PredictBaseline(rows arrow.RecordBatch, constant []float32) (predictions []float32, by *Scorer, err error) {
	if by = s.Baseline(); by == nil {
		return slices.Repeat(constant, int(rows.NumRows())), nil, nil
	}
	predictions, err = by.Predict(nil, rows)
	return predictions, by, err
}
