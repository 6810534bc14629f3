package auto

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/input/series"
)

// From edition 5 on, the summary of a row's series follows the numbers that the learner sees. The blend, the learner and the
// histograms all work in the row's unit, which comes from that summary. Series of all sizes then count equally.

// mostUnits limits an error that is learned from, so that a spike in one series does not change the others.
var mostUnits = kClip

// levelEdges separate the histograms of a job with scaled series. They are sizes of a prediction, in the row's unit. Small
// counts have skewed errors, and large ones do not.
var levelEdges = [len(sizeEdges)]float64{0.2, 0.4, 0.7, 1.2, 2.5, 5, 10}

// seriesRow describes the series of one row.
type seriesRow struct {
	base     float64 // the blend of the simple forecasts
	unit     float64 // unit of the learner's score; 0 if the row is not trained on
	baseline float64
	miss     float64 // typical error of the baseline; NaN for a new series
	rule     int     // the rule of the baseline
}

// isNew reports whether the row's series has no label.
func (r *seriesRow) isNew() bool { return math.IsNaN(r.miss) }

// noise returns how the row's errors compare with its unit, before the noise of its groups.
func (r *seriesRow) noise() float64 { return kernel.Exp(kNoise * kernel.Log(r.miss/r.unit)) }

// scaledUpdate is the part of a delta that only a job with scaled series has.
type scaledUpdate struct {
	// rows has three values for each trained row: seriesRow.noise, and the baseline and its error in units of its typical error.
	rows      []float32
	newLabels []float32 // labels of the rows whose series is new
}

func (u *scaledUpdate) encodeOrDecode(c *codec, rows int) {
	format := uint64(formatScaledDelta)
	c.word(&format)
	if c.err == nil && format != formatScaledDelta {
		c.err = corruptError("the delta has an unexpected format")
	}
	c.resizedFloats32(&u.rows, 3*rows)
	n := len(u.newLabels)
	c.boundedCount(&n, mostRows)
	c.resizedFloats32(&u.newLabels, n)
}

// seriesReader reads the summaries of a batch's rows. It is the common part of the steppers of the model and of the baseline.
type seriesReader struct {
	view   *stateForSteppers
	rows   []seriesRow
	sorted []float32 // the labels of new series in ascending order, once a row has needed them
}

// readSummaries fills r.rows. Each row's base is its baseline.
func (r *seriesReader) readSummaries(in *engine.Inputs) {
	p := r.view.plan
	floor := p.minPrediction(r.view.blend.labels.least)
	r.rows, r.sorted = resizeSlice(r.rows, in.N), r.sorted[:0]
	for i := range r.rows {
		summary, row := in.Dense[i*in.Width+p.numbers:][:series.SummaryLen], &r.rows[i]
		*row = seriesRow{baseline: float64(summary[series.Baseline]), miss: math.Abs(float64(summary[series.BaselineError]))}
		spread := float64(summary[series.Spread])
		switch {
		case !isFinite(row.baseline + row.miss + spread):
			row.baseline, row.miss = r.newSeriesMedian(), math.NaN()
		case !series.IsRowTrainable(p.simpleForecastsOfRow(in.Dense, i)): // the level of a paused series may have moved
			row.miss = max(row.miss, math.Sqrt2*spread)
		case spread > 0 && row.miss > 0:
			row.unit = kernel.Exp(kUnit*kernel.Log(row.miss) + (1-kUnit)*kernel.Log(spread))
			row.unit = max(row.unit, kLevel*math.Abs(float64(p.simpleForecastsOfRow(in.Dense, i)[series.LongMean])))
			row.unit = max(row.unit, leastUnit*math.Abs(row.baseline))
			row.rule = int(min(uint32(summary[series.BaselineRule]), series.BaselineRules-1))
		}
		row.baseline = max(row.baseline, floor)
		row.base = row.baseline
	}
}

// leastUnit is the smallest unit, as a share of the baseline. Smaller differences are the rounding errors of a float32.
const leastUnit = 1e-6

func isFinite(x float64) bool { return x-x == 0 }

// newSeriesMedian returns the prediction for a new series.
func (r *seriesReader) newSeriesMedian() float64 {
	if len(r.sorted) == 0 {
		r.sorted = r.view.newSeries.appendSorted(r.sorted)
	}
	if len(r.sorted) == 0 {
		return 0
	}
	return quantileOfSorted(r.sorted, 0.5)
}

// fillQuantiles implements engine.QuantileStepper for the rows that were read last. scale returns the unit of the histograms
// for a trained row, and the size that selects its histogram. It is called for those rows in order.
func (r *seriesReader) fillQuantiles(dst []float64, predictions []float32, levels []float64, e *errorHistograms, scale func(i int) (unit, size float64)) {
	floor := r.view.plan.minPrediction(r.view.blend.labels.least)
	errors := errorQuantiles{histograms: e, levels: levels}
	for i, p := range predictions {
		row, out := &r.rows[i], dst[i*len(levels):][:len(levels)]
		switch {
		case row.isNew():
			for k, level := range levels {
				out[k] = quantileOfSorted(r.sorted, level)
			}
		case row.unit == 0 || e.rows < leastErrors: // assume a logistic distribution, whose tails are heavier than normal ones
			for k, level := range levels {
				out[k] = max(float64(p)+row.miss*logit(level)*math.Sqrt(3)/math.Pi, floor)
			}
		default:
			unit, size := scale(i)
			for k, miss := range errors.ofHistogram(levelIndex(size)) {
				out[k] = max(float64(p)+unit*miss, floor)
			}
		}
	}
}

// levelIndex returns the index of the histogram for a prediction of the given size.
func levelIndex(size float64) int {
	at, _ := slices.BinarySearch(levelEdges[:], math.Abs(size))
	return at
}

// blendScaledForecasts computes the base of each row that is trained on, with the weights for the rule of its baseline. A series
// that is best forecast by its mean needs other weights than one with a clear season.
func (f *forecastStepper) blendScaledForecasts(in *engine.Inputs) {
	p := f.plan
	f.summaries.readSummaries(in)
	f.blend = resizeSlice(f.blend, series.BaselineRules*p.forecasts)
	f.view.blend.errors.WeightsByRule(f.blend, kPool)
	for k := range series.BaselineRules {
		f.blend[(k+1)*p.forecasts-1] *= kHist
	}
	for i := range f.summaries.rows {
		if row := &f.summaries.rows[i]; row.unit > 0 {
			row.base = series.Base(p.simpleForecastsOfRow(in.Dense, i), f.blend[row.rule*p.forecasts:], row.baseline)
		}
	}
}

// addScaledRowToUpdate adds row i to the batch's delta, and returns the label that the learner gets for it.
func (f *forecastStepper) addScaledRowToUpdate(i int, label, weight float64) float64 {
	p, d, row := f.plan, &f.delta, &f.summaries.rows[i]
	d.blend.errors.OfRule(row.rule).AddScaled(p.simpleForecastsOfRow(f.dense, i), label, weight, row.unit, mostUnits)
	d.bases = append(d.bases, float32((row.base+p.offset)/row.unit))
	missed := clipMagnitude((label-row.baseline)/row.miss, mostUnits)
	d.scaled.rows = append(d.scaled.rows, float32(row.noise()), float32((row.baseline+p.offset)/row.miss), float32(missed))
	return clipMagnitude((label-row.base)/row.unit, mostUnits)
}

// addScaledErrors adds row i of a batch to the histograms of the model and of the baseline. score is the served ensemble's.
func (l *learnedState) addScaledErrors(d *stateUpdate, i int, score float64) {
	level, own := float64(d.bases[i]), d.scaled.rows[3*i:]
	score *= l.errors.learnerScoreShrinkage()
	if !math.IsInf(l.plan.minPrediction(l.minLabelSeen()), 0) {
		score = max(score, -level)
	}
	l.addErrorWithGroupNoise(d, i, levelIndex(level+score), score, (float64(d.labels[i])-score)/float64(own[0]))
	l.baselineErrors.addMiss(levelIndex(float64(own[1])), 0, float64(own[2]), d.weights[i])
}

// Quantiles implements engine.QuantileStepper.
func (f *forecastStepper) Quantiles(dst []float64, predictions []float32, levels []float64) {
	if !f.plan.scaled {
		f.stepper.Quantiles(dst, predictions, levels)
		return
	}
	next := 0
	f.summaries.fillQuantiles(dst, predictions, levels, f.view.errors, func(i int) (unit, size float64) {
		row := &f.summaries.rows[i]
		next++
		return row.unit * row.noise() * f.noiseOfRow(next-1), (float64(predictions[i]) + f.plan.offset) / row.unit
	})
}
