package auto

import "slices"

// # Trees and words in auto
//
// Up to 64 categories are ordered by their mean label, except weeks. For larger columns, trees see the label average from when the row
// arrived. A later average would leak the row's own label.
//
// Every word of a text has a weight in the table words, scaled by rarity as in TF-IDF. Its implicit update needs no learning rate. Label
// averages use only the first 12 words, because sums of many were worse.
//
// The end of a job. The trees in force lack at least the newest ninth of the rows. A job with an end, such as that of tidemill learn,
// therefore grows them once more after its last batch: up to 250 trees, from all kept rows.
//
// That version also moves 10 to 80 % of its ensemble's weight to the trees, and limits their growth, by the autocorrelation of their
// residuals. Where labels come in runs, the members that learn from every row predict the next row well, but keep the level of the last run
// for all later rows. Versions of a running job are soon replaced, so they keep the learned weights.
//
// Pairs that do not help are dropped at row 131,072, by backward elimination, until the estimated loss has risen by 0.5 %.
//
// Rejected:
//   - Replacing one tree at a time. It was worse at the same cost.
//   - Fitting trees to the other members' residuals. Results were mixed, and far worse on one table.

// Trees are first built at firstTrees rows, and again whenever the row count has grown by the factor everyStep, the
// fourth root of 2. Once the row buffer is full, the factor is the square root of 2. Builds alternate between growing
// new trees and refitting their leaves.
const (
	firstTrees = 200
	everyStep  = 1.189207115002721
)

// mostSeen bounds the row counts in a decoded state, so that arithmetic on them cannot overflow.
const mostSeen = 1 << 56

// treeSchedule decides when trees are built, and holds their training rows. Snapshots include this part of the state;
// versions do not.
type treeSchedule struct {
	recentRowBuffer
	due   int64 // row count (recentRowBuffer.seen) at which the next build starts
	steps int64 // number of builds so far
	begun int64 // row count at which the pending build started; 0 if no build is pending
	made  int64 // row count at which the build of the active trees started; 0 if unknown
	ended int64 // number of partitions whose last batch was merged

	// born is the row count (recentRowBuffer.seen) from which the job's age is measured. After a warm start it differs from
	// learnedState.born, because recentRowBuffer.seen then differs from the number of rows learned.
	born int64
	paid int64 // row count up to which the budget for resetting the job's age is spent (job_age_reset.go)
	rise lossRiseDetector

	correlations []residualAutocorrelation // autocorrelation of the trees' residuals, indexed by class
	growth       *forestBuilder            // pending build; nil if none has been started
}

func newTreeSchedule(p *paramLayout) treeSchedule {
	return treeSchedule{recentRowBuffer: *newRecentRowBuffer(p), due: firstTrees, correlations: make([]residualAutocorrelation, p.classes)}
}

func (s *treeSchedule) encodeOrDecode(c *codec) {
	c.int64(&s.due)
	c.int64(&s.steps)
	c.int64(&s.begun)
	c.int64(&s.made)
	c.int64(&s.ended)
	if c.aged {
		c.int64(&s.born)
		c.int64(&s.paid)
		s.rise.encodeOrDecode(c)
	}
	for k := range s.correlations {
		s.correlations[k].encodeOrDecode(c)
	}
	s.recentRowBuffer.encodeOrDecode(c)
	if c.err == nil && (s.due > mostSeen || s.seen > mostSeen) {
		c.err = corruptError("the row count is out of range")
	}
	if c.err == nil && (s.born < 0 || s.born > s.seen || s.due <= s.born || s.begun > 0 && s.begun <= s.born || s.paid > 2*mostSeen || s.rise.rows < 0 || s.rise.blocks < 0) {
		c.err = corruptError("the job's age is out of range")
	}
	if c.err == nil && (s.begun < 0 || s.begun > s.seen || s.begun > 0 && s.seen-s.begun > int64(s.activationDelayRows()) || s.made < 0 || s.made > s.seen || s.steps < 0 || s.due <= 0) {
		c.err = corruptError("the tree schedule refers to rows that are not stored")
	}
}

// activationDelayRows returns the number of rows between the start of a build and the activation of its trees. It depends only on row
// counts, not on the time that the build takes.
func (s *treeSchedule) activationDelayRows() int {
	return int(min(s.begun-s.born, int64(s.trainingRowCount()))) / 8
}

// startDueTrees starts building trees in the background if a build is due.
func (l *learnedState) startDueTrees() {
	s := &l.schedule
	if s.begun == 0 && s.seen >= s.due && !l.sleep.trees {
		s.begun = s.seen
	}
	if s.begun == 0 || s.growth != nil {
		return
	}
	g := l.prepareForestBuild(s.begun, s.trainingRowCount(), l.plan.periodicTreeBudget)
	g.anew, g.done, g.dropped = s.steps%2 == 0, make(chan struct{}), make(chan struct{})
	s.growth = g
	go func() {
		defer close(g.done)
		g.buildForests()
	}()
}

// prepareForestBuild prepares a build of new trees. It trains on the rows just before the position next, and the argument most
// limits their number.
func (l *learnedState) prepareForestBuild(next int64, most int, by func(rows int) treeWorkBudget) *forestBuilder {
	n := min(next-l.schedule.born, int64(most))
	g := &forestBuilder{recentRowBuffer: l.schedule.recentRowBuffer, first: next - n, next: next, anew: true, effort: by(int(n)), old: l.grown.forests}
	if made := l.schedule.made; made > 0 {
		g.unseen = int(min(n, next-made))
	}
	if g.old == nil {
		g.old = make([]forest, l.plan.classes)
	}
	for k := range l.heads {
		g.offs = append(g.offs, l.heads[k].off)
	}
	return g
}

// activateForests makes forests the active trees. If relearn is true, it also raises the variances of the ensembles' weights.
func (l *learnedState) activateForests(forests []forest, relearn bool) {
	for k := range forests {
		if len(forests[k].leaves) == 0 {
			continue
		}
		if first := l.grown.forClass(k) == nil; (first || relearn) && !l.sleep.trees {
			l.heads[k].now.prepareForTrees(first, boosted+1)
			l.classes[k].served.prepareForTrees(first, boosted)
		}
	}
	if slices.ContainsFunc(forests, func(f forest) bool { return len(f.leaves) > 0 }) {
		l.grown.set(l.plan, forests)
	}
}

// activateDueTrees waits for the pending trees and activates them, if adding the given number of rows would pass their
// activation point.
func (l *learnedState) activateDueTrees(rows int) {
	s := &l.schedule
	if s.begun == 0 || s.seen+int64(rows) <= s.begun+int64(s.activationDelayRows()) {
		return
	}
	l.startDueTrees()
	<-s.growth.done
	l.activateForests(s.growth.forests, s.steps%4 == 0)
	s.growth, s.begun, s.made = nil, 0, s.begun
	s.steps++
	s.scheduleNextBuild()
}

// scheduleNextBuild sets the row at which the next build starts.
func (s *treeSchedule) scheduleNextBuild() {
	by := everyStep
	if s.seen-s.born > int64(s.trainingRowCount()) {
		by *= everyStep
	}
	for s.due <= s.seen {
		next := s.born + int64(float64(s.due-s.born)*by) + 1
		s.due = min(next, s.seen+maxTreeInterval)
	}
}

// prepareForTrees prepares an ensemble for new trees. The argument at is the index of the trees' score among the
// ensemble's inputs. The first trees get half of the total weight. The covariance is multiplied by up to 4, so that the
// weights adapt quickly to the new trees.
func (s *newtonSolver) prepareForTrees(first bool, at int) {
	n, most := len(s.w), 0.0
	if first {
		for i := range s.w[1:] {
			s.w[1+i] /= 2
		}
		s.w[at] = 0.5
	}
	for i := range n {
		most = max(most, s.p[i*n+i])
	}
	by := 4.0
	if most > 0 {
		by = min(by, mixVariance/most)
	}
	for i := range s.p {
		s.p[i] *= by
	}
}
