package predict

import (
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// AppendRawScores appends the raw score behind each prediction of rows. Contributions add up on this scale. The score is the
// log-odds for a binary model, each class's log-probability minus the mean over classes for a multiclass model, and the
// prediction itself if PredictsNumbers. The rows must be valid for Predict.
func (s *Scorer) AppendRawScores(dst []float64, rows arrow.RecordBatch) ([]float64, error) {
	if err := s.prepareEngineInputs(rows); err != nil {
		return dst, err
	}
	return s.appendRawScores(dst)
}

// AppendMixedScores is like AppendRawScores, for rows that mix those of a batch.
func (s *Scorer) AppendMixedScores(dst []float64, rows arrow.RecordBatch, mixes []feature.Mix) ([]float64, error) {
	if err := s.m.compiled.Plan.Mixed(s.work, &s.in, rows, mixes, s.m.state); err != nil {
		return dst, err
	}
	s.gatherParameters()
	return s.appendRawScores(dst)
}

// appendRawScores appends the raw scores of the prepared inputs.
func (s *Scorer) appendRawScores(dst []float64) ([]float64, error) {
	if s.in.N == 0 {
		return dst, nil
	}
	spec, k := s.m.Spec(), s.m.Outputs()
	if k > 1 || spec.Label.Type == tidemill.Regression || spec.Architecture.Kind == tidemill.Graph || engine.Loss(spec) != engine.LossLogistic {
		values := make([]float32, s.in.N*k)
		s.step.Predict(values, s.derived, s.lookups, &s.params)
		if s.step.Err() != nil {
			return dst, s.step.Err()
		}
		return appendScores(dst, values, k, PredictsNumbers(spec)), nil
	}
	// A float32 probability near 1 gives 1-p too imprecisely. So use the loss for the label 0, which is -log(1-p).
	s.derived.Labels, s.derived.Weights = make([]float32, s.in.N), nil
	r := s.step.Evaluate(s.derived, s.lookups, &s.params)
	if err := s.step.Err(); err != nil {
		return dst, err
	}
	for i, p := range r.Predictions[:s.in.N] {
		dst = append(dst, math.Log(max(float64(p), smallest))+float64(r.Losses[i]))
	}
	return dst, nil
}

// PredictsNumbers reports whether the predictions of a job need not be probabilities.
func PredictsNumbers(s *tidemill.Spec) bool {
	return s.Label.Type == tidemill.Regression || s.Architecture.GraphLoss != nil
}

// smallest is the lower bound to which probabilities are clamped before taking their logarithm.
const smallest = 1e-30

// ToRawScores converts one row's predictions to the scale of Scores, as precisely as float32 values allow. number is the result of
// PredictsNumbers.
func ToRawScores(values []float32, number bool) []float64 {
	return appendScores(nil, values, len(values), number)
}

func appendScores(dst []float64, values []float32, k int, number bool) []float64 {
	for from := 0; from < len(values); from += k {
		row := values[from : from+k]
		switch {
		case number:
			for _, x := range row {
				dst = append(dst, float64(x))
			}
		case k == 1:
			p := min(max(float64(row[0]), smallest), 1-0x1p-25)
			dst = append(dst, math.Log(p)-math.Log1p(-p))
		default:
			mean := 0.0
			for _, p := range row {
				mean += math.Log(max(float64(p), smallest)) / float64(k)
			}
			for _, p := range row {
				dst = append(dst, math.Log(max(float64(p), smallest))-mean)
			}
		}
	}
	return dst
}
