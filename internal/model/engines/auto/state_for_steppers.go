package auto

import (
	"math"

	"github.com/tidemill/tidemill/internal/input/series"
)

// # Stored form: public, and the beginning of the whole
//
//	field              type            meaning
//	format             u64             1
//	rows               u64             number of rows learned so far
//	weight             f64             weight of an average row
//	low, mean, invert  N f64 each      for each numeric column: 1 once it has had two different values; its mean; 1 / its standard
//	                                   deviation
//	edges              N · 17 f32      quantiles of recent values
//	choice, chosen     u64 each        number of times that column pairs were chosen; number of current pairs
//	pairs              chosen · 2 u64  column indexes, numeric columns first; a dropped pair has the same column twice. The number of
//	                                   columns stands for a constant, whose hash is 0
//	head, K times      7 f64           offset that is subtracted from labels; the labels' mean, its logit, their variance and standard
//	                                   deviation; least and greatest label
//	                   D f64, 30 f64   weights of the inputs; weights of the pairs
//	                   5 + 15 f64      online mix, which predicts the next row: weights, and upper triangle of the covariance
//	                   4 f64           served mix, which versions use

// stateForSteppers is the public part of the learned state: the part that steppers need to compute predictions and updates.
type stateForSteppers struct {
	plan        *paramLayout
	rows        int64     // number of rows learned so far
	perRowUntil int64     // row count up to which batches send single rows to the solvers instead of sums
	weight      float64   // average row weight; 0 until a row has a positive weight
	low         []float64 // stage of each dense number: 0 at first, 1 once it has two values, 2 once it has bucket edges
	mean        []float64 // mean of each dense number
	invert      []float64 // 1 / standard deviation of each dense number; 0 if the deviation is 0
	edges       []float32 // bucket edges, [numbers × (buckets+1)]: quantiles of recent values
	choice      int64     // number of times that the set of pairs has changed
	chosen      int       // number of column pairs that are in use
	pairs       [mostPairs][2]int32
	heads       []classFittedWeights // fitted weights and label statistics of each class
	grown       activeForests
	epoch       int64 // current epoch; used only with a label delay
	gather      int64 // row count up to which batches report each column's gain, after the job's age was reset
	// restarts holds the row count at which each column, and then each pair, last restarted, or 0. It is nil until the
	// first restart (column_reset.go).
	restarts []int64
	sleep    sleepState
	errors   *errorHistograms   // nil if the job has no quantiles
	blend    forecastBlendState // used only with series
	// past holds the weights of the base learners named slow and pairs as they were when the epoch began; nil without series.
	past []float64

	noise          *groupNoise      // nil unless paramLayout.groupNoise is set
	baselineErrors *errorHistograms // nil without scaled series
	newSeries      newSeriesLabels  // used only with scaled series
	near           *nearSteps       // nil unless paramLayout.nearSteps is set
}

// classFittedWeights holds the fitted weights and the label statistics of one class.
type classFittedWeights struct {
	// off is an offset that is subtracted from every label, and prior is the mean label after that. For classification,
	// odds is the logit of prior, info is the label variance, and sd is 1. For regression, odds is 0, info is 1, and sd
	// is the labels' standard deviation.
	off, prior, odds, info, sd float64
	least, greatest            float64 // smallest and largest label seen; regression only
	slow                       []float64
	pairs                      []float64                    // weights of the pairs learner, [headSize]
	now                        newtonSolver                 // online ensemble, with paramLayout.nowSize inputs
	served                     []float64                    // weights of the served ensemble, [paramLayout.servedSize]
	trusts                     [2]ensembleVsBaselineLogOdds // log odds of the online and the served ensemble against the baseline
}

func newStateForSteppers(p *paramLayout) *stateForSteppers {
	v := &stateForSteppers{
		plan: p, low: make([]float64, p.numbers), mean: make([]float64, p.numbers), invert: make([]float64, p.numbers),
		edges: make([]float32, p.numbers*(buckets+1)), heads: make([]classFittedWeights, p.classes),
	}
	if p.forecasts > 0 {
		v.past = make([]float64, p.inputs+headSize)
	}
	if p.quantiles {
		v.errors = new(errorHistograms)
	}
	if p.groupNoise {
		v.noise = newGroupNoise(p.noiseSlotCount())
	}
	if p.scaled {
		v.baselineErrors = new(errorHistograms)
	}
	if p.nearSteps {
		v.near = newNearSteps(p.distanceClasses, p.forecasts)
	}
	v.blend.errors = make(series.BlendErrorSums, series.BlendErrorSumsLen(p.forecasts))
	for k := range v.heads {
		h := &v.heads[k]
		h.slow, h.pairs, h.served, h.now = make([]float64, p.inputs), make([]float64, headSize), make([]float64, p.servedSize), newEnsemble(p.nowSize)
		h.trusts = [2]ensembleVsBaselineLogOdds{firstTrust, firstTrust}
	}
	return v
}

// mixVariance is the prior variance of an ensemble's weights.
const mixVariance = 0.05

// newEnsemble returns an untrained ensemble, which gives all weight to the slow learner.
func newEnsemble(n int) newtonSolver {
	s := newNewtonSolver(n, mixVariance, mixVariance)
	s.w[1] = 1
	return s
}

// encodeOrDecode reads or writes the view. Writing omits the trees if the reader already has them, which is the case if the
// argument known equals their fingerprint.
func (v *stateForSteppers) encodeOrDecode(c *codec, known uint64) {
	v.sleep.encodeOrDecode(v.plan, c)
	c.int64(&v.rows)
	c.int64(&v.perRowUntil)
	c.float(&v.weight)
	c.floats(v.low)
	c.floats(v.mean)
	c.floats(v.invert)
	c.floats32(v.edges)
	c.int64(&v.choice)
	c.boundedCount(&v.chosen, mostPairs)
	for i := range v.chosen {
		for side := range v.pairs[i] {
			n := int(v.pairs[i][side])
			c.boundedCount(&n, int(v.plan.constantColumn()))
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
		h.now.encodeOrDecode(c)
		c.floats(h.served)
		for i := range h.trusts {
			c.float((*float64)(&h.trusts[i]))
		}
	}
	if v.plan.hasLabelDelay() {
		c.int64(&v.epoch)
	}
	c.floats(v.past)
	if c.aged {
		c.int64(&v.gather)
	}
	v.encodeOrDecodeColumnResets(c)
	if v.plan.parts > boosted {
		v.grown.encodeOrDecode(v.plan, c, known)
	}
}

// distributionPosition is the position of a number within its column's distribution.
type distributionPosition struct {
	code int // bucket of the number
	// z is the standardized value, rank is the scaled position among the bucket edges, and blank is 1 if the value is
	// missing.
	z, rank, blank float64
}

// positionInDistribution returns the position of x in column j, given the result of countEdgesBelow for it. x may be NaN or infinite.
func (v *stateForSteppers) positionInDistribution(j int, x float32, n edgesBelowValue) distributionPosition {
	switch {
	case x-x != 0: // x-x is non-zero only if x is NaN or infinite
		return distributionPosition{code: buckets, blank: 1}
	case v.low[j] == 0:
		return distributionPosition{code: buckets + 1}
	}
	p := distributionPosition{z: clipMagnitude((float64(x)-v.mean[j])*v.invert[j], maxDeviations)}
	if v.low[j] < 2 && !v.plan.plain {
		p.code = buckets + 1
		return p
	}
	edges := v.edges[j*(buckets+1) : (j+1)*(buckets+1)]
	below, upTo := int(n.below), int(n.upTo)
	var at float64
	switch {
	case below != upTo: // x equals one or more edges, so take their middle
		at = float64(below+upTo-1) / 2
	case below == 0:
	case below == buckets+1:
		at = buckets
	default:
		from, to := float64(edges[below-1]), float64(edges[below])
		at = float64(below-1) + (float64(x)-from)/(to-from)
	}
	p.rank = (at/buckets - 0.5) * 3.46 // scales uniformly distributed ranks to a standard deviation of 1
	p.code = min(buckets-1, int(at))
	return p
}

// maxAbsScore returns the largest allowed magnitude of a score.
func (p *paramLayout) maxAbsScore() float64 {
	if p.regression {
		return math.MaxFloat64
	}
	return 12
}

// residualAndHessian returns the difference between label y and the prediction for score, and the Hessian of the loss at that
// score.
func (p *paramLayout) residualAndHessian(score, y float64) (g, h float64) {
	if p.regression {
		return y - score, 1
	}
	q := sigmoid(score)
	return y - q, max(q*(1-q), 1e-4)
}

// trainingTarget returns the training target of learner k for a label, before classFittedWeights.off is subtracted.
func (p *paramLayout) trainingTarget(label float32, k int) float64 {
	if p.classes == 1 {
		return float64(label)
	}
	if int(label) == k {
		return 1
	}
	return 0
}

// mixClipRows is the number of rows after which the ensembles' limit on residuals grows by one standard deviation (see
// clipResidual).
const mixClipRows = 50

// clipResidual limits a regression residual before a solver uses it. This keeps one row from upsetting weights that
// were fitted to few rows, or to labels with less variance. The limit starts at five standard deviations and grows with
// the rows seen. The argument reach is the number of rows that adds one standard deviation.
func (p *paramLayout) clipResidual(miss, sd float64, rows int64, reach int) float64 {
	if !p.regression || p.plain {
		return miss
	}
	return clipMagnitude(miss, sd*(5+float64(rows)/float64(reach)))
}
