package auto

import "math"

// pruneAt is the age, in rows, at which a job with trees drops unhelpful pairs. Each pair costs one table row access
// per example, and pairs of high-cardinality columns dominate the training time of a long stream.
const pruneAt = 1 << 17

// pruneLoss is the largest fraction of the loss that the dropped pairs together may have saved.
const pruneLoss = 0.005

// isPairPruned reports whether a column pair was pruned from the model. Such a pair is marked by naming the same column
// twice.
func isPairPruned(pair [2]int32) bool { return pair[0] == pair[1] }

// pruneColumnPairs drops pairs by backward elimination. Removing an input with weight w and variance P from the pairs learner
// would have raised its total loss by w²/2P, after refitting the other weights. share is the fraction of the loss that may be given up.
func (l *learnedState) pruneColumnPairs(share float64) {
	allowed := 0.0
	for k := range l.classes {
		loss := l.schedule.correlations[k].squares / correlationRows / 2
		if !l.plan.regression {
			// Convert the squared error to log loss. The factor is their ratio for a fair coin, which is the smallest
			// possible ratio.
			loss *= 8 * math.Ln2
		}
		allowed += share * loss * float64(l.rows-l.born)
	}
	for {
		weakest, least := -1, allowed
		for at, pair := range l.pairs[:l.chosen] {
			cost := 0.0
			for k := range l.classes {
				s, sd := &l.classes[k].pairs, l.heads[k].sd
				cost += s.w[2+at] * s.w[2+at] / (2 * sd * sd * s.p[(2+at)*(headSize+1)])
			}
			if !isPairPruned(pair) && cost >= 0 && cost < least {
				weakest, least = at, cost
			}
		}
		if weakest < 0 {
			return
		}
		allowed -= least
		l.prunePair(weakest)
		l.choice++
	}
}

// prunePair drops the pair at a position.
func (l *learnedState) prunePair(at int) {
	l.pairs[at][1] = l.pairs[at][0]
	for k := range l.classes {
		l.classes[k].pairs.removeInput(2+at, l.scratch[:headSize])
	}
}

// removeInput permanently sets weight i to 0, and refits the other weights. px [n] is scratch memory.
func (s *newtonSolver) removeInput(i int, px []float64) {
	n := len(s.w)
	root := math.Sqrt(s.p[i*n+i])
	for j := range px {
		px[j] = s.p[i*n+j] / root
	}
	addScaled(s.w, -s.w[i]/root, px)
	for j := range n {
		addScaled(s.p[j*n:(j+1)*n], -px[j], px)
	}
	s.resetInput(i, 0)
}
