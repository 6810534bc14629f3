package auto

import "github.com/tidemill/tidemill/internal/compute/engine"

// A label average is shrunk as if the effects of a column's values had variance 1. Where they are much smaller, as on most
// click logs, the average of a rare value is mostly noise, and one weight per column cannot tell rare values from frequent
// ones. The slow learner therefore gets a second average of each sparse field, which is shrunk more. By weighting the two it
// finds each column's own shrinkage. Both come from the same table row.
//
// # Rare ids in auto
//
// On a click log the label average of a rare id is mostly noise. The linear solver therefore gets a second average of each categorical
// column, shrunk 16 times as much, and so learns each column's own shrinkage. On 200,000 rows of clicks, that lowers the loss by 3 %.
//
// Rejected:
//   - An effect per value, fitted jointly. It gained a tenth more, but needs another float in every row.
//
// Limits. Forecasts, and jobs that would have over 512 inputs, have no second averages.

// secondShrinkage is the factor by which a second average is shrunk more than the first.
const secondShrinkage = 16

// hasRoomForSecondAverages reports whether the solvers stay small enough with one more input for each sparse field.
func (p *paramLayout) hasRoomForSecondAverages() bool {
	n := p.inputs + p.groups
	return n <= 2*fewInputs && p.classes*n*n <= mostSolved
}

// withSecondAverages returns the plan of the same job with n second averages.
func (p *paramLayout) withSecondAverages(n int) *paramLayout {
	other := *p
	other.inputs, other.seconds = p.inputs-p.seconds+n, n
	return &other
}

// fillSecondAverages fills the last inputs of each row of s.x. The rows of the table values are stride numbers apart.
func (s *stepper) fillSecondAverages(h *classFittedWeights, in *engine.Inputs, index []int32, rows []float32, stride int) {
	p := s.plan
	s.seconds = resizeSlice(s.seconds, len(s.averages))
	h.fillLabelAverageInputs(s.seconds, p, rows, stride, secondShrinkage)
	for i := range in.N {
		sumAveragesOfFields(s.x[(i+1)*p.inputs-p.seconds:][:p.seconds], s.seconds, index, in.Offsets[i*in.Fields+p.numbers:])
	}
	s.shrinkSeasonsToNeighbours(p.inputs-p.seconds, h, in, index, rows, stride, secondShrinkage)
}

// addOrRemoveSecondAverages converts the state to plan p, which adds the second averages to the current plan or removes them.
// New inputs start with the weight 0, so predictions do not change.
func (l *learnedState) addOrRemoveSecondAverages(p *paramLayout) {
	l.wakeEverything()
	was := l.plan.inputs
	l.plan, l.scratch = p, make([]float64, max(was, p.inputs, headSize))
	for k := range l.classes {
		slow := &l.classes[k].slow
		for j := p.inputs; j < was; j++ {
			slow.moveWeightToOthers(j, l.scratch)
		}
		slow.resize(p.inputs, p.slowVariance())
		l.updateClassWeights(k)
	}
	l.schedule = newTreeSchedule(p)
	l.postponeTrees()
}
