package auto

// end counts the last batch of a partition. After those of all partitions comes the job's last version, which no newer one will replace.
// So the trees are grown once more, of all rows that are kept, and the served mix leans to them until another row is learned.
func (l *learned) end() {
	s := &l.seasons
	if s.ended++; s.ended < int64(l.plan.ends) {
		return
	}
	if l.plan.embargo() { // the last version uses all labels
		l.nextEpoch()
	}
	if s.ended = 0; s.steps == 0 && s.seen < s.due { // too few rows for any trees
		return
	}
	if s.growth != nil {
		<-s.growth.done // it reads rows that a job which goes on from here overwrites
	}
	by := l.plan.final
	if s.seen > 4*int64(s.room) { // the other parts know far more rows than the trees, so more work on these gains little
		by = l.plan.usual
	}
	g := l.newGrowth(s.seen, s.room, by)
	if l.plan.renews {
		g.effort.reach = min(g.effort.reach, s.reachInRuns())
	}
	g.run()
	l.adopt(g.forests, false)
	s.growth, s.begun, s.made = nil, 0, s.seen
	s.steps += 2 - s.steps%2 // the next trees are grown anew
	s.schedule()
	for k := range l.classes {
		if l.grown.of(k) != nil {
			l.classes[k].lean = s.echoes[k].lean()
			l.publish(k)
		}
	}
}

// reachInRuns bounds the reach of a job's last trees. Where residuals come in runs, each run is closer to one observation than to many.
// Early stopping then goes too far, since its rows follow the trained ones at once, and the trees learn single runs by heart.
func (s *seasons) reachInRuns() float64 {
	lean := 0.0
	for k := range s.echoes {
		lean += s.echoes[k].lean() / float64(len(s.echoes))
	}
	return finalReach * (1 - lean) / (1 - leastLean)
}

// The bounds of echo.lean.
const leastLean, mostLean = 0.1, 0.8

// echo is the autocorrelation of the trees' residuals. It is 0 where rows are independent. Where they come in runs, the parts that learn
// from every row follow each run. That helps them with the next row, by which the mix weighs them, and not with rows that come long after.
type echo struct {
	last           float64 // mean of the last misses
	cross, squares float64 // sums of miss · last and of miss², in which old rows fade
}

const (
	echoRows = 32      // that last is the mean of
	echoFade = 1 << 15 // rows that the sums remember
)

func (e *echo) add(miss float64) {
	e.cross += miss*e.last - e.cross/echoFade
	e.squares += miss*miss - e.squares/echoFade
	e.last += (miss - e.last) / echoRows
}

// lean returns the share of the last version's mix that goes over to the trees. Some always does: the mix has only seen trees that
// lacked the newest rows.
func (e *echo) lean() float64 {
	if !(e.squares > 0 && e.cross > 0) {
		return leastLean
	}
	return min(leastLean+3*e.cross/e.squares, mostLean)
}

func (e *echo) walk(c *codec) {
	c.float(&e.last)
	c.float(&e.cross)
	c.float(&e.squares)
}

// leaning returns the weights of the served mix with a share of them moved to the trees.
func leaning(w []float64, share float64) []float64 {
	out := make([]float64, len(w))
	add(out, 1-share, w)
	out[boosted] += share
	return out
}
