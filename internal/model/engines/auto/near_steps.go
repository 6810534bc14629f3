package auto

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/input/series"
)

// This file improves short-range forecasts. A forecast has two stages:
//   - The model forecasts the row as if it lay a whole horizon ahead. For example, with a horizon of 7 days, the model sees only labels
//     that are at least 7 days older than the row, and the inputs that are known in advance.
//   - If the series has newer labels, a small learned correction uses these labels to adjust the forecast.
//
// Rows are grouped into buckets by the number of steps from the newest label to the row, and each bucket has its own correction.
//
// A simple forecast is computed from a series' labels by a fixed rule (see package series). It is called "far" if it uses only labels that
// are at least a horizon old, and "near" if it uses the newest labels. The scale of a series is the typical size of its
// fluctuations (seriesRow.unit). A series likewise has a far and a near scale.
//
// # Steps nearer than the horizon
//
// The learner and the gate know one distance, the horizon. A row that has a newer label, at most 511 steps back, also gets near columns:
// the simple forecasts and the summary with that label as the origin. A correction blends them, and adds the learner's score, which
// accounts for the planned columns. Recursive least squares then adjusts the weight of each part.
//
// Each class of distances has its own correction and its own scale of errors. A training row trains one class, chosen by a hash of its
// series and step. That leaves the forecast at the horizon unchanged.
//
// On the five series whose horizon has several steps, the squared error one step ahead is 0.14 to 0.75 times that at the horizon. It is
// 1.09 times that of a job for one step, in the geometric mean, and 1.7 times on hourly counts of pedestrians.
//
// Limits. The gate does not test the corrections.
//
// # Stored form: near steps
//
// A reader accepts a state with or without this part. C is the number of classes of distances, which is 0 if the horizon is one step. R is
// F + 3.
//
//   - 17: u64
//   - for the model, the baseline and the corrections: the weight of the rows and of the labels of 0, for each of 40 sizes: 3 × 80 × f32
//   - C, and F: 2 × u64
//   - C times: the blend; the weights of the regression, and the upper triangle of its covariance; the weight of the rows, and the sum of
//     their errors: 3F + R + R(R+1)/2 + 2 × f64
//   - unless C is 0, the histograms of the corrections, from "rows counted" to "counts" above:
//
// N omits the near columns. A delta has the number 18 in place of 15. After the labels of new series, it has a u32 for each row, which is 1
// if the label is 0. Unless C is 0, F + 6 values follow for each row, as f32.

// These constants are indexes into the slice that appendNearRow builds. The slice holds the values that are needed to correct the forecast
// of one row.
//
// The label and the forecasts in the slice are normalized, so that different series are comparable. A value x is stored as (x-base)/scale,
// where base is the weighted average of the far simple forecasts, and scale is the series' near scale.
const (
	nearDistance  = iota // steps from the newest label to the row; 0 if the row gets no correction
	nearFarUnit          // the factor that converts the model's output to a normalized forecast: the far scale over the near scale
	nearLevel            // (base + label.offset) / scale; adding it to a normalized forecast gives that forecast's distance from 0
	nearNoise            // the expected size of the row's error, relative to the near scale
	nearLabel            // the row's label; 0 in a request, which has none
	nearBaseline         // the forecast of the series' baseline, from the newest labels
	nearForecasts        // the first of the near simple forecasts; the others follow
)

// These constants are indexes into the inputs of the linear regression in a recentLabelCorrection.
const (
	blendInput = iota // the blend, which is the weighted average of the near simple forecasts
	scoreInput        // the model's uncorrected forecast, rescaled to the unit of the other inputs
	// From forecastInputs on, there is one input for the baseline's forecast and one for each simple forecast from the newest labels.
	// Each input is the difference between that forecast and the weighted average at blendInput.
	forecastInputs
)

const (
	shareVariance    = 0.3   // prior variance of the regression weights for blendInput and scoreInput
	forecastVariance = 0.005 // prior variance of the regression weights for the inputs from forecastInputs on
	forgetNear       = 1e-3
	mostNearUnits    = 2  // errors are clipped to this multiple of the series' scale before the regression learns from them
	scalePriorRows   = 10 // smoothing: each bucket counts this many extra rows whose error is the mean error of all buckets
)

// A recentLabelCorrection improves a short-range forecast with the labels that were too new for the model to use. The corrected forecast is
// the sum of three normalized terms: the model's forecast, a weighted average of the near simple forecasts, and the output of a linear
// regression. Each bucket of steps ahead has its own recentLabelCorrection.
type recentLabelCorrection struct {
	simpleForecastErrorSums series.BlendErrorSums // the errors of the simple forecasts, which determine their weights in the average
	regression              newtonSolver
	// rowWeightSum is the decayed sum of the training rows' weights. absoluteErrorSum is the decayed, weighted sum of their absolute
	// errors, each divided by its expected size. Their ratio is the typical error of the corrected forecasts.
	rowWeightSum, absoluteErrorSum float64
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
	to.float(&c.rowWeightSum)
	to.float(&c.absoluteErrorSum)
}

// nearSteps holds the learned state for forecasts of less than a horizon ahead: the corrections, and histograms of the errors that remain
// after correction. The quantiles of a forecast are computed from these histograms. All buckets of steps ahead share the histograms,
// because each error is first divided by the typical error of its bucket.
type nearSteps struct {
	correctionsByStepsAhead []recentLabelCorrection // one for each bucket of the number of steps ahead; indexed by series.DistanceClass
	forecastErrors          errorHistograms

	// These are scratch buffers. The method forecast fills simpleForecastWeights and regressionInputs. The method learn calls forecast, and
	// then trains the regression on regressionInputs.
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

// appendNearRow appends to dst the values that are needed to correct the forecast of row i. The constants nearDistance to nearForecasts
// give their order. All values are 0 if the row gets no correction.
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

// forecast returns the corrected forecast of one row. score is the model's uncorrected forecast, and row comes from appendNearRow. The
// result is normalized like the forecasts in row, so the caller must convert it to the label's unit.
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

// scale returns the typical error of the corrected forecasts in the bucket of c, divided by the typical error over all buckets.
func (n *nearSteps) scale(c *recentLabelCorrection) float64 {
	var weight, misses float64
	for i := range n.correctionsByStepsAhead {
		weight += n.correctionsByStepsAhead[i].rowWeightSum
		misses += n.correctionsByStepsAhead[i].absoluteErrorSum
	}
	if !(misses > 0) {
		return 1
	}
	return (c.absoluteErrorSum*weight/misses + scalePriorRows) / (c.rowWeightSum + scalePriorRows)
}

// A correctionTrainingRow holds what nearSteps.learn needs to know about a training row, besides its label and simple forecasts.
type correctionTrainingRow struct {
	predictionBeforeLearning float64 // the learner's output for the row before it learned the row
	rowWeight                float64
	groupNoiseFactor         float64 // expected size of the error in the row's groups, such as its categories; 1 is the usual size
	labelIsZero              bool
	forecastsAreNonNegative  bool
}

// learn trains on one row, which comes from appendNearRow. It first adds the error of the row's corrected forecast to the histograms from
// which quantiles are computed. It then updates the correction of the row's bucket.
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
	miss := clipMagnitude(label-answer, mostUnits) / (noise * o.groupNoiseFactor)
	if !isFinite(miss) {
		return
	}
	size := (level + answer) / noise
	n.forecastErrors.addMiss(levelIndex(size), 0, miss/n.scale(c), o.rowWeight)
	n.forecastErrors.zeros.add(size, o.labelIsZero, o.rowWeight)
	kept := 1 - math.Ln2/n.forecastErrors.halfLife()
	c.rowWeightSum, c.absoluteErrorSum = kept*c.rowWeightSum+o.rowWeight, kept*c.absoluteErrorSum+o.rowWeight*math.Abs(miss)

	c.simpleForecastErrorSums.AddScaled(row[nearForecasts:], label, o.rowWeight, 1, mostUnits)
	n.solverScratch = resizeSlice(n.solverScratch, len(n.regressionInputs))
	c.regression.updateWithRow(n.regressionInputs, o.rowWeight*clipMagnitude(label-forecast, mostNearUnits), o.rowWeight, forgetNear, 1, n.solverScratch)
}

// fade decays the recorded errors of the simple forecasts, so that the forecasts' weights follow their recent accuracy. kept is the decay
// factor of the main model's error sums. A correction's error sums decay more slowly than the main model's, because each correction sees
// only a share of the rows.
func (n *nearSteps) fade(kept float64) {
	for i := 0; kept < 1 && i < len(n.correctionsByStepsAhead); i++ {
		n.correctionsByStepsAhead[i].simpleForecastErrorSums.Decay(-kernel.Log(kept) / math.Ln2 / float64(len(n.correctionsByStepsAhead)))
	}
}

// nearForecast returns the corrected forecast for row i of a request, in the label's unit. score is the model's uncorrected output for the
// row.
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
