package rows

import (
	"cmp"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/metric"
	"github.com/tidemill/tidemill/internal/input/classes"
	"github.com/tidemill/tidemill/internal/model/predict"
)

// This file scores versions that have fewer or more classes than the job, because classes were added in between. A
// version gets the baseline's probability for each class that it lacks, and its own probabilities are scaled to the
// remainder. So it neither gains from omitting a class, nor has an infinite loss on the rows of that class.

// hasFewerOrMoreClasses reports whether the classes of s are a proper prefix of the job's classes, or the reverse.
func (r *Reader) hasFewerOrMoreClasses(s *predict.Scorer) bool {
	own, job := &s.Model().Spec().Label, &r.Spec.Label
	return r.plan != nil && own.Column == job.Column && (classes.ExtendsClassList(job.Classes, own.Classes) || classes.ExtendsClassList(own.Classes, job.Classes))
}

// LabelsAndWeights returns the labels and weights of rows that are usable for the job. Unlike s.Truth, it uses the job's classes.
func (r *Reader) LabelsAndWeights(s *predict.Scorer, rec arrow.RecordBatch) (labels, weights []float32, err error) {
	if !r.hasFewerOrMoreClasses(s) {
		return s.LabelsAndWeights(rec)
	}
	var in engine.Inputs
	if err := r.plan.Labels(&in, rec); err != nil {
		return nil, nil, err
	}
	return in.Labels[:rec.NumRows()], in.Weights, nil
}

// Predict returns the predictions of s, for the job's classes.
func (r *Reader) Predict(s *predict.Scorer, rec arrow.RecordBatch) ([]float32, error) {
	own, err := s.Predict(nil, rec)
	if err != nil || !r.hasFewerOrMoreClasses(s) {
		return own, err
	}
	return ConvertToJobClasses(own, s.Model().Outputs(), r.Baseline.Values()), nil
}

// IsComparable reports whether the job's loss is defined for a model: it has the same label, and the same loss if either graph has its own.
func (r *Reader) IsComparable(other *tidemill.Spec) bool {
	was, is := &other.Label, &r.Spec.Label
	sameLoss := r.Spec.Architecture.GraphLoss == nil && other.Architecture.GraphLoss == nil || engine.SameLoss(other, &r.Spec)
	return was.Column == is.Column && cmp.Or(was.Type, tidemill.Binary) == cmp.Or(is.Type, tidemill.Binary) && sameLoss
}

// Losses returns the job's loss for s on each row of rec, also if s was trained for another loss. The rows must be usable for the job.
func (r *Reader) Losses(s *predict.Scorer, rec arrow.RecordBatch) ([]float32, error) {
	_, losses, err := r.Evaluate(s, rec)
	return losses, err
}

// Evaluate returns the results of Predict and of Losses in one pass.
func (r *Reader) Evaluate(s *predict.Scorer, rec arrow.RecordBatch) (predictions, losses []float32, err error) {
	own := s.Model().Spec()
	otherLoss := own.Label.Type == r.Spec.Label.Type && !engine.SameLoss(own, &r.Spec)
	if !r.hasFewerOrMoreClasses(s) && !otherLoss {
		predictions, losses, err = s.Evaluate(rec)
		return slices.Clone(predictions), slices.Clone(losses), err
	}
	labels, _, err := r.LabelsAndWeights(s, rec)
	if err != nil {
		return nil, nil, err
	}
	if predictions, err = r.Predict(s, rec); err != nil {
		return nil, nil, err
	}
	losses = make([]float32, len(labels))
	if otherLoss {
		engine.PredictionLosses(losses, &r.Spec, predictions, labels)
		return predictions, losses, nil
	}
	for i, y := range labels {
		losses[i] = float32(metric.LogLoss(float64(predictions[i*len(r.Spec.Label.Classes)+int(y)]), math.SmallestNonzeroFloat32))
	}
	return predictions, losses, nil
}

// ConvertToJobClasses converts a version's predictions to the job's number of classes, len(baseline). The argument width is the
// version's number of classes.
func ConvertToJobClasses(predictions []float32, width int, baseline []float32) (out []float32) {
	shared := min(width, len(baseline))
	for row := range slices.Chunk(predictions, width) {
		scale := sum(baseline[:shared]) / max(sum(row[:shared]), math.SmallestNonzeroFloat32)
		for _, p := range row[:shared] {
			out = append(out, float32(scale*float64(p)))
		}
		out = append(out, baseline[shared:]...)
	}
	return out
}

func sum(values []float32) (total float64) {
	for _, v := range values {
		total += float64(v)
	}
	return total
}
