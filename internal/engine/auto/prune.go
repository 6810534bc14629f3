package auto

import "math"

// A job with trees drops unhelpful pairs when its age reaches pruneAt rows. A pair costs a table row for every example, and those of columns
// with many values are most of the time that a long stream takes.
const pruneAt = 1 << 17

// pruneLoss is the share of the loss that dropped pairs may have saved together.
const pruneLoss = 0.005

// dropped reports whether a pair's place is empty: then it names one column twice.
func dropped(pair [2]int32) bool { return pair[0] == pair[1] }

// prune is backward elimination. Without its input i the pair head would have lost w²/2P more, over all rows, once the other weights
// have made up for it.
func (l *learned) prune() {
	allowed := 0.0
	for k := range l.classes {
		loss := l.seasons.echoes[k].squares / echoFade / 2
		if !l.plan.regression {
			loss *= 8 * math.Ln2 // the log loss of a fair coin, by its squared miss; that of any other is more
		}
		allowed += pruneLoss * loss * float64(l.rows-l.born)
	}
	for {
		weakest, least := -1, allowed
		for at, pair := range l.pairs[:l.chosen] {
			cost := 0.0
			for k := range l.classes {
				s, sd := &l.classes[k].pairs, l.heads[k].sd
				cost += s.w[2+at] * s.w[2+at] / (2 * sd * sd * s.p[(2+at)*(headSize+1)])
			}
			if !dropped(pair) && cost >= 0 && cost < least {
				weakest, least = at, cost
			}
		}
		if weakest < 0 {
			return
		}
		allowed -= least
		l.pairs[weakest][1] = l.pairs[weakest][0]
		for k := range l.classes {
			l.classes[k].pairs.without(2+weakest, l.scratch[:headSize])
		}
		l.choice++
	}
}

// without sets weight i to 0 for good, and the others to what fits best then. px [n] is scratch memory.
func (s *solver) without(i int, px []float64) {
	n := len(s.w)
	root := math.Sqrt(s.p[i*n+i])
	for j := range px {
		px[j] = s.p[i*n+j] / root
	}
	add(s.w, -s.w[i]/root, px)
	for j := range n {
		add(s.p[j*n:(j+1)*n], -px[j], px)
	}
	s.renew(i, 0)
}
