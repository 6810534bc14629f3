package auto

import "math"

// view is the public part of the state: what computing needs.
type view struct {
	plan   *plan
	rows   int64     // learned so far
	each   int64     // up to so many rows, solvers are told of every single one
	weight float64   // of an average row; 0 before any has one
	low    []float64 // [numbers]: 1 once a number has two values, 2 once it has edges, else 0
	mean   []float64 // [numbers]
	invert []float64 // [numbers]: 1 / standard deviation; 0 where there is none
	edges  []float32 // [numbers × (buckets+1)], the quantiles of recent values
	choice int64     // counts how often pairs were chosen
	chosen int       // pairs
	pairs  [mostPairs][2]int32
	heads  []head // by class
	grown  grown
	epoch  int64 // the current one, under an embargo
	gather int64 // after a renewal: the row up to which batches report the gains of columns
}

// head is what is solved for one class, with the scale of its labels.
type head struct {
	// Labels are y - off. prior is their mean, odds its logit and info its variance, as a binary label has them; of a regression
	// odds is 0, info 1, and sd the deviation, which is 1 otherwise.
	off, prior, odds, info, sd float64
	least, greatest            float64 // labels seen; of a regression
	slow                       []float64
	pairs                      []float64 // [headSize]
	now                        solver    // of the plan's nowSize
	served                     []float64 // [servedSize] of the plan
	trusts                     [2]trust  // in the mixes now and served
}

func newView(p *plan) *view {
	v := &view{
		plan: p, low: make([]float64, p.numbers), mean: make([]float64, p.numbers), invert: make([]float64, p.numbers),
		edges: make([]float32, p.numbers*(buckets+1)), heads: make([]head, p.classes),
	}
	for k := range v.heads {
		h := &v.heads[k]
		h.slow, h.pairs, h.served, h.now = make([]float64, p.inputs), make([]float64, headSize), make([]float64, p.servedSize), newMix(p.nowSize)
		h.trusts = [2]trust{firstTrust, firstTrust}
	}
	return v
}

// mixVariance is that of a mix's weights before any row.
const mixVariance = 0.05

// newMix returns the mix before any row: the slow part alone.
func newMix(n int) solver {
	s := newSolver(n, mixVariance, mixVariance)
	s.w[1] = 1
	return s
}

// walk leaves out the trees that known names.
func (v *view) walk(c *codec, known uint64) {
	c.whole(&v.rows)
	c.whole(&v.each)
	c.float(&v.weight)
	c.floats(v.low)
	c.floats(v.mean)
	c.floats(v.invert)
	c.floats32(v.edges)
	c.whole(&v.choice)
	c.count(&v.chosen, mostPairs)
	for i := range v.chosen {
		for side := range v.pairs[i] {
			n := int(v.pairs[i][side])
			c.count(&n, v.plan.columns-1)
			v.pairs[i][side] = int32(n)
		}
	}
	for k := range v.heads {
		h := &v.heads[k]
		for _, f := range []*float64{&h.off, &h.prior, &h.odds, &h.info, &h.sd, &h.least, &h.greatest} {
			c.float(f)
		}
		c.floats(h.slow)
		c.floats(h.pairs)
		h.now.walk(c)
		c.floats(h.served)
		for i := range h.trusts {
			c.float((*float64)(&h.trusts[i]))
		}
	}
	if v.plan.embargo() {
		c.whole(&v.epoch)
	}
	if c.aged {
		c.whole(&v.gather)
	}
	if v.plan.parts > boosted {
		v.grown.walk(v.plan, c, known)
	}
}

// place is where a number lies among its column's.
type place struct {
	code           int     // its bucket
	z, rank, blank float64 // standardized, position among the edges, 1 for a missing value
}

// locate finds the place of x, which may be no number, in column j.
func (v *view) locate(j int, x float32) place {
	switch {
	case x-x != 0: // NaN or infinite
		return place{code: buckets, blank: 1}
	case v.low[j] == 0:
		return place{code: buckets + 1}
	}
	p := place{z: clip((float64(x)-v.mean[j])*v.invert[j], furthest)}
	if v.low[j] < 2 && !v.plan.plain {
		p.code = buckets + 1
		return p
	}
	edges := v.edges[j*(buckets+1) : (j+1)*(buckets+1)]
	below, upTo := 0, 0 // edges below x, and those up to it
	for _, e := range edges {
		if e < x {
			below++
		}
		if e <= x {
			upTo++
		}
	}
	var at float64
	switch {
	case below != upTo: // in the middle of those that it is equal to
		at = float64(below+upTo-1) / 2
	case below == 0:
	case below == buckets+1:
		at = buckets
	default:
		from, to := float64(edges[below-1]), float64(edges[below])
		at = float64(below-1) + (float64(x)-from)/(to-from)
	}
	p.rank = (at/buckets - 0.5) * 3.46 // the deviation of evenly spread ranks is 1
	p.code = min(buckets-1, int(at))
	return p
}

// reach is how far scores may lie from 0.
func (p *plan) reach() float64 {
	if p.regression {
		return math.MaxFloat64
	}
	return 12
}

// miss returns how far a score lies from label y, and the information of a row there.
func (p *plan) miss(score, y float64) (g, h float64) {
	if p.regression {
		return y - score, 1
	}
	q := sigmoid(score)
	return y - q, max(q*(1-q), 1e-4)
}

// target is what learner k learns of a label, off not subtracted.
func (p *plan) target(label float32, k int) float64 {
	if p.classes == 1 {
		return float64(label)
	}
	if int(label) == k {
		return 1
	}
	return 0
}

// mixReach is the reach of a row on a mix.
const mixReach = 50

// bound returns how far a number was missed, as solvers take it: so many deviations that one row does not turn weights which
// few rows have made, or which were made while labels differed less. reach is the rows for each deviation beyond five.
func (p *plan) bound(miss, sd float64, rows int64, reach int) float64 {
	if !p.regression || p.plain {
		return miss
	}
	return clip(miss, sd*(5+float64(rows)/float64(reach)))
}
