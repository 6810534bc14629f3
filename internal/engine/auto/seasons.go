package auto

import "slices"

// Trees are made when there are so many rows, and again whenever there are the fourth root of two times as many, or the root once more
// rows came than are kept: all are grown anew, and the next time they only get new leaves.
const (
	firstTrees = 200
	everyStep  = 1.189207115002721
)

// mostSeen bounds how many rows a state may say that there were, so that what is reckoned with them does not overflow.
const mostSeen = 1 << 56

// seasons is the making of trees: when, and of what. It is the part of the state that versions do not have.
type seasons struct {
	lastRows
	due   int64 // row, as recent counts them, from which trees are made next
	steps int64 // how often they were
	begun int64 // rows that those which are being made are made of the last of; 0: none are
	made  int64 // the same of the trees in force; 0: it is not known
	ended int64 // partitions whose last batch came

	born int64 // row from which the job's age counts; after a warm start it differs from learned.born, as seen does from rows
	paid int64 // row up to which renewals have used the budget
	rise rise

	echoes []echo  // by class
	growth *growth // that makes them
}

func newSeasons(p *plan) seasons {
	return seasons{lastRows: *newLastRows(p), due: firstTrees, echoes: make([]echo, p.classes)}
}

func (s *seasons) walk(c *codec) {
	c.whole(&s.due)
	c.whole(&s.steps)
	c.whole(&s.begun)
	c.whole(&s.made)
	c.whole(&s.ended)
	if c.aged {
		c.whole(&s.born)
		c.whole(&s.paid)
		s.rise.walk(c)
	}
	for k := range s.echoes {
		s.echoes[k].walk(c)
	}
	s.lastRows.walk(c)
	if c.err == nil && (s.due > mostSeen || s.seen > mostSeen) {
		c.err = corrupt("there were more rows than there can be")
	}
	if c.err == nil && (s.born < 0 || s.born > s.seen || s.due <= s.born || s.begun > 0 && s.begun <= s.born || s.paid > 2*mostSeen || s.rise.rows < 0 || s.rise.blocks < 0) {
		c.err = corrupt("the job's age is impossible")
	}
	if c.err == nil && (s.begun < 0 || s.begun > s.seen || s.begun > 0 && s.seen-s.begun > int64(s.lag()) || s.made < 0 || s.made > s.seen || s.steps < 0 || s.due <= 0) {
		c.err = corrupt("trees of rows that are not there")
	}
}

// lag is how many rows come before trees are in force that are being made. It follows from rows alone, and not from how long that takes.
func (s *seasons) lag() int { return int(min(s.begun-s.born, int64(s.window()))) / 8 }

// begin has trees made, if they are due, beside whatever goes on.
func (l *learned) begin() {
	s := &l.seasons
	if s.begun == 0 && s.seen >= s.due {
		s.begun = s.seen
	}
	if s.begun == 0 || s.growth != nil {
		return
	}
	g := l.newGrowth(s.begun, s.window(), l.plan.usual)
	g.anew, g.done = s.steps%2 == 0, make(chan struct{})
	s.growth = g
	go func() {
		defer close(g.done)
		g.run()
	}()
}

// newGrowth prepares growing trees anew of up to most rows before next.
func (l *learned) newGrowth(next int64, most int, by func(rows int) effort) *growth {
	n := min(next-l.seasons.born, int64(most))
	g := &growth{lastRows: l.seasons.lastRows, first: next - n, next: next, anew: true, effort: by(int(n)), old: l.grown.forests}
	if made := l.seasons.made; made > 0 {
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

// adopt puts forests in force. With relearn, the mixes become less sure of their weights.
func (l *learned) adopt(forests []forest, relearn bool) {
	for k := range forests {
		if len(forests[k].leaves) == 0 {
			continue
		}
		if first := l.grown.of(k) == nil; first || relearn {
			l.heads[k].now.meet(first, boosted+1)
			l.classes[k].served.meet(first, boosted)
		}
	}
	if slices.ContainsFunc(forests, func(f forest) bool { return len(f.leaves) > 0 }) {
		l.grown.set(l.plan, forests)
	}
}

// before puts trees in force whose time has come once so many rows are added.
func (l *learned) before(rows int) {
	s := &l.seasons
	if s.begun == 0 || s.seen+int64(rows) <= s.begun+int64(s.lag()) {
		return
	}
	l.begin()
	<-s.growth.done
	l.adopt(s.growth.forests, s.steps%4 == 0)
	s.growth, s.begun, s.made = nil, 0, s.begun
	s.steps++
	s.schedule()
}

// schedule sets the row at which trees are made next.
func (s *seasons) schedule() {
	by := everyStep
	if s.seen-s.born > int64(s.window()) {
		by *= everyStep
	}
	for s.due <= s.seen {
		next := s.born + int64(float64(s.due-s.born)*by) + 1
		if s.plan.renews {
			next = min(next, s.seen+longestSeason)
		}
		s.due = next
	}
}

// meet prepares a mix for new trees, whose score is its input at: the first have half a say, and what was learned of older ones counts a quarter.
func (s *solver) meet(first bool, at int) {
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
