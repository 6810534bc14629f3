package auto

import "math"

// An old job adapts slowly: its trees are regrown at long intervals, its solvers are sure of their weights, and its pairs are fixed. So a
// rise of the loss renews it. These schedules go by the job's age, the rows since born, and a renewal sets the age back to youngRows.

const (
	youngRows = 8192
	// A job earns one renewal per renewEvery rows, and saves up to renewSaved. That bounds the cost on streams that change all the time.
	renewEvery = 1 << 19
	renewSaved = 4
	// Pairs are chosen twice after a renewal, so many rows later.
	againFirst, againLast = 4096, 20480
	// longestSeason is the most rows between two makings of trees. It covers changes that do not raise the loss.
	longestSeason = 1 << 20
)

// rise detects that the loss has risen. It is a CUSUM over the mean squared miss of the served mix in blocks of rows.
type rise struct {
	sum            float64 // of the current block
	rows           int64   // of the current block
	blocks         int64
	mean, variance float64 // of recent blocks
	excess         float64 // in standard deviations
}

const (
	riseRows   = 1024 // of a block, at least
	riseMemory = 32   // blocks that mean and variance remember
	riseLimit  = 6    // the excess at which the loss has risen
	riseMost   = 4    // standard deviations that one block counts at most
	riseLeast  = 0.01 // the least standard deviation, as a share of the mean
)

// count ends a batch, whose misses were added to sum. It reports whether the loss has risen.
func (r *rise) count(rows int) bool {
	if r.rows += int64(rows); r.rows >= riseRows {
		d := r.sum/float64(r.rows) - r.mean
		r.sum, r.rows = 0, 0
		if r.blocks++; r.blocks > riseMemory/4 {
			sd := max(math.Sqrt(r.variance), riseLeast*r.mean, 1e-300)
			d = clip(d, riseMost*sd)
			r.excess = max(0, r.excess+d/sd-1)
		}
		n := float64(min(r.blocks, riseMemory))
		r.mean += d / n
		r.variance += (d*d*(1-1/n) - r.variance) / n
	}
	return r.excess >= riseLimit
}

func (r *rise) walk(c *codec) {
	for _, f := range []*float64{&r.sum, &r.mean, &r.variance, &r.excess} {
		c.float(f)
	}
	c.whole(&r.rows)
	c.whole(&r.blocks)
}

// renew makes the job young again, if it is old and has a renewal left. While trees are being made it does nothing, and the next batch
// calls it again.
func (l *learned) renew() {
	s := &l.seasons
	age := s.seen - s.born
	if s.begun != 0 {
		return
	}
	if age < max(int64(s.window()), 2*youngRows) || s.paid > s.seen+(renewSaved-1)*renewEvery {
		s.rise.excess = 0
		return
	}
	s.rise, s.born, l.born = rise{}, s.seen-youngRows, l.rows-youngRows
	s.due, s.paid = s.seen+youngRows/8, max(s.paid, s.seen)+renewEvery
	s.steps += s.steps % 2 // the next trees are grown anew
	inputs := float64(l.plan.inputs)
	for k := range l.classes { // a solver forgets, so it is no older than its inputs / forget
		c := &l.classes[k]
		c.slow.doubt(min(float64(age), inputs/forget)/youngRows, 2/inputs)
		c.pairs.doubt(min(float64(age), headSize/forget)/youngRows, 0.1)
	}
	clear(l.gains)
	l.next, l.gather = l.rows+againFirst, l.rows+againLast
}
