package auto

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/input/series"
)

// This file improves short-range forecasts, from edition 6 on. The model first forecasts every row as if it were a whole horizon ahead,
// from old labels and from the inputs that are known in advance. If the series has newer labels, a small learned correction then adjusts
// the forecast by them. Forecasts are bucketed by how many steps ahead of the newest label they are, and each bucket has its own
// correction.

// Indexes into the slice of values from which one row's forecast is corrected by its series' newest labels. To make series comparable,
// labels and forecasts are normalized: the base forecast (the weighted average of the simple forecasts made a whole horizon ahead) is
// subtracted, and the result is divided by the series' scale, as estimated from its newest labels.
const (
	nearDistance = iota // steps from the newest label to the row; 0 if the row gets no correction
	nearFarUnit         // converts the model's output to the unit of these values: the series' older scale over its newest
	nearLevel           // added to a normalized forecast to measure it from a label of 0, not from the base forecast
	nearNoise           // the expected size of the row's error, relative to the series' scale
	nearLabel           // the row's label; 0 in a request, which has none
	nearBaseline
	nearForecasts // the first of the simple forecasts; the others follow
)

// Indexes of the inputs of the linear regression that corrects a forecast by its series' newest labels.
const (
	blendInput     = iota // the weighted average of the simple forecasts from the newest labels
	scoreInput            // the model's uncorrected forecast, rescaled to the unit of the other inputs
	forecastInputs        // from here on: how far the baseline and each simple forecast are from the average forecast
)

const (
	shareVariance    = 0.3   // prior variance of the regression weights of the averaged simple forecasts and of the model's output
	forecastVariance = 0.005 // prior variance of the regression weights of the baseline and of each simple forecast
	forgetNear       = 1e-3
	mostNearUnits    = 2  // errors are clipped to this multiple of the series' scale before the regression learns from them
	scalePriorRows   = 10 // smoothing: an error estimate from fewer rows than this stays close to the overall one
)

// A recentLabelCorrection improves a short-range forecast with the labels that were too new for the model to use. It adds a weighted
// average of the simple forecasts from those labels, and the output of a linear regression on them. There is one for each bucket of the
// number of steps ahead.
type recentLabelCorrection struct {
	simpleForecastErrorSums series.BlendErrorSums // the errors of the simple forecasts, which determine their weights in the average
	regression              newtonSolver
	// recentRowWeight is the decayed sum of the training rows' weights. absoluteErrorSum is the decayed, weighted sum of their absolute
	// errors, each divided by its expected size. Their ratio is the typical error of the corrected forecasts.
	recentRowWeight, absoluteErrorSum float64
}

func newCorrection(forecasts int) recentLabelCorrection {
	n := forecastInputs + 1 + forecasts
	c := recentLabelCorrection{simpleForecastErrorSums: make(series.BlendErrorSums, series.BlendErrorSumsLen(forecasts)), regression: newNewtonSolver(n, shareVariance, forecastVariance)}
	c.regression.p[scoreInput*n+scoreInput] = shareVariance
	return c
}

func (c *recentLabelCorrection) encodeOrDecode(to *codec) {
	to.floats(c.simpleForecastErrorSums)
	c.regression.encodeOrDecode(to)
	to.float(&c.recentRowWeight)
	to.float(&c.absoluteErrorSum)
}

// nearSteps holds what is learned for forecasts of less than a horizon ahead: how to correct them with the series' newest labels, and
// histograms of the remaining errors, which give the quantiles. The histograms serve any number of steps ahead, because each error is first
// divided by the typical error for its number of steps.
type nearSteps struct {
	correctionsByStepsAhead []recentLabelCorrection // one for each bucket of the number of steps ahead; indexed by series.DistanceClass
	forecastErrors          errorHistograms

	// These are scratch buffers. The method forecast fills the first two, and learn relies on the regressionInputs that it leaves.
	simpleForecastWeights, regressionInputs, solverScratch []float64
}

func newNearSteps(classes, forecasts int) *nearSteps {
	n := new(nearSteps)
	for range classes {
		n.correctionsByStepsAhead = append(n.correctionsByStepsAhead, newCorrection(forecasts))
	}
	return n
}

// correctionAt returns the correction for a forecast that is distance steps ahead of its series' newest label. The distance is clamped,
// because a request that supplies its own input columns can hold any value.
func (n *nearSteps) correctionAt(distance float64) *recentLabelCorrection {
	class := series.DistanceClass(int64(min(max(distance, 1), math.MaxInt32)))
	return &n.correctionsByStepsAhead[min(class, len(n.correctionsByStepsAhead)-1)]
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

// forecast corrects score, the model's forecast from labels a whole horizon old, with the series' newest labels. row comes from
// appendNearRow. The result is normalized like the forecasts in row, so the caller must convert it to the label's unit.
func (n *nearSteps) forecast(row []float32, score float64) float64 {
	c, forecasts := n.correctionAt(float64(row[nearDistance])), row[nearForecasts:]
	n.simpleForecastWeights = resizeSlice(n.simpleForecastWeights, len(forecasts))
	c.simpleForecastErrorSums.Weights(n.simpleForecastWeights)
	blend := series.Base(forecasts, n.simpleForecastWeights, float64(row[nearBaseline]))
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
func (n *nearSteps) scale(c *recentLabelCorrection) float64 {
	var weight, misses float64
	for i := range n.correctionsByStepsAhead {
		weight += n.correctionsByStepsAhead[i].recentRowWeight
		misses += n.correctionsByStepsAhead[i].absoluteErrorSum
	}
	if !(misses > 0) {
		return 1
	}
	return (c.absoluteErrorSum*weight/misses + scalePriorRows) / (c.recentRowWeight + scalePriorRows)
}

// A correctionTrainingRow holds what nearSteps.learn needs to know about a training row, besides its label and simple forecasts.
type correctionTrainingRow struct {
	predictionBeforeLearning float64 // the learner's output for the row before it learned the row
	rowWeight                float64
	expectedOverUsualError   float64 // expected error of series like this row's, as a multiple of the usual error
	labelIsZero              bool
	forecastsAreNonNegative  bool
}

// learn trains the correction by the newest labels on one row. It first adds the error of the corrected forecast to the histograms from
// which quantiles are computed.
func (n *nearSteps) learn(row []float32, o correctionTrainingRow) {
	if row[nearDistance] == 0 || !(o.rowWeight > 0) {
		return
	}
	c, forecast := n.correctionAt(float64(row[nearDistance])), n.forecast(row, o.predictionBeforeLearning)
	label, level, noise := float64(row[nearLabel]), float64(row[nearLevel]), float64(row[nearNoise])
	answer := forecast
	if o.forecastsAreNonNegative {
		answer = max(forecast, -level)
	}
	miss := clipMagnitude(label-answer, mostUnits) / (noise * o.expectedOverUsualError)
	if !isFinite(miss) {
		return
	}
	size := (level + answer) / noise
	n.forecastErrors.addMiss(levelIndex(size), 0, miss/n.scale(c), o.rowWeight)
	n.forecastErrors.zeros.add(size, o.labelIsZero, o.rowWeight)
	kept := 1 - math.Ln2/n.forecastErrors.halfLife()
	c.recentRowWeight, c.absoluteErrorSum = kept*c.recentRowWeight+o.rowWeight, kept*c.absoluteErrorSum+o.rowWeight*math.Abs(miss)

	c.simpleForecastErrorSums.AddScaled(row[nearForecasts:], label, o.rowWeight, 1, mostUnits)
	n.solverScratch = resizeSlice(n.solverScratch, len(n.regressionInputs))
	c.regression.updateWithRow(n.regressionInputs, o.rowWeight*clipMagnitude(label-forecast, mostNearUnits), o.rowWeight, forgetNear, 1, n.solverScratch)
}

// fade forgets old errors of the simple forecasts, so that their weights follow recent accuracy. kept is the decay factor of the main
// model's error sums. Each correction decays more slowly than that, because it sees only a share of the rows.
func (n *nearSteps) fade(kept float64) {
	for i := 0; kept < 1 && i < len(n.correctionsByStepsAhead); i++ {
		n.correctionsByStepsAhead[i].simpleForecastErrorSums.Decay(-kernel.Log(kept) / math.Ln2 / float64(len(n.correctionsByStepsAhead)))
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

// encodeOrDecodeNearSteps reads or writes an optional part of the state: the corrections of short-range forecasts, and the counts of how
// often a label was 0. If a stored state comes from another job, corrections that do not fit this job are read and discarded.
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
	classes, forecasts := len(own.near.correctionsByStepsAhead), v.plan.forecasts
	c.boundedCount(&classes, mostDistanceClasses)
	c.boundedCount(&forecasts, series.MaxForecasts)
	corrections := own.near.correctionsByStepsAhead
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
