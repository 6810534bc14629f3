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

// Indexes of the values with which a row's forecast is corrected by its series' newest labels. Labels and forecasts are stored as
// differences from the row's base forecast, the weighted average of its simple forecasts at the full horizon. They are divided by the "near
// unit", the scale of the series as computed from its newest labels.
const (
	nearDistance = iota // steps from the newest label to the row; 0 if the row gets no correction
	nearFarUnit         // the series' scale at the full horizon, divided by its scale from the newest labels
	nearLevel           // the base forecast plus the label's offset, divided by the series' scale from the newest labels
	nearNoise           // the expected size of the row's error, relative to the series' scale
	nearLabel           // the row's label; 0 in a request, which has none
	nearBaseline
	nearForecasts // the first of the simple forecasts; the others follow
)

// Indexes of the inputs of the linear regression that corrects a forecast by its series' newest labels.
const (
	blendInput     = iota // the weighted average of the simple forecasts from the newest labels
	scoreInput            // the model's output at the full horizon, rescaled to the unit of the other inputs
	forecastInputs        // the first of the remaining inputs: the baseline and each simple forecast, minus their weighted average
)

const (
	shareVariance    = 0.3   // prior variance of the regression weights of the averaged simple forecasts and of the model's output
	forecastVariance = 0.005 // prior variance of the regression weights of the baseline and of each simple forecast
	forgetNear       = 1e-3
	mostNearUnits    = 2  // errors are clipped to this multiple of the series' scale before the regression learns from them
	scalePriorRows   = 10 // weight, in rows, of the prior that the typical error is the same for any number of steps ahead
)

// A correction adjusts a forecast that was made a whole horizon ahead by the labels that have arrived since. It adds a weighted average of
// the simple forecasts from those labels, and the output of a linear regression on them. There is one for each bucket of the number of
// steps ahead.
type correction struct {
	blendErrorSums series.BlendErrorSums // the errors of the simple forecasts, which determine their weights in the average
	regression     newtonSolver
	// recentRowWeight is the decayed sum of the training rows' weights. absoluteErrorSum is the decayed, weighted sum of their absolute
	// errors, each divided by its expected size. Their ratio is the typical error of the corrected forecasts.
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

// nearSteps holds the learned state for forecasts of less than a horizon ahead: the corrections by the newest labels, and the errors of the
// corrected forecasts. One set of histograms serves any number of steps ahead, because each error is divided by the typical error at that
// distance.
type nearSteps struct {
	corrections    []correction // one for each bucket of the number of steps ahead; indexed by series.DistanceClass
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

// correctionAt returns the correction for a forecast that is distance steps ahead of its series' newest label. The distance is clamped,
// because a request that supplies its own input columns can hold any value.
func (n *nearSteps) correctionAt(distance float64) *correction {
	class := series.DistanceClass(int64(min(max(distance, 1), math.MaxInt32)))
	return &n.corrections[min(class, len(n.corrections)-1)]
}

// appendNearRow appends the values that are needed to correct the forecast of row i by its series' newest labels, in the order of the
// constants nearDistance to nearForecasts. They are all 0 if the row gets no correction.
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

// forecast returns a row's forecast, corrected by its series' newest labels. row comes from appendNearRow, and score is the model's output
// at the full horizon. Like the values in row, the result is relative to the row's base forecast and divided by the series' scale.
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

// scale returns the typical error of the forecasts that c corrects, divided by that of all corrected forecasts.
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

// A nearOutcome holds the facts about a training row, other than its simple forecasts and label, from which the correction by the newest
// labels learns.
type nearOutcome struct {
	scoreBeforeLearning     float64 // the learner's output for the row before it learned the row
	rowWeight               float64
	groupNoiseFactor        float64 // the factor by which errors are larger than usual in the groups of series that the row belongs to
	labelIsZero             bool
	forecastsAreNonNegative bool
}

// learn trains the correction by the newest labels on one row. It first adds the error of the corrected forecast to the histograms from
// which quantiles are computed.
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

// fade decays the error sums that weight the simple forecasts in each correction. kept is the factor by which the same sums decay for
// forecasts at the full horizon. Those of the corrections decay more slowly, because each gets only a share of the rows.
func (n *nearSteps) fade(kept float64) {
	for i := 0; kept < 1 && i < len(n.corrections); i++ {
		n.corrections[i].blendErrorSums.Decay(-kernel.Log(kept) / math.Ln2 / float64(len(n.corrections)))
	}
}

// nearForecast returns the forecast of row i of a request, corrected by the simple forecasts from its series' newest labels. score is the
// model's output for the row at the full horizon.
func (f *forecastStepper) nearForecast(i int, score float64) float64 {
	far, near := &f.summaries.rows[i], &f.summaries.near[i]
	if far.unit == 0 || near.unit == 0 {
		return near.baseline
	}
	f.nearRow = f.summaries.appendNearRow(f.nearRow[:0], f.dense, i, far.base)
	return far.base + near.unit*f.view.near.forecast(f.nearRow, score)
}

// mostDistanceClasses is the largest number of buckets of steps ahead that a stored state may have. It limits what a damaged state can
// allocate.
const mostDistanceClasses = 32

// encodeOrDecodeNearSteps reads or writes an optional part of the state: the corrections of forecasts by the newest labels, and the shares
// of labels that were 0. A state from another job may lack that part, or have corrections of another size, which are read and discarded.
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
