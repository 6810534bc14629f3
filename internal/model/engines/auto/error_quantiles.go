package auto

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/input/series"
)

// A regression keeps histograms of its recent errors, from which any quantile of the label can be read. The errors are
// those of the served ensemble before it learns each row. A row counts in the histogram for the size of its prediction,
// because large predictions tend to have large errors.
//
// # Quantiles
//
// Histograms count the progressive errors, by the size of the prediction. The home shard counts, so the quantiles are exactly once like the
// rest of the state, and travel in versions, deltas and exports. Any level can be read, and levels never cross.
//
// The state halves every 2,000 rows, and faster in a young job, whose first errors are much larger than later ones. If consecutive errors
// are correlated, the quantiles are widened as Student's distribution is for a small sample. Without these two rules, the 95 % interval of
// the series of twelve weeks held 87 % of the labels instead of 91 %.
//
// Errors of the answers that clients got would be more exact, but they exist only in the judge, whose versions depend on the clock.
//
// With series, errors are counted in units of s^(3/16) · e^(13/16), and the size of a prediction is measured in them, because small counts
// have skewed errors. The baseline has histograms of its own. With many series the state halves more slowly, so that it spans about two
// weeks of days. With the last 2,000 rows alone, it would describe one weekday. Labels of 0 are one value, which histograms of errors blur.
// Their share is therefore counted by the size of the prediction, and quantiles below that share are 0.
//
// Errors are divided by a factor (group_noise.go) for each of a row's categories and buckets. Categories are hashed to 1,024 slots, so that
// thousands of groups blur. Fitting the factors jointly was rejected: the factor of the current week and the common unit then drift against
// each other, and the 80 % intervals of 2,000 series held 45 %.
//
// # Stored form: errors and series
//
// A reader accepts a state with or without this part. F is the number of simple forecasts, or 0 without series.
//
//   - 13, and F: 2 × u64
//   - rows counted: u64
//   - weight, mean absolute error, mean and variance of the predictions; the last error in units, and the means of its square and of its
//     product with the one before: 7 × f64
//   - counts of 8 histograms with 128 bins: 1024 × f32
//   - the blend: for each forecast, its squared errors, those of the long mean, and the weight: 3F × f64
//   - its event time; the weight, sum and minimum of the labels: u64, 3 × f64
//
// With series, the public state has the weights of the parts slow and pairs at the start of the epoch, as f64, after the epoch's number. A
// delta describes only the rows that are trained on. After its partition, it has the batch's blend, each row's base as f32, and each row's
// two scores by those weights as f32.

const (
	errorBins     = 128
	errorHalfLife = 2000 // number of rows in which the counts and the running means halve
	agedEvery     = 64   // number of rows between two agings of the counts
	pooledRows    = 16   // number of rows, spread like those of all histograms, that each histogram is smoothed with
	leastErrors   = 40   // number of rows before the first quantile
)

// sizeEdges separate the histograms. They are distances of a prediction from the mean prediction, in standard deviations.
var sizeEdges = [...]float64{-1.25, -0.75, -0.375, 0, 0.5, 1, 2}

// errorEdges are the edges of the bins, in units of the mean absolute error: sinh(i/8 − 8) / 16. The outer bins also
// take all errors beyond them.
var errorEdges = func() (edges [errorBins + 1]float64) {
	for i := range edges {
		x := float64(i)/8 - 8
		edges[i] = (kernel.Exp(x) - kernel.Exp(-x)) / 32
	}
	return edges
}()

// errorHistograms holds the histograms, and the running means that scale them.
type errorHistograms struct {
	rows           int64
	weight         float64 // total weight behind the running means
	unit           float64 // mean absolute error
	mean, variance float64 // of the predictions
	last           float64 // the previous error, in units
	square, cross  float64 // means of an error's square, and of its product with the previous error
	counts         [(len(sizeEdges) + 1) * errorBins]float32
	zeros          zeroShares // stored with the nearSteps, and empty in a job without them

	// stretch is the number of rows by which the half-life of a job with many series exceeds errorHalfLife. It is not stored.
	stretch float64
}

func (e *errorHistograms) encodeOrDecode(c *codec) {
	c.int64(&e.rows)
	c.float(&e.weight)
	c.float(&e.unit)
	c.float(&e.mean)
	c.float(&e.variance)
	c.float(&e.last)
	c.float(&e.square)
	c.float(&e.cross)
	c.floats32(e.counts[:])
}

// histogramIndex returns the index of the histogram for a prediction.
func (e *errorHistograms) histogramIndex(prediction float64) int {
	z := 0.0
	if e.variance > 0 {
		z = (prediction - e.mean) / math.Sqrt(e.variance)
	}
	at, _ := slices.BinarySearch(sizeEdges[:], z)
	return at
}

// add counts the error of one prediction.
func (e *errorHistograms) add(prediction, label, weight float64) {
	e.addMiss(e.histogramIndex(prediction), prediction, label-prediction, weight)
}

// addMiss counts an error in the histogram with the index size.
func (e *errorHistograms) addMiss(size int, prediction, miss, weight float64) {
	if !(weight > 0) || miss-miss != 0 {
		return
	}
	from := prediction - e.mean
	e.weight = e.weight*(1-math.Ln2/e.halfLife()) + weight
	share := weight / e.weight
	e.unit += share * (math.Abs(miss) - e.unit)
	e.mean += share * from
	e.variance += share * (from*(prediction-e.mean) - e.variance)

	bin := errorBins / 2
	if e.unit > 0 {
		bin, _ = slices.BinarySearch(errorEdges[1:errorBins], miss/e.unit)
		z := clipMagnitude(miss/e.unit, maxDeviations)
		e.square += share * (z*z - e.square)
		e.cross += share * (z*e.last - e.cross)
		e.last = z
	}
	e.counts[size*errorBins+bin] += float32(weight)
	e.rows++
	if e.rows%agedEvery != 0 {
		return
	}
	kept := float32(kernel.Exp(-math.Ln2 * agedEvery / min(errorHalfLife+e.stretch, 3*e.halfLife())))
	for i, count := range e.counts {
		e.counts[i] = count * kept
		if count < 1e-20 { // denormal numbers are slow
			e.counts[i] = 0
		}
	}
}

// quantile returns the error below which the given share of a histogram lies, in units.
func (e *errorHistograms) quantile(size int, level float64) float64 {
	var bins [errorBins]float64
	all := 0.0
	for i, count := range e.counts {
		bins[i%errorBins] += float64(count)
		all += float64(count)
	}
	total := 0.0
	for i := range bins {
		bins[i] = float64(e.counts[size*errorBins+i]) + pooledRows*bins[i]/all
		total += bins[i]
	}

	left := level * total
	for i, count := range bins {
		if count > 0 && left <= count {
			return errorEdges[i] + (errorEdges[i+1]-errorEdges[i])*left/count
		}
		left -= count
	}
	return errorEdges[errorBins]
}

// errorQuantiles reads the errors at some levels from the histograms. It reads each histogram once.
type errorQuantiles struct {
	histograms *errorHistograms
	levels     []float64
	known      [len(sizeEdges) + 1][]float64
}

// ofHistogram returns the errors at the levels, for the histogram with the index size.
func (q *errorQuantiles) ofHistogram(size int) []float64 {
	e := q.histograms
	for _, level := range q.levels[len(q.known[size]):] {
		q.known[size] = append(q.known[size], e.unit*e.smallSampleFactor()*e.quantile(size, level))
	}
	return q.known[size]
}

// Quantiles implements engine.QuantileStepper.
func (s *stepper) Quantiles(dst []float64, predictions []float32, levels []float64) {
	e, floor := s.view.errors, s.plan.minPrediction(s.view.minLabelSeen())
	errors := errorQuantiles{histograms: e, levels: levels}
	for i, p := range predictions {
		out := dst[i*len(levels):][:len(levels)]
		if e == nil || e.rows < leastErrors {
			for k := range out {
				out[k] = math.NaN()
			}
			continue
		}
		noise := s.noiseOfRow(i)
		for k, miss := range errors.ofHistogram(e.histogramIndex(float64(p))) {
			out[k] = max(float64(p)+noise*miss, floor)
		}
	}
}

// noiseOfRow returns the noise of the groups of row i in the last call of Derive, and of the further slots.
func (s *stepper) noiseOfRow(i int, further ...int) float64 {
	if !s.plan.groupNoise {
		return 1
	}
	s.slots = s.view.noiseSlots(append(s.slots[:0], further...), s.derived.Dense, s.treeCodes, i, s.counts)
	return s.view.noise.ofRow(s.view.noise.logProduct(s.slots))
}

// minLabelSeen returns the smallest label that a regression has seen.
func (v *stateForSteppers) minLabelSeen() float64 {
	if v.plan.forecasts > 0 {
		return v.blend.labels.least
	}
	return v.heads[0].least
}

// addToErrorHistograms adds a batch to the histograms. It must run before the served ensemble learns from the batch.
func (l *learnedState) addToErrorHistograms(d *stateUpdate) {
	p, h, update := l.plan, &l.heads[0], &d.heads[0]
	if p.scaled { // the histograms must span several steps, however many series there are
		l.errors.stretch = max(0, l.blend.errors.Rows()/8-errorHalfLife)
		l.baselineErrors.stretch = l.errors.stretch
	}
	if l.near != nil {
		l.near.forecastErrors.stretch = l.errors.stretch
	}
	for i := range d.rows {
		mix := p.servedEnsembleInputs(d, update, i, h.off)
		prediction := h.off + h.trusts[1].blendWithBaseline(p, update.prior, dot(l.classes[0].served.w, mix[:p.servedSize]))
		prediction, label := min(max(prediction, h.least), h.greatest), float64(d.labels[i])
		switch {
		case p.scaled:
			l.addScaledErrors(d, i, prediction)
		case p.groupNoise:
			l.addErrorWithGroupNoise(d, i, l.errors.histogramIndex(prediction), prediction, label-prediction)
		case p.forecasts > 0:
			base := float64(d.bases[i])
			l.errors.add(max(base+l.errors.learnerScoreShrinkage()*prediction, p.minPrediction(l.minLabelSeen())), label+base, d.weights[i])
		default:
			l.errors.add(prediction, label, d.weights[i])
		}
	}
}

// addErrorWithGroupNoise counts the error of row i of a batch in the histogram with the index size, relative to the noise of its
// groups and of the further slots, and learns that noise. It returns the noise that the row had.
func (l *learnedState) addErrorWithGroupNoise(d *stateUpdate, i, size int, prediction, miss float64, further ...int) (noise float64) {
	l.counts = resizeSlice(l.counts, l.plan.numbers)
	l.slots = l.noiseSlots(append(l.slots[:0], further...), d.numbers, d.codes, i, l.counts)
	e, weight, logProduct := l.errors, d.weights[i], l.noise.logProduct(l.slots)
	noise = l.noise.ofRow(logProduct)
	relative := miss / noise
	if e.rows >= leastErrors && e.unit > 0 && weight > 0 && isFinite(miss) {
		l.noise.addToSlots(l.slots, math.Abs(miss), weight, weight*e.effectiveSampleSizeRatio(), e.halfLife())
		l.noise.fitPower(logProduct, math.Abs(relative)/e.unit, weight, e.halfLife())
	}
	e.addMiss(size, prediction, relative, weight)
	return noise
}

// encodeOrDecodeGroupNoise reads or writes the noise of groups and the state of scaled series, which precede the histograms if
// the job has them. As with those, a state from another job may lack them, or have them in vain.
func (v *stateForSteppers) encodeOrDecodeGroupNoise(c *codec) {
	if !c.beginsOptionalPart(formatNoise, v.noise != nil) {
		return
	}
	noise, n, scaled := v.noise, v.plan.noiseSlotCount(), v.plan.scaled
	c.boundedCount(&n, categorySlots+fewInputs*codes)
	if noise == nil || n != v.plan.noiseSlotCount() {
		noise = newGroupNoise(n)
	}
	noise.encodeOrDecode(c)
	c.flag(&scaled)
	if scaled != v.plan.scaled && c.err == nil {
		c.err = corruptError("the state and the job differ in whether series have their own scale")
	}
	if v.plan.scaled {
		v.baselineErrors.encodeOrDecode(c)
		v.newSeries.encodeOrDecode(c)
	}
}

// encodeOrDecodeErrorHistograms reads or writes the histograms and the blend, which precede the rest of a state if the job has them. A
// state that a warm start has brought from another job may lack them, or have them in vain.
func (v *stateForSteppers) encodeOrDecodeErrorHistograms(c *codec) {
	v.encodeOrDecodeNearSteps(c)
	v.encodeOrDecodeGroupNoise(c)
	if !c.beginsOptionalPart(formatErrors, v.errors != nil) {
		return
	}
	errors, blend, n := v.errors, &v.blend, v.plan.forecasts
	c.boundedCount(&n, mostInputs)
	if errors == nil {
		errors = new(errorHistograms)
	}
	if n != v.plan.forecasts {
		blend = new(forecastBlendState)
	}
	errors.encodeOrDecode(c)
	blend.encodeOrDecode(c, n)
	if c.err != nil && !c.writing {
		v.blend.errors = make(series.BlendErrorSums, series.BlendErrorSumsLen(v.plan.forecasts))
	}
}

// halfLife returns the number of rows in which the running means halve; the counts take three times as many, up to the
// same limit. A young job forgets faster, because its first errors are much larger than later ones. A unit that still
// carried them would make the intervals too narrow as it falls.
func (e *errorHistograms) halfLife() float64 {
	return min(errorHalfLife+e.stretch, agedEvery+float64(e.rows)/16)
}

// effectiveSampleSizeRatio returns the share of an independent error that each error is worth, given its correlation with the
// previous one.
func (e *errorHistograms) effectiveSampleSizeRatio() float64 {
	if !(e.cross > 0) {
		return 1
	}
	r := min(e.cross/e.square, 0.999)
	return (1 - r) / (1 + r)
}

// smallSampleFactor returns the factor by which quantiles allow for the few independent errors behind the histograms, as Student's
// distribution does for a small sample.
func (e *errorHistograms) smallSampleFactor() float64 {
	return min(1+2/(e.effectiveSampleSizeRatio()*e.weight), 1.5)
}
