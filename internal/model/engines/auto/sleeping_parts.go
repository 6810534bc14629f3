package auto

import "math"

// A long job computes only the parts that help. The home shard reviews them after each window of rows. Trees that save almost
// no loss fall asleep: they get the weight 0, and are neither grown nor scored. The pairs are then pruned early, and the
// categorical copies of numbers may fall asleep too. The network is cheap and stays awake. If its gain rises, interactions have
// begun, and the trees are tried at once. They are also tried whenever the job's age has doubled, and a renewal wakes everything.
// All decisions follow from row counts and from sums that are part of the state.

const (
	firstWindow = 1 << 14 // age at which the first window begins, and the length of that window
	windowRows  = 1 << 15 // length of later windows
	// Sleeping trees are tried after at least minTrialGap and at most maxTreeInterval rows. They are grown anew, and scored on
	// trialRows rows.
	minTrialGap, trialRows = 1 << 17, 1 << 13

	// The trees fall asleep if they save less than the share sleepLoss of the loss, and wake if they save more than wakeLoss. If they
	// save more than renewLoss, the stream has changed, and the job is renewed.
	sleepLoss, wakeLoss, renewLoss = 0.0015, 0.003, 0.006
	// The copy of a number falls asleep if it saves less than the share copyLoss of the loss, or less than copyNats, which chance
	// explains. The copies wake when the job's age has grown by the factor copyAgeFactor.
	copyLoss, copyNats, copyAgeFactor = 0.0002, 3, 9

	// Rows count as independent while the trees' share in a final version would stay below this, that is, while labels come in no runs.
	independentLean = 0.12
)

// sleepState tells steppers what to leave out.
type sleepState struct {
	begun       bool   // true once the first window has begun; until then a state does not store the rest
	trees       bool   // true if the trees sleep
	trial       bool   // true while sleeping trees are scored, though their weight stays 0
	independent bool   // true if the labels come in no runs; otherwise nothing is left out
	steady      bool   // true if the effects of frequent values do not change (thinned_counts.go)
	copies      []bool // true for each sparse field that sleeps
	thinned     []bool // true for each sparse field whose new values seldom get a row (thinned_counts.go)
}

func (s *sleepState) skipsTrees() bool { return s.trees && !s.trial }

func (s *sleepState) encodeOrDecode(p *paramLayout, c *codec) {
	if !c.reviewed {
		if !c.writing {
			*s = sleepState{}
		}
		return
	}
	for _, f := range []*bool{&s.trees, &s.trial, &s.independent, &s.steady} {
		c.flag(f)
	}
	if !c.writing {
		s.begun, s.copies, s.thinned = true, resizeSlice(s.copies, p.groups), resizeSlice(s.thinned, p.groups)
	}
	for g := range p.groups {
		c.flag(&s.copies[g])
		c.flag(&s.thinned[g])
	}
}

// partReview holds the evidence of the current window, and the row counts of the next decisions.
type partReview struct {
	from, until int64     // row counts at which the window began and ends
	nextTrial   int64     // row count at which sleeping trees are next grown
	growing     bool      // true while the trees for a trial are grown
	copiesSince int64     // row count from which the slow learner has fitted the copies that are awake
	copiesDue   int64     // row count at which sleeping copies wake
	networkGain float64   // share of the loss that the network saved when the trees were last found useless
	loss        float64   // estimated loss of the served ensemble in the window
	sums        []float64 // for each class, the normal equations of the served ensemble, [mostParts × (mostParts+1)]
	rare        []float64 // sums of stateUpdate.rare
}

const equationsLen = mostParts * (mostParts + 1)

func (r *partReview) encodeOrDecode(p *paramLayout, c *codec) {
	for _, n := range []*int64{&r.from, &r.until, &r.nextTrial, &r.copiesSince, &r.copiesDue} {
		c.int64(n)
	}
	c.flag(&r.growing)
	c.float(&r.networkGain)
	c.float(&r.loss)
	c.resizedFloats(&r.sums, p.classes*equationsLen)
	c.resizedFloats(&r.rare, 2*p.groups)
}

// addRow adds a row to the normal equations of class k. x holds the ensemble's inputs and weights its weights. g and info are the
// row's residual and Hessian, and w is its weight.
func (r *partReview) addRow(k int, x, weights []float64, w, g, info float64) {
	sums, target := r.sums[k*equationsLen:][:equationsLen], w*(g+info*dot(x, weights))
	for i, a := range x {
		row := sums[i*(mostParts+1):][:mostParts+1]
		row[mostParts] += a * target
		a *= w * info
		for j := i; j < len(x); j++ {
			row[j] += a * x[j]
		}
	}
}

// lossPerSquaredError converts squared errors to loss. For a classifier it is their ratio for a fair coin, which is the smallest.
func (p *paramLayout) lossPerSquaredError() float64 {
	if p.regression {
		return 0.5
	}
	return 4 * math.Ln2
}

// savedLoss returns the loss that the network saved in the window, given all other parts but the trees, and the loss that the trees
// saved in addition.
func (r *partReview) savedLoss() (byNetwork, byTrees float64) {
	var saved [mostParts]float64
	for rest := r.sums; len(rest) > 0; rest = rest[equationsLen:] {
		var h [mostParts][mostParts + 1]float64
		var first [mostParts]float64
		for i := range h {
			copy(h[i][:], rest[i*(mostParts+1):])
			for j := range i {
				h[i][j] = h[j][i]
			}
			first[i] = h[i][i]
		}
		for _, at := range []int{0, 1 + slow, 1 + paired, worded, network, boosted} { // Gaussian elimination, in this order
			pivot := h[at]
			if !(pivot[at] > 1e-9*first[at]) {
				continue
			}
			saved[at] += pivot[mostParts] * pivot[mostParts] / (2 * pivot[at])
			for i := range h {
				addScaled(h[i][:], -h[i][at]/pivot[at], pivot[:])
			}
		}
	}
	return saved[network], saved[boosted]
}

// beginWindow discards the evidence, and begins a window of n rows.
func (l *learnedState) beginWindow(n int64) {
	r := &l.review
	r.from, r.until, r.loss = l.rows, l.rows+n, 0
	r.sums, r.rare = make([]float64, l.plan.classes*equationsLen), make([]float64, 2*l.plan.groups)
}

// reviewParts makes the decisions that are due after a batch.
func (l *learnedState) reviewParts(d *stateUpdate) {
	s, r, trees := &l.sleep, &l.review, &l.schedule
	if !s.begun {
		if l.rows-l.born >= firstWindow {
			*s = sleepState{begun: true, copies: make([]bool, l.plan.groups), thinned: make([]bool, l.plan.groups)}
			*r = partReview{copiesSince: l.born}
			l.beginWindow(firstWindow)
		}
		return
	}
	addScaled(r.rare[:len(d.rare)], 1, d.rare)
	switch {
	case r.growing:
		if trees.begun == 0 {
			r.growing, s.trial = false, true
			l.beginWindow(trialRows)
		}
	case l.rows >= r.until:
		l.endWindow()
	case s.skipsTrees() && l.rows >= r.nextTrial && trees.begun == 0 && trees.seen-trees.born >= int64(trees.trainingRowCount()):
		trees.steps += trees.steps % 2 // new trees, not new leaves
		trees.begun, r.growing = trees.seen, true
	}
}

// endWindow decides which parts are computed in the next window.
func (l *learnedState) endWindow() {
	s, r := &l.sleep, &l.review
	byNetwork, byTrees := r.savedLoss()
	byNetwork, byTrees = byNetwork/max(r.loss, 1e-300), byTrees/max(r.loss, 1e-300)
	lean := 0.0
	for k := range l.classes {
		lean = max(lean, l.schedule.correlations[k].weightFractionForTrees())
	}
	s.independent = lean < independentLean
	age, wasTrial := l.rows-l.born, s.trial
	switch {
	case !s.independent, wasTrial && byTrees > wakeLoss:
		l.wakeParts()
	case wasTrial, !s.trees && l.grown.number != 0 && byTrees < sleepLoss:
		if !s.trees {
			l.putTreesToSleep()
		}
		r.nextTrial, r.networkGain = l.rows+min(max(age, minTrialGap), maxTreeInterval), byNetwork
	case s.trees && byNetwork > wakeLoss+1.5*r.networkGain:
		r.nextTrial = l.rows
	}
	if s.trial = false; !wasTrial {
		l.chooseThinnedFields()
		l.reviewSteadiness()
		if s.trees && byNetwork < sleepLoss {
			l.reviewCopies()
		}
	}
	l.beginWindow(windowRows)
	if wasTrial && byTrees > renewLoss {
		l.resetJobAge()
	}
}

// putTreesToSleep fixes the trees' weights at 0, and refits the other weights. A young job also prunes its pairs. The gain of a
// pair grows at most in proportion to the job's age, so the allowed loss is scaled likewise.
func (l *learnedState) putTreesToSleep() {
	l.sleep.trees = true
	for k := range l.classes {
		l.classes[k].served.fixAtZero(boosted, l.scratch)
		l.heads[k].now.fixAtZero(1+boosted, l.scratch)
	}
	if age := l.rows - l.born; age < pruneAt {
		l.pruneColumnPairs(pruneLoss * float64(age) / pruneAt)
	}
}

// fixAtZero is like removeInput, but accepts a weight that has no variance. px is scratch memory.
func (s *newtonSolver) fixAtZero(i int, px []float64) {
	if n := len(s.w); s.p[i*n+i] > 0 {
		s.removeInput(i, px[:n])
	}
	s.resetInput(i, 0)
}

// wakeParts wakes the trees and the copies of numbers.
func (l *learnedState) wakeParts() {
	l.wakeCopies()
	if !l.sleep.trees {
		return
	}
	l.sleep.trees = false
	for k := range l.classes { // weight must be free to move to the trees
		l.classes[k].served.p, l.heads[k].now.p = newEnsemble(l.plan.servedSize).p, newEnsemble(l.plan.nowSize).p
	}
}

// wakeEverything returns to the state of a young job, in which nothing is left out.
func (l *learnedState) wakeEverything() {
	if l.sleep.begun {
		l.wakeParts()
	}
	l.sleep, l.review = sleepState{}, partReview{}
}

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
