package auto

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// The base learners treat a windowed aggregate of the label like any other number. They standardize, clip and bucket
// it, which loses too much if the last label nearly predicts the next. So the ensembles also take such a number as a
// direct input.
//
// # Earlier labels in auto
//
// A window in event time cannot be combined with a delay in rows. A tile would have to know which of its labels are among the last rows,
// and a worker could not tell which pages to pull before it had pulled them.
//
// A trial on fewer than 8,000 rows often misses the gain, because each further input costs a young model more than an old one.

// mostEarlier is the maximum number of earlier rows' labels that an ensemble takes as inputs. mostMixed is the maximum
// number of all inputs of an ensemble.
const (
	mostEarlier = 4
	mostMixed   = 1 + mostParts + mostEarlier
)

// earlierScale multiplies the input for an earlier label. The input is a residual, so it is much smaller than the other
// inputs. Without scaling, an ensemble would need many thousands of rows to learn its weight.
const earlierScale = 8

// The type earlier identifies a dense feature that holds the label of an earlier row, or a mean of such labels.
type earlierLabelFeature struct {
	number int
	shift  float64 // offset that converts the dense number to the label as the engine receives it
}

// earlierLabelFeatures returns the first features, up to mostEarlier, that are untransformed windowed aggregates of the label.
func earlierLabelFeatures(s *tidemill.Spec, shape engine.Shape) []earlierLabelFeature {
	if s.Label.Type == tidemill.Multiclass || s.Label.Delay.Forever {
		return nil
	}
	var all []earlierLabelFeature
	for _, f := range s.Features {
		number := slices.Index(shape.DenseNames, f.Name)
		column := slices.IndexFunc(s.Columns, func(m tidemill.MemorySpec) bool { return m.Name == f.Column })
		shift, only := feature.Shift(&f)
		if number < 0 || column < 0 || !only || len(all) == mostEarlier {
			continue
		}
		for _, x := range s.Columns[column].Measures() {
			if x.Of == s.Label.Column && slices.Contains([]string{tidemill.MeasureLag, tidemill.MeasureLast, tidemill.MeasureFirst, tidemill.MeasureMean}, x.Kind) {
				all = append(all, earlierLabelFeature{number, shift - s.Label.Offset})
			}
		}
	}
	return all
}

// fillEarlierLabelInputs writes the ensemble inputs for a row's earlier labels to dst. Each input is the scaled difference between
// the label and the prediction of the pairs learner, whose score is given. A missing label gives 0.
func (p *paramLayout) fillEarlierLabelInputs(dst []float64, numbers []float32, row int, off, score float64) {
	if len(p.earlier) == 0 {
		return
	}
	if !p.regression {
		score = sigmoid(score)
	}
	for i, e := range p.earlier {
		dst[i] = 0
		if x := numbers[row*p.numbers+e.number]; x-x == 0 {
			if p.scaled {
				e.shift = 0
			}
			dst[i] = earlierScale * (float64(x) + e.shift - off - score)
		}
	}
}
