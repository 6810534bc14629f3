package auto

// markPartitionEnded records that a partition's last batch was merged. Once all partitions have ended, the job makes its
// final version. For that version the trees are regrown from all retained rows, and the served ensemble shifts weight
// to them until another row is learned.
func (l *learnedState) markPartitionEnded() {
	s := &l.schedule
	if s.ended++; s.ended < int64(l.plan.ends) {
		return
	}
	if l.plan.hasLabelDelay() { // begin a new epoch, so that the last version uses all labels
		l.advanceLabelDelayEpoch()
	}
	s.ended = 0
	if s.steps == 0 && s.seen < s.due || l.sleep.trees { // too few rows to grow any trees, or trees gain nothing
		return
	}
	if s.growth != nil {
		close(s.growth.dropped)
		<-s.growth.done // wait for the pending growth, because it reads rows that a resumed job would overwrite
	}
	by := l.plan.finalTreeBudget
	if s.seen > 4*int64(s.capacity) { // the other base learners have seen far more rows than the trees, so extra work on the trees gains little
		by = l.plan.periodicTreeBudget
	}
	g := l.prepareForestBuild(s.seen, s.capacity, by)
	g.effort.totalRate = min(g.effort.totalRate, s.finalLearningRateLimit())
	g.buildForests()
	l.activateForests(g.forests, false)
	s.growth, s.begun, s.made = nil, 0, s.seen
	s.steps += 2 - s.steps%2 // the next build grows new trees instead of refitting leaves
	s.scheduleNextBuild()
	for k := range l.classes {
		if l.grown.forClass(k) != nil {
			l.classes[k].lean = s.correlations[k].weightFractionForTrees()
			l.updateClassWeights(k)
		}
	}
}

// finalLearningRateLimit returns the maximum total learning rate of a job's final trees. If residuals are autocorrelated, a run
// of similar rows is worth little more than one observation. Early stopping then stops too late, because its validation
// rows directly follow the training rows, and the trees memorize single runs.
func (s *treeSchedule) finalLearningRateLimit() float64 {
	lean := 0.0
	for k := range s.correlations {
		lean += s.correlations[k].weightFractionForTrees() / float64(len(s.correlations))
	}
	return finalTotalRate * (1 - lean) / (1 - leastLean)
}

// Bounds on the fraction of the final ensemble weight that moves to the trees (see residualAutocorrelation.weightFractionForTrees).
const leastLean, mostLean = 0.1, 0.8

// residualAutocorrelation estimates the autocorrelation of the trees' residuals. It is 0 if rows are independent. If similar
// rows come in runs, the online base learners track each run. That improves their prediction of the next row, by which
// the ensemble weights them, but not their predictions of much later rows.
type residualAutocorrelation struct {
	last           float64 // moving average of the recent residuals
	cross, squares float64 // exponentially decayed sums of each residual times the moving average, and of the squared residuals
}

const (
	recentResidualRows = 32      // time constant of the moving average, in rows
	correlationRows    = 1 << 15 // time constant of the decayed sums, in rows
)

func (e *residualAutocorrelation) add(miss float64) {
	e.cross += miss*e.last - e.cross/correlationRows
	e.squares += miss*miss - e.squares/correlationRows
	e.last += (miss - e.last) / recentResidualRows
}

// weightFractionForTrees returns the fraction of the final version's ensemble weight that moves to the trees. It is never 0, because the
// ensemble was fitted only to trees that lacked the newest rows.
func (e *residualAutocorrelation) weightFractionForTrees() float64 {
	if !(e.squares > 0 && e.cross > 0) {
		return leastLean
	}
	return min(leastLean+3*e.cross/e.squares, mostLean)
}

func (e *residualAutocorrelation) encodeOrDecode(c *codec) {
	c.float(&e.last)
	c.float(&e.cross)
	c.float(&e.squares)
}

// shiftWeightsToTrees returns the served ensemble's weights w with the fraction share moved to the trees.
func shiftWeightsToTrees(w []float64, share float64) []float64 {
	out := make([]float64, len(w))
	addScaled(out, 1-share, w)
	out[boosted] += share
	return out
}
