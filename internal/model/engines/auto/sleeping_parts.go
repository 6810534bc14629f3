package auto

import (
	"math"

	"github.com/tidemill/tidemill"
)

// A long job computes only the parts that help. The home shard reviews them after each window of rows. Trees that save almost
// no loss fall asleep: they get the weight 0, and are neither grown nor scored. The pairs are then pruned early, and the
// categorical copies of numbers may fall asleep too (sleeping_copies.go). So may the network. It then learns from a sample of the
// batches, as do the solvers of the parts slow and pairs, while the tables and the ensembles learn from all.
//
// If the network's gain rises, interactions have begun, and the trees are tried at once. They are also tried whenever the job's age has
// doubled, and a renewal wakes everything. All decisions follow from row counts and from sums that are part of the state.
//
// # Sleeping parts
//
// Frequent values get four times the memory if the label delay is forever and their averages still fit the newest rows. On a click log, the
// noise of dozens of short averages was 0.2 % of the loss.
//
// Rejected:
//   - A long memory without that test. It cost 1.3 % under slow drift.
//   - Batches of up to 1,024 rows for a large table. They saved about 5 % of the CPU time on a click log, and a regression with
//     interactions lost up to 4 %.
//
// # Stored form: sleeping parts
//
// Once a job without series is 16,384 rows old, the number 19 precedes the format number of its state and of its deltas. They then have the
// following fields. G is the number of sparse fields.
//
//   - trees, network (public, after the format; u64 each): 1 if the part sleeps, in which case its weight in both mixes is 0
//   - trial, independent, steady (u64 each): 1 while sleeping trees are scored; while labels come in no runs; while frequent values have
//     the longer memory
//   - copy, thinned (G times; u64 each): 1 if the field sleeps, so that it reads no row and its inputs are 0; 1 if its new values seldom
//     get a row
//   - from, until (end of the whole state, after born; u64 each): rows at which the current window began and ends
//   - next trial, copies since, copies due (u64 each): row of the next trial; row at which the copies last woke; row at which they wake
//     next, or 0
//   - growing (u64): 1 while the trees for a trial are built
//   - network's gain, loss (f64 each): share of the loss that the network saved when the trees were last found useless; loss in the window
//   - equations (K times; 6 · 7 f64): normal equations of the served mix in the window: upper triangle, and the right side as the last
//     column
//   - rare (2G f64): for each field, the gradient and the Hessian of a weight for its rare values, in the window
//   - sample (delta, after the format; u64): number of batches that this one stands for. If it is 0, the heads lack both sets of vectors,
//     and the network's scores are 0
//   - rare (2G f64): the batch's part of those sums

const (
	firstWindow = 1 << 14 // age at which the first window begins, and the length of that window
	windowRows  = 1 << 15 // length of later windows
	// Sleeping trees are tried after at least minTrialGap and at most maxTreeInterval rows. They are grown anew, and scored on
	// trialRows rows.
	minTrialGap, trialRows = 1 << 17, 1 << 13

	// The trees fall asleep if they save less than the share sleepLoss of the loss, and wake if they save more than wakeLoss. If they
	// save more than renewLoss, the stream has changed, and the job is renewed.
	sleepLoss, wakeLoss, renewLoss = 0.0015, 0.003, 0.006
	// The network falls asleep if it saves less than the share networkLoss of the loss, and wakes if it saves twice that.
	networkLoss = 0.0005
	// While it sleeps, one batch in sampleOneIn is sampled. The solvers must have had rowsPerWeight rows for each weight before. The noise
	// that sampling adds to their weights then costs less than 0.1 % of the loss.
	sampleOneIn, rowsPerWeight = 4, 1000

	// Rows count as independent while the trees' share in a final version would stay below this, that is, while labels come in no runs.
	independentLean = 0.12
)

// sleepState tells steppers what to leave out.
type sleepState struct {
	begun       bool   // true once the first window has begun; until then a state does not store the rest
	trees       bool   // true if the trees sleep
	network     bool   // true if the network sleeps, which it does only with the trees
	trial       bool   // true while sleeping trees are scored, though their weight stays 0
	independent bool   // true if the labels come in no runs; otherwise nothing is left out
	steady      bool   // true if the effects of frequent values do not change (thinned_counts.go)
	copies      []bool // true for each sparse field that sleeps
	thinned     []bool // true for each sparse field whose new values seldom get a row (thinned_counts.go)
}

// skipsTrees reports whether the trees need no scores.
func (s *sleepState) skipsTrees() bool { return s.trees && !s.trial }

// sampleWeight returns the number of batches that the next batch stands for in the network, the review, and the solvers of the parts slow
// and pairs. They skip a batch for which it is 0.
func (v *stateForSteppers) sampleWeight() int {
	switch {
	case !v.sleep.network || v.sleep.trial:
		return 1
	case tidemill.Mix(uint64(v.rows))%sampleOneIn == 0:
		return sampleOneIn
	}
	return 0
}

func (s *sleepState) encodeOrDecode(p *paramLayout, c *codec) {
	if !c.reviewed {
		if !c.writing {
			*s = sleepState{}
		}
		return
	}
	for _, f := range []*bool{&s.trees, &s.network, &s.trial, &s.independent, &s.steady} {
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
	s.trial = false
	if !wasTrial {
		l.chooseThinnedFields()
		l.reviewSteadiness()
		if s.trees && byNetwork < sleepLoss {
			l.reviewCopies()
		}
		switch {
		case s.network && byNetwork > 2*networkLoss:
			s.network, r.nextTrial = false, l.rows
			l.resetEnsembleVariances()
		case s.trees && !s.network && byNetwork < networkLoss && age >= int64(rowsPerWeight*l.plan.inputs*l.plan.classes):
			s.network = true
			l.removeFromEnsembles(network)
		}
	}
	l.beginWindow(windowRows)
	if wasTrial && byTrees > renewLoss {
		l.resetJobAge()
	}
}

// putTreesToSleep takes the trees out of the ensembles. A young job also prunes its pairs. The gain of a pair grows at most in
// proportion to the job's age, so the allowed loss is scaled likewise.
func (l *learnedState) putTreesToSleep() {
	l.sleep.trees = true
	l.removeFromEnsembles(boosted)
	if age := l.rows - l.born; age < pruneAt {
		l.pruneColumnPairs(pruneLoss * float64(age) / pruneAt)
	}
}

// removeFromEnsembles fixes the weights of the network or the trees at 0, and refits the other weights.
func (l *learnedState) removeFromEnsembles(part int) {
	for k := range l.classes {
		l.classes[k].served.fixAtZero(part, l.scratch)
		l.heads[k].now.fixAtZero(1+part, l.scratch)
	}
}

// resetEnsembleVariances lets weight move freely to a part that has woken. Sleeping trees keep the weight 0.
func (l *learnedState) resetEnsembleVariances() {
	for k := range l.classes {
		l.classes[k].served.p, l.heads[k].now.p = newEnsemble(l.plan.servedSize).p, newEnsemble(l.plan.nowSize).p
	}
	if l.sleep.trees {
		l.removeFromEnsembles(boosted)
	}
}

// fixAtZero is like removeInput, but accepts a weight that has no variance. px is scratch memory.
func (s *newtonSolver) fixAtZero(i int, px []float64) {
	if n := len(s.w); s.p[i*n+i] > 0 {
		s.removeInput(i, px[:n])
	}
	s.resetInput(i, 0)
}

// wakeParts wakes the trees, the network and the copies of numbers.
func (l *learnedState) wakeParts() {
	l.wakeCopies()
	if l.sleep.trees {
		l.sleep.trees, l.sleep.network = false, false
		l.resetEnsembleVariances()
	}
}

// wakeEverything returns to the state of a young job, in which nothing is left out.
func (l *learnedState) wakeEverything() {
	if l.sleep.begun {
		l.wakeParts()
	}
	l.sleep, l.review = sleepState{}, partReview{}
}
