package auto

import "math"

// A whole number may be a quantity or an id, so it has a categorical copy, which costs a table row for each value. While the trees sleep
// (sleeping_parts.go), so does a copy that saves less than the share copyLoss of the loss, or less than copyNats, which chance explains.
// The copies wake when the job's age has grown by the factor copyAgeFactor.
const copyLoss, copyNats, copyAgeFactor = 0.0002, 3, 9

// inputsOfField returns the slow learner's inputs that hold the label averages of a sparse field.
func (p *paramLayout) inputsOfField(g int) []int {
	at := []int{1 + p.per*p.numbers + g}
	if p.seconds > 0 {
		at = append(at, p.inputs-p.seconds+g)
	}
	return at
}

// reviewCopies puts those categorical copies of numbers to sleep that the slow learner does not need.
func (l *learnedState) reviewCopies() {
	s, r, p := &l.sleep, &l.review, l.plan
	if r.copiesDue > 0 && l.rows >= r.copiesDue {
		l.wakeCopies()
		return
	}
	least := max(copyNats*float64(p.classes), copyLoss*r.loss*float64(l.rows-r.copiesSince)/float64(l.rows-r.from))
	for g := range p.groups {
		if _, isCopy := p.numberOfCopy[g]; !isCopy || s.copies[g] {
			continue
		}
		at, cost := p.inputsOfField(g), 0.0
		for k := range l.classes {
			cost += l.classes[k].slow.costOfRemoving(at) / (l.heads[k].sd * l.heads[k].sd)
		}
		if !(cost < least) {
			continue
		}
		s.copies[g] = true
		if r.copiesDue == 0 {
			r.copiesDue = l.born + copyAgeFactor*(l.rows-l.born)
		}
		for k := range l.classes {
			for _, i := range at {
				l.classes[k].slow.fixAtZero(i, l.scratch)
			}
		}
	}
}

// costOfRemoving returns the rise of the total loss if one or two weights had been fixed at 0.
func (s *newtonSolver) costOfRemoving(at []int) float64 {
	n, i := len(s.w), at[0]
	cost := s.w[i] * s.w[i] / s.p[i*n+i]
	if len(at) > 1 {
		j := at[1]
		slope := s.p[i*n+j] / s.p[i*n+i]
		w := s.w[j] - slope*s.w[i]
		cost += w * w / (s.p[j*n+j] - slope*s.p[i*n+j])
	}
	return math.Abs(cost) / 2
}

// wakeCopies wakes the sleeping copies of numbers. Their label averages continue from where they were.
func (l *learnedState) wakeCopies() {
	for g, asleep := range l.sleep.copies {
		if !asleep {
			continue
		}
		l.sleep.copies[g], l.review.copiesSince = false, l.rows
		for k := range l.classes {
			for _, i := range l.plan.inputsOfField(g) {
				l.classes[k].slow.resetInput(i, l.plan.slowVariance())
			}
		}
	}
	l.review.copiesDue = 0
}
