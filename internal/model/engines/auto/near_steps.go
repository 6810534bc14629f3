package auto

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/input/series"
)

// From edition 6 on, a row that lies less than a horizon after its series' newest label has near columns: simple forecasts from the
// labels up to that one (see package series). The model first forecasts the row as if it were a whole horizon away, which accounts for
// the inputs that are known in advance. A correction then adjusts that forecast by the newer labels. Each class of distances to the
// newest label has its own correction, which learns from the training rows that were given a distance of that class.

// Indexes of the values that appendNearRow stores for a row. Labels and forecasts are stored as differences from the row's base forecast
// (seriesRow.base). They are divided by the "near unit", which is seriesRow.unit of the row's near columns.
const (
	nearDistance = iota // steps from the newest label to the row; 0 if the row gets no correction
	nearFarUnit         // the factor that converts the learner's score to near units
	nearLevel           // the base forecast plus the label's offset, in near units
	nearNoise           // the result of seriesRow.noise for the row's near columns
	nearLabel           // the row's label; 0 in a request, which has none
	nearBaseline
	nearForecasts // the first of the simple forecasts; the others follow
)

// Indexes of the inputs of a correction's regression.
const (
	blendInput     = iota // the weighted average of the simple forecasts from the newest labels
	scoreInput            // the learner's score, converted to near units
	forecastInputs        // the first of the remaining inputs: the baseline and each simple forecast, minus the blendInput
)

const (
	shareVariance    = 0.3   // prior variance of the weights of blendInput and scoreInput
	forecastVariance = 0.005 // prior variance of the other weights
	forgetNear       = 1e-3
	mostNearUnits    = 2  // errors are clipped to this many near units before the regression learns from them
	scalePriorRows   = 10 // weight, in rows, of the prior that a class of distances has the average error of all classes
)

// A correction adjusts a forecast that was made a whole horizon ahead by the labels that have arrived since. It adds a weighted average
// of the simple forecasts from those labels, and the output of a linear regression on them. Each class of distances has one.
type correction struct {
	blendErrorSums series.BlendErrorSums // the errors of the simple forecasts, which determine their weights in the average
	regression     newtonSolver
	// recentRowWeight is the decayed sum of the rows' weights. absoluteErrorSum is the decayed, weighted sum of their absolute errors,
	// each divided by its row's noise.
	recentRowWeight, absoluteErrorSum float64
}

func newCorrection(forecasts int) correction {
	n := forecastInputs + 1 + forecasts
	c := correction{blendErrorSums: make(series.BlendErrorSums, series.BlendErrorSumsLen(forecasts)), regression: newNewtonSolver(n, shareVariance, forecastVariance)}
	c.regression.p[scoreInput*n+scoreInput] = shareVariance
	return c
}

func (c *correction) encodeOrDecode(to *codec) {
	to.floats(c.blendErrorSums)
	c.regression.encodeOrDecode(to)
	to.float(&c.recentRowWeight)
	to.float(&c.absoluteErrorSum)
}

// nearSteps holds the learned state for forecasts of less than a horizon ahead: the corrections, and the errors of the corrected
// forecasts. One set of histograms serves all distances, because each error is divided by the typical error of its class.
type nearSteps struct {
	corrections    []correction // indexed by series.DistanceClass
	forecastErrors errorHistograms

	// These are scratch buffers. The method forecast fills the first two, and learn relies on the regressionInputs that it leaves.
	blendWeights, regressionInputs, solverScratch []float64
}

func newNearSteps(classes, forecasts int) *nearSteps {
	n := new(nearSteps)
	for range classes {
		n.corrections = append(n.corrections, newCorrection(forecasts))
	}
	return n
}

// correctionAt returns the correction for a distance. A request that brings its own columns can name any distance.
func (n *nearSteps) correctionAt(distance float64) *correction {
	class := series.DistanceClass(int64(min(max(distance, 1), math.MaxInt32)))
	return &n.corrections[min(class, len(n.corrections)-1)]
}

// appendNearRow appends the values that a correction needs of row i, in the order of the constants nearDistance to nearForecasts.
func (r *seriesReader) appendNearRow(dst, dense []float32, i int, label float64) []float32 {
	p, far, near := r.view.plan, &r.rows[i], &r.near[i]
	if near.distance == 0 || near.unit == 0 {
		return append(dst, make([]float32, nearForecasts+p.forecasts)...)
	}
	scaled := func(x float64) float32 { return float32((x - far.base) / near.unit) }
	dst = append(dst, float32(math.Abs(near.distance)), float32(far.unit/near.unit), float32((far.base+p.offset)/near.unit))
	dst = append(dst, float32(near.noise()), scaled(label), scaled(near.baseline))
	for _, x := range p.nearColumnsOfRow(dense, i)[:p.forecasts] {
		dst = append(dst, scaled(float64(x)))
	}
	return dst
}

// forecast returns the corrected forecast of a row from appendNearRow, as a difference from its base forecast in near units. score is
// the learner's output for the row.
func (n *nearSteps) forecast(row []float32, score float64) float64 {
	c, forecasts := n.correctionAt(float64(row[nearDistance])), row[nearForecasts:]
	n.blendWeights = resizeSlice(n.blendWeights, len(forecasts))
	c.blendErrorSums.Weights(n.blendWeights)
	blend := series.Base(forecasts, n.blendWeights, float64(row[nearBaseline]))
	n.regressionInputs = append(n.regressionInputs[:0], blend, score*float64(row[nearFarUnit]))
	for _, x := range row[nearBaseline:] {
		input := float64(x) - blend
		if !isFinite(input) {
			input = 0
		}
		n.regressionInputs = append(n.regressionInputs, input)
	}
	return n.regressionInputs[blendInput] + n.regressionInputs[scoreInput] + dot(c.regression.w, n.regressionInputs)
}

// scale returns the typical error of a class, relative to that of all classes.
func (n *nearSteps) scale(c *correction) float64 {
	var weight, misses float64
	for i := range n.corrections {
		weight += n.corrections[i].recentRowWeight
		misses += n.corrections[i].absoluteErrorSum
	}
	if !(misses > 0) {
		return 1
	}
	return (c.absoluteErrorSum*weight/misses + scalePriorRows) / (c.recentRowWeight + scalePriorRows)
}

// A nearOutcome holds what nearSteps.learn needs of a training row besides the values from appendNearRow.
type nearOutcome struct {
	scoreBeforeLearning     float64 // the learner's output for the row before it learned the row
	rowWeight               float64
	groupNoiseFactor        float64 // the factor by which the errors of the row's groups are larger than usual
	labelIsZero             bool
	forecastsAreNonNegative bool
}

// learn counts the error of a row's corrected forecast, and then trains its correction.
func (n *nearSteps) learn(row []float32, o nearOutcome) {
	if row[nearDistance] == 0 || !(o.rowWeight > 0) {
		return
	}
	c, forecast := n.correctionAt(float64(row[nearDistance])), n.forecast(row, o.scoreBeforeLearning)
	label, level, noise := float64(row[nearLabel]), float64(row[nearLevel]), float64(row[nearNoise])
	answer := forecast
	if o.forecastsAreNonNegative {
		answer = max(forecast, -level)
	}
	miss := clipMagnitude(label-answer, mostUnits) / (noise * o.groupNoiseFactor)
	if !isFinite(miss) {
		return
	}
	size := (level + answer) / noise
	n.forecastErrors.addMiss(levelIndex(size), 0, miss/n.scale(c), o.rowWeight)
	n.forecastErrors.zeros.add(size, o.labelIsZero, o.rowWeight)
	kept := 1 - math.Ln2/n.forecastErrors.halfLife()
	c.recentRowWeight, c.absoluteErrorSum = kept*c.recentRowWeight+o.rowWeight, kept*c.absoluteErrorSum+o.rowWeight*math.Abs(miss)

	c.blendErrorSums.AddScaled(row[nearForecasts:], label, o.rowWeight, 1, mostUnits)
	n.solverScratch = resizeSlice(n.solverScratch, len(n.regressionInputs))
	c.regression.updateWithRow(n.regressionInputs, o.rowWeight*clipMagnitude(label-forecast, mostNearUnits), o.rowWeight, forgetNear, 1, n.solverScratch)
}

// fade decays the error sums of the corrections' blends. kept is the factor by which those of the blend at the full horizon decay. The
// corrections decay more slowly, because each gets only a share of the rows.
func (n *nearSteps) fade(kept float64) {
	for i := 0; kept < 1 && i < len(n.corrections); i++ {
		n.corrections[i].blendErrorSums.Decay(-kernel.Log(kept) / math.Ln2 / float64(len(n.corrections)))
	}
}

// nearForecast returns the forecast of row i of a request, corrected by its near columns. score is the learner's output for the row.
func (f *forecastStepper) nearForecast(i int, score float64) float64 {
	far, near := &f.summaries.rows[i], &f.summaries.near[i]
	if far.unit == 0 || near.unit == 0 {
		return near.baseline
	}
	f.nearRow = f.summaries.appendNearRow(f.nearRow[:0], f.dense, i, far.base)
	return far.base + near.unit*f.view.near.forecast(f.nearRow, score)
}

// mostDistanceClasses bounds the number of corrections in a stored state.
const mostDistanceClasses = 32

// encodeOrDecodeNearSteps reads or writes the optional part of the state that holds the corrections and the shares of labels that were 0.
// A state from another job may lack that part, or have corrections of another size, which are read and discarded.
func (v *stateForSteppers) encodeOrDecodeNearSteps(c *codec) {
	if !c.beginsOptionalPart(formatNearSteps, v.near != nil) {
		return
	}
	own := v
	if v.near == nil {
		own = &stateForSteppers{near: new(nearSteps), errors: new(errorHistograms), baselineErrors: new(errorHistograms)}
	}
	for _, e := range []*errorHistograms{own.errors, own.baselineErrors, &own.near.forecastErrors} {
		c.floats32(e.zeros[:])
	}
	classes, forecasts := len(own.near.corrections), v.plan.forecasts
	c.boundedCount(&classes, mostDistanceClasses)
	c.boundedCount(&forecasts, series.MaxForecasts)
	corrections := own.near.corrections
	if forecasts != v.plan.forecasts {
		corrections = nil
	}
	for len(corrections) < classes {
		corrections = append(slices.Clip(corrections), newCorrection(forecasts))
	}
	for i := range classes {
		corrections[i].encodeOrDecode(c)
	}
	if classes > 0 {
		own.near.forecastErrors.encodeOrDecode(c)
	}
}
