package auto

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/series"
)

// The summary of a row's series follows the numbers that the learner sees. The blend, the learner and the
// histograms all work in the row's unit, which comes from that summary. Series of all sizes then count equally.
//
// # Each series has a unit
//
// A row gets a summary of its series: the baseline, that rule's root mean squared error e over the long span, and the spread s, the
// standard deviation of the labels within the last four long spans. The summary is a function of the series' labels, so it needs no state
// besides their pages, and a correction reaches it.
//
// The row's unit is s^¾ · e^¼. The blend and the learner measure errors in it, and learn at most 8 units from one row, so a spike stays in
// its series. A unit from the level would fail for labels such as temperatures, and one from e alone is too noisy. A series of zeros looks
// further back for its spread. If all its labels are equal, it gets that label and is not trained on.
//
// The gate divides each loss by the square of the unit. Otherwise the few largest series would decide. This baseline is nearly as good as
// the model, and the rows of one step share their luck, so it wins for days by chance. Versions therefore keep up to 500 nats of their past
// lead as credit, which a withdrawal must first use up.
//
// A new series gets the quantiles of a sample of 256 labels from rows whose series had no label yet. A paused series' interval is logistic,
// with √2 times its spread.
//
// Limits. The first rows of a job are new series, so their errors dominate the progressive RMSE of a short job. A new series' other columns
// are not used. The learner's memory is counted in rows, so with 10,000 series it spans a few steps, and it gains less over the baseline
// than with 1,000.

// mostUnits limits an error that is learned from, so that a spike in one series does not change the others.
const mostUnits = 8

// levelEdges separate the histograms of a job with scaled series. They are sizes of a prediction, in the row's unit. Small
// counts have skewed errors, and large ones do not.
var levelEdges = [len(sizeEdges)]float64{0.25, 0.5, 1, 2, 3.5, 6, 10}

// seriesRow describes the series of one row.
type seriesRow struct {
	base     float64 // the blend of the simple forecasts
	unit     float64 // unit of the learner's score; 0 if the row is not trained on
	baseline float64
	miss     float64 // typical error of the baseline; NaN for a new series
	distance float64 // series.Distance of a row's near columns; 0 if it has none
}

// isNew reports whether the row's series has no label.
func (r *seriesRow) isNew() bool { return math.IsNaN(r.miss) }

// noise returns how the row's errors compare with its unit, before the noise of its groups. It moves the unit three quarters
// of the way to the baseline's error.
func (r *seriesRow) noise() float64 {
	ratio := r.miss / r.unit
	return math.Sqrt(ratio * math.Sqrt(ratio))
}

// scaledUpdate is the part of a delta that only a job with scaled series has.
type scaledUpdate struct {
	// rows has four values for each trained row: seriesRow.noise, the baseline and its error in units of its typical error, and
	// the row's unit.
	rows      []float32
	newLabels []float32 // labels of the rows whose series is new
	// With paramLayout.nearSteps, zeros has 1 for each trained row whose label is 0, and otherwise 0. near has the values of
	// appendNearRow for each trained row, if the job has corrections.
	zeros []uint32
	near  []float32
}

func (u *scaledUpdate) reset() {
	u.rows, u.newLabels, u.zeros, u.near = u.rows[:0], u.newLabels[:0], u.zeros[:0], u.near[:0]
}

func (u *scaledUpdate) encodeOrDecode(p *paramLayout, c *codec, rows int) {
	want := uint64(formatScaledDelta)
	if p.nearSteps {
		want = formatNearDelta
	}
	format := want
	c.word(&format)
	if c.err == nil && format != want {
		c.err = corruptError("the delta has an unexpected format")
	}
	c.resizedFloats32(&u.rows, 4*rows)
	n := len(u.newLabels)
	c.boundedCount(&n, mostRows)
	c.resizedFloats32(&u.newLabels, n)
	if p.nearSteps {
		c.resizedUint32s(&u.zeros, rows)
	}
	if p.distanceClasses > 0 {
		c.resizedFloats32(&u.near, rows*(nearForecasts+p.forecasts))
	}
}

// seriesReader reads the summaries of a batch's rows. It is the common part of the steppers of the model and of the baseline.
type seriesReader struct {
	view   *stateForSteppers
	rows   []seriesRow
	near   []seriesRow // the same from each row's near columns; empty if the job has none
	sorted []float32   // the labels of new series in ascending order, once a row has needed them
}

// readSummaries fills r.rows and r.near. Each row's base is its baseline.
func (r *seriesReader) readSummaries(in *engine.Inputs) {
	p := r.view.plan
	r.rows, r.near, r.sorted = resizeSlice(r.rows, in.N), r.near[:0], r.sorted[:0]
	for i := range r.rows {
		r.rows[i] = r.readSummary(p.simpleForecastsOfRow(in.Dense, i), in.Dense[i*in.Width+p.numbers:])
		if p.distanceClasses == 0 {
			continue
		}
		var near seriesRow
		columns := p.nearColumnsOfRow(in.Dense, i)
		if distance := float64(columns[p.forecasts+series.Distance]); isFinite(distance) {
			near = r.readSummary(columns, columns[p.forecasts:])
			near.distance = distance
		}
		r.near = append(r.near, near)
	}
}

// readSummary returns the description of a row with the given simple forecasts and summary.
func (r *seriesReader) readSummary(forecasts, summary []float32) seriesRow {
	row := seriesRow{baseline: float64(summary[series.Baseline]), miss: math.Abs(float64(summary[series.BaselineError]))}
	spread := float64(summary[series.Spread])
	switch {
	case !isFinite(row.baseline + row.miss + spread):
		row.baseline, row.miss = r.newSeriesMedian(), math.NaN()
	case !series.IsRowTrainable(forecasts): // the level of a paused series may have moved
		row.miss = max(row.miss, math.Sqrt2*spread)
	case spread > 0 && row.miss > 0:
		// The spread is steadier than the baseline's error, but says less about a series with a strong season or trend.
		row.unit = max(spread*math.Sqrt(math.Sqrt(row.miss/spread)), leastUnit*math.Abs(row.baseline))
	}
	row.baseline = max(row.baseline, r.view.plan.minPrediction(r.view.blend.labels.least))
	row.base = row.baseline
	return row
}

// isNear reports whether row i is to be forecast from its near columns.
func (r *seriesReader) isNear(i int) bool {
	return len(r.near) > 0 && r.near[i].distance > 0 && !r.near[i].isNew()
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

// fillQuantiles writes the quantiles around the prediction of a row to dst. unit is that of the histograms for the row, and size selects
// its histogram. Both matter only if the row has a unit.
func (r *seriesReader) fillQuantiles(dst []float64, row *seriesRow, prediction float32, errors *errorQuantiles, unit, size float64) {
	floor := r.view.plan.minPrediction(r.view.blend.labels.least)
	switch {
	case row.isNew():
		for k, level := range errors.levels {
			dst[k] = quantileOfSorted(r.sorted, level)
		}
	case row.unit == 0 || errors.histograms.rows < leastErrors: // assume a logistic distribution, whose tails are heavier than normal ones
		for k, level := range errors.levels {
			dst[k] = max(float64(prediction)+row.miss*logit(level)*math.Sqrt(3)/math.Pi, floor)
		}
	default:
		zeros := errors.histograms.zeros.share(size)
		for k, miss := range errors.ofHistogram(levelIndex(size)) {
			dst[k] = max(float64(prediction)+unit*miss, floor)
			if errors.levels[k] < zeros && isFinite(floor) {
				dst[k] = floor
			}
		}
	}
}

// levelIndex returns the index of the histogram for a prediction of the given size.
func levelIndex(size float64) int {
	at, _ := slices.BinarySearch(levelEdges[:], math.Abs(size))
	return at
}

// blendScaledForecasts computes the base of each row that is trained on.
func (f *forecastStepper) blendScaledForecasts(in *engine.Inputs) {
	f.summaries.readSummaries(in)
	for i := range f.summaries.rows {
		if row := &f.summaries.rows[i]; row.unit > 0 {
			row.base = series.Base(f.plan.simpleForecastsOfRow(in.Dense, i), f.blend, row.baseline)
		}
	}
}

// addScaledRowToUpdate adds row i to the batch's delta, and returns the label that the learner gets for it.
func (f *forecastStepper) addScaledRowToUpdate(i int, label, weight float64) float64 {
	p, d, row := f.plan, &f.delta, &f.summaries.rows[i]
	d.blend.errors.AddScaled(p.simpleForecastsOfRow(f.dense, i), label, weight, row.unit, mostUnits)
	d.bases = append(d.bases, float32((row.base+p.offset)/row.unit))
	missed := clipMagnitude((label-row.baseline)/row.miss, mostUnits)
	d.scaled.rows = append(d.scaled.rows, float32(row.noise()), float32((row.baseline+p.offset)/row.miss), float32(missed), float32(row.unit))
	if p.nearSteps {
		d.scaled.zeros = append(d.scaled.zeros, 0)
		if float32(label) == float32(-p.offset) {
			d.scaled.zeros[len(d.scaled.zeros)-1] = 1
		}
	}
	if p.distanceClasses > 0 {
		d.scaled.near = f.summaries.appendNearRow(d.scaled.near, f.dense, i, label)
	}
	return clipMagnitude((label-row.base)/row.unit, mostUnits)
}

// addScaledErrors adds row i of a batch to the histograms of the model and of the baseline, and trains its correction. score is the
// served ensemble's.
func (l *learnedState) addScaledErrors(d *stateUpdate, i int, score float64) {
	level, own := float64(d.bases[i]), d.scaled.rows[4*i:]
	score *= l.errors.learnerScoreShrinkage()
	o := correctionTrainingRow{predictionBeforeLearning: score, rowWeight: d.weights[i], forecastsAreNonNegative: isFinite(l.plan.minPrediction(l.minLabelSeen()))}
	if o.forecastsAreNonNegative {
		score = max(score, -level)
	}
	size := (level + score) / float64(own[0])
	o.groupNoiseFactor = l.addErrorWithGroupNoise(d, i, levelIndex(size), score, (float64(d.labels[i])-score)/float64(own[0]), sizeSlot(own[3]))
	l.baselineErrors.addMiss(levelIndex(float64(own[1])), 0, float64(own[2]), d.weights[i])
	if !l.plan.nearSteps {
		return
	}
	o.labelIsZero = d.scaled.zeros[i] != 0
	l.errors.zeros.add(size, o.labelIsZero, o.rowWeight)
	l.baselineErrors.zeros.add(float64(own[1]), o.labelIsZero, o.rowWeight)
	if l.plan.distanceClasses > 0 {
		n := nearForecasts + l.plan.forecasts
		l.near.learn(d.scaled.near[i*n:][:n], o)
	}
}

// Quantiles implements engine.QuantileStepper.
func (f *forecastStepper) Quantiles(dst []float64, predictions []float32, levels []float64) {
	if !f.plan.scaled {
		f.stepper.Quantiles(dst, predictions, levels)
		return
	}
	far, near := errorQuantiles{histograms: f.view.errors, levels: levels}, errorQuantiles{levels: levels}
	next := 0
	for i, p := range predictions {
		row, errors, noise := f.summaries.rows[i], &far, 1.0
		if row.unit > 0 {
			noise = f.noiseOfRow(next, sizeSlot(float32(row.unit)))
			next++
		}
		if f.summaries.isNear(i) {
			corrected := row.unit > 0
			row, errors, near.histograms = f.summaries.near[i], &near, &f.view.near.forecastErrors
			noise *= f.view.near.scale(f.view.near.correctionAt(row.distance))
			if !corrected {
				row.unit = 0
			}
		}
		unit := row.unit * row.noise()
		f.summaries.fillQuantiles(dst[i*len(levels):], &row, p, errors, unit*noise, (float64(p)+f.plan.offset)/unit)
	}
}
