package auto

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/feature"
)

// A window over the label is a number like any other to the parts. They standardize it, clip it and put it into buckets, which loses too
// much where the last label is nearly the answer. So the mixes also take such a number directly.

// mostEarlier bounds the earlier labels in a mix, and mostMixed all of its inputs.
const (
	mostEarlier = 4
	mostMixed   = 1 + mostParts + mostEarlier
)

// earlierScale multiplies an earlier label's input. The input is a residual, so it is much smaller than the other inputs, and a mix would
// otherwise need many thousands of rows to learn its weight.
const earlierScale = 8

// earlier is a number that holds an earlier label, or a mean of such labels.
type earlier struct {
	number int
	shift  float64 // added to the number to get the label as the engine receives it
}

// earlierLabels finds the first features that are untransformed windows over the label.
func earlierLabels(s *tidemill.Spec, shape engine.Shape) []earlier {
	if s.Label.Type == tidemill.Multiclass || s.Label.Delay.Forever {
		return nil
	}
	var all []earlier
	for _, f := range s.Features {
		number := slices.Index(shape.DenseNames, f.Name)
		column := slices.IndexFunc(s.Columns, func(m tidemill.MemorySpec) bool { return m.Name == f.Column })
		shift, only := feature.Shift(&f)
		if number < 0 || column < 0 || !only || len(all) == mostEarlier {
			continue
		}
		for _, x := range s.Columns[column].Measures() {
			if x.Of == s.Label.Column && slices.Contains([]string{tidemill.MeasureLag, tidemill.MeasureLast, tidemill.MeasureFirst, tidemill.MeasureMean}, x.Kind) {
				all = append(all, earlier{number, shift - s.Label.Offset})
			}
		}
	}
	return all
}

// mixEarlier writes the inputs that the earlier labels of a row give to a mix: how far each lies from the prediction of the part paired,
// whose score is given. A missing label gives 0.
func (p *plan) mixEarlier(dst []float64, numbers []float32, row int, off, score float64) {
	if len(p.earlier) == 0 {
		return
	}
	if !p.regression {
		score = sigmoid(score)
	}
	for i, e := range p.earlier {
		dst[i] = 0
		if x := numbers[row*p.numbers+e.number]; x-x == 0 {
			dst[i] = earlierScale * (float64(x) + e.shift - off - score)
		}
	}
}
