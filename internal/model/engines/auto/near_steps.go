package auto

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/input/series"
)

// From edition 6 on, a row that has labels nearer than the horizon brings near columns (package series). The model first forecasts
// the row as at the horizon, which accounts for its planned columns. A correction then adds what the newer labels say. Each class of
// distances has its own correction, which learns from the training rows that were given a distance of that class.

// Indexes of the values that describe a row to a correction. Labels and forecasts are differences from the row's base, in the unit of
// its near summary.
const (
	nearDistance = iota // 0 if the row has no correction
	nearFarUnit         // the unit of the learner's score
	nearLevel           // the base, with the label's offset
	nearNoise           // seriesRow.noise of the near summary
	nearLabel           // 0 in a request
	nearBaseline
	nearForecasts // the first of the simple forecasts
)

// Indexes of the inputs of a correction's regression.
const (
	blendInput     = iota // the blend of the near forecasts
	scoreInput            // the learner's score
	forecastInputs        // the baseline and then each forecast, minus that blend
)

const (
	shareVariance    = 0.3   // prior variance of the weights of blendInput and scoreInput
	forecastVariance = 0.005 // prior variance of the other weights
	forgetNear       = 1e-3
	mostNearUnits    = 2  // limit on an error that the regression learns from
	scalePriorRows   = 10 // number of average errors with which the scale of a class begins
)

// A correction moves a forecast by the blend of its row's near forecasts, and by a regression on those forecasts.
type correction struct {
	blend  series.BlendErrorSums
	solver newtonSolver
	// weight is that of the recent rows. misses is the weighted sum of their absolute errors, each relative to its row's noise.
	weight, misses float64
}

func newCorrection(forecasts int) correction {
	n := forecastInputs + 1 + forecasts
	c := correction{blend: make(series.BlendErrorSums, series.BlendErrorSumsLen(forecasts)), solver: newNewtonSolver(n, shareVariance, forecastVariance)}
	c.solver.p[scoreInput*n+scoreInput] = shareVariance
	return c
}

func (c *correction) encodeOrDecode(to *codec) {
	to.floats(c.blend)
	c.solver.encodeOrDecode(to)
	to.float(&c.weight)
	to.float(&c.misses)
}

// nearSteps holds the corrections of a job, and the errors of the corrected forecasts. One set of histograms serves all distances,
// because each error is divided by the scale of its class.
type nearSteps struct {
	corrections []correction // by series.DistanceClass
	errors      errorHistograms

	weights, x, px []float64 // scratch buffers; x holds the inputs of the last forecast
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

// appendNearRow appends the values that describe row i to a correction.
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

// forecast returns the corrected forecast of a row. score is the learner's, in its own unit.
func (n *nearSteps) forecast(row []float32, score float64) float64 {
	c, forecasts := n.correctionAt(float64(row[nearDistance])), row[nearForecasts:]
	n.weights = resizeSlice(n.weights, len(forecasts))
	c.blend.Weights(n.weights)
	blend := series.Base(forecasts, n.weights, float64(row[nearBaseline]))
	n.x = append(n.x[:0], blend, score*float64(row[nearFarUnit]))
	for _, x := range row[nearBaseline:] {
		input := float64(x) - blend
		if !isFinite(input) {
			input = 0
		}
		n.x = append(n.x, input)
	}
	return n.x[blendInput] + n.x[scoreInput] + dot(c.solver.w, n.x)
}

// scale returns the typical error of a class, relative to that of all classes.
func (n *nearSteps) scale(c *correction) float64 {
	var weight, misses float64
	for i := range n.corrections {
		weight += n.corrections[i].weight
		misses += n.corrections[i].misses
	}
	if !(misses > 0) {
		return 1
	}
	return (c.misses*weight/misses + scalePriorRows) / (c.weight + scalePriorRows)
}

// A nearOutcome describes a training row, besides the values from appendNearRow.
type nearOutcome struct {
	score      float64 // the learner's, before it learned the row
	weight     float64
	groupNoise float64
	isZero     bool // whether the label is 0
	hasFloor   bool // whether forecasts are never negative
}

// learn counts the error of a row's corrected forecast, and then trains its correction.
func (n *nearSteps) learn(row []float32, o nearOutcome) {
	if row[nearDistance] == 0 || !(o.weight > 0) {
		return
	}
	c, forecast := n.correctionAt(float64(row[nearDistance])), n.forecast(row, o.score)
	label, level, noise := float64(row[nearLabel]), float64(row[nearLevel]), float64(row[nearNoise])
	answer := forecast
	if o.hasFloor {
		answer = max(forecast, -level)
	}
	miss := clipMagnitude(label-answer, mostUnits) / (noise * o.groupNoise)
	if !isFinite(miss) {
		return
	}
	size := (level + answer) / noise
	n.errors.addMiss(levelIndex(size), 0, miss/n.scale(c), o.weight)
	n.errors.zeros.add(size, o.isZero, o.weight)
	kept := 1 - math.Ln2/n.errors.halfLife()
	c.weight, c.misses = kept*c.weight+o.weight, kept*c.misses+o.weight*math.Abs(miss)

	c.blend.AddScaled(row[nearForecasts:], label, o.weight, 1, mostUnits)
	n.px = resizeSlice(n.px, len(n.x))
	c.solver.updateWithRow(n.x, o.weight*clipMagnitude(label-forecast, mostNearUnits), o.weight, forgetNear, 1, n.px)
}

// fade ages the blends while that of the horizon fades by the factor kept. They fade more slowly, because each gets fewer rows.
func (n *nearSteps) fade(kept float64) {
	for i := 0; kept < 1 && i < len(n.corrections); i++ {
		n.corrections[i].blend.Decay(-kernel.Log(kept) / math.Ln2 / float64(len(n.corrections)))
	}
}

// nearForecast returns the forecast of row i of a request from its near columns. score is the learner's.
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

// encodeOrDecodeNearSteps reads or writes the corrections and the shares of zeros, which precede the noise of groups if the job has
// them. A state from another job may lack them, or have other corrections.
func (v *stateForSteppers) encodeOrDecodeNearSteps(c *codec) {
	if !c.beginsOptionalPart(formatNearSteps, v.near != nil) {
		return
	}
	own := v
	if v.near == nil {
		own = &stateForSteppers{near: new(nearSteps), errors: new(errorHistograms), baselineErrors: new(errorHistograms)}
	}
	for _, e := range []*errorHistograms{own.errors, own.baselineErrors, &own.near.errors} {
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
		own.near.errors.encodeOrDecode(c)
	}
}
