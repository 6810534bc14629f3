package auto

import "math"

// An old job adapts slowly: its trees are regrown at long intervals, its solvers have small variances, and its pairs
// are fixed. These schedules depend on the job's age, which is the number of rows learned since the row count in the
// field born. A rise of the loss triggers a renewal, which sets the age back to youngRows.
//
// # Renewal
//
// Rejected:
//   - A short memory for all label averages. It costs 1.6 % in loss where the effects of ids have not changed.
//   - Subtracting from the old rows. Several batches of one round would each subtract, and rare ids would be missed.
//
// Limits. A column whose effects change only in part keeps its averages. So does a column that had no effect before; the solvers must then
// amplify its small averages.

const (
	youngRows = 8192
	// A renewal resets a job's age so that it adapts quickly. A job earns one renewal per renewEvery rows, and can save
	// up to renewSaved of them. That bounds the cost on streams that change all the time.
	renewEvery = 1 << 19
	renewSaved = 4
	// After a job's age is reset, its column pairs are chosen again twice: after againFirst rows, and after againLast
	// rows.
	againFirst, againLast = 4096, 20480
	// maxTreeInterval is the maximum number of rows between two builds of the trees. It covers changes that do not
	// raise the loss.
	maxTreeInterval = 1 << 20
)

// lossRiseDetector detects an increase of the loss. It is a CUSUM over the served ensemble's mean squared error in blocks of rows.
type lossRiseDetector struct {
	sum            float64 // sum of squared errors in the current block
	rows           int64   // number of rows in the current block
	blocks         int64
	mean, variance float64 // mean and variance of the error of recent blocks
	excess         float64 // CUSUM statistic, in standard deviations
}

const (
	riseRows   = 1024 // minimum number of rows in a block
	riseMemory = 32   // number of recent blocks that count for mean and variance
	riseLimit  = 6    // CUSUM statistic at which the detector fires
	riseMost   = 4    // maximum contribution of one block, in standard deviations
	riseLeast  = 0.01 // minimum standard deviation, as a fraction of the mean
)

// endBatch records the end of a batch, whose squared errors the caller has added to the field sum. It reports whether the
// loss has risen.
func (r *lossRiseDetector) endBatch(rows int) bool {
	if r.rows += int64(rows); r.rows >= riseRows {
		d := r.sum/float64(r.rows) - r.mean
		r.sum, r.rows = 0, 0
		if r.blocks++; r.blocks > riseMemory/4 {
			sd := max(math.Sqrt(r.variance), riseLeast*r.mean, 1e-300)
			d = clipMagnitude(d, riseMost*sd)
			r.excess = max(0, r.excess+d/sd-1)
		}
		n := float64(min(r.blocks, riseMemory))
		r.mean += d / n
		r.variance += (d*d*(1-1/n) - r.variance) / n
	}
	return r.excess >= riseLimit
}

func (r *lossRiseDetector) encodeOrDecode(c *codec) {
	for _, f := range []*float64{&r.sum, &r.mean, &r.variance, &r.excess} {
		c.float(f)
	}
	c.int64(&r.rows)
	c.int64(&r.blocks)
}

// resetJobAge resets the job's age to youngRows, if the job is old enough and has renewal budget left. While trees are being
// built it does nothing, and the next batch calls it again.
func (l *learnedState) resetJobAge() {
	s := &l.schedule
	age := s.seen - s.born
	if s.begun != 0 {
		return
	}
	if age < max(int64(s.trainingRowCount()), 2*youngRows) || s.paid > s.seen+(renewSaved-1)*renewEvery {
		s.rise.excess = 0
		return
	}
	l.wakeEverything()
	s.rise, s.born, l.born = lossRiseDetector{}, s.seen-youngRows, l.rows-youngRows
	s.due, s.paid = s.seen+youngRows/8, max(s.paid, s.seen)+renewEvery
	s.steps += s.steps % 2 // the next build grows new trees instead of refitting leaves
	inputs := float64(l.plan.inputs)
	// Raise the solvers' variances to those of a young job. A solver forgets old rows, so its effective age is at most
	// its number of inputs divided by its forgetting rate.
	for k := range l.classes {
		c := &l.classes[k]
		c.slow.inflateVariance(min(float64(age), inputs/forget)/youngRows, 2/inputs)
		c.pairs.inflateVariance(min(float64(age), headSize/forget)/youngRows, 0.1)
	}
	clear(l.gains)
	l.next, l.gather = l.rows+againFirst, l.rows+againLast
}
