package feature

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// This file turns numbers into the steps that a job without a label counts.

// A number becomes one of Steps steps. The centre of its sample is at MiddleStep.
const (
	Steps      = 128
	MiddleStep = 64
)

// stepsPerSpread is the number of steps in one standard deviation of the sample.
const stepsPerSpread = 4

// steps is linear near the centre, and logarithmic far from it.
var steps = fixedTransform{
	key: "steps", bounded: true,
	describe: func(f *tidemill.FeatureSpec) string {
		if len(f.Steps) != 3 {
			return ""
		}
		return fmt.Sprintf("steps: [%v, %v, %v]", f.Steps[0], f.Steps[1], f.Steps[2])
	},
	check: func(f *tidemill.FeatureSpec) (what, remedy string) {
		const write = "leave it out, or write steps: [centre, scale, spread]"
		switch s := f.Steps; {
		case s == nil:
		case len(s) != 3:
			return fmt.Sprintf("steps takes three numbers, not %d", len(s)), write
		case !isFinite(s[0]) || !isFinite(s[1]) || !isFinite(s[2]) || s[1] <= 0 || s[2] <= 0:
			return "the scale and the spread of steps must be above 0", write
		}
		return "", ""
	},
	make: func(f *tidemill.FeatureSpec) func([]float64) {
		centre, scale, spread := f.Steps[0], f.Steps[1], f.Steps[2]
		return func(x []float64) {
			for i, v := range x {
				x[i] = stepOfDistance((v-centre)/scale, spread)
			}
		}
	},
}

// stepOfDistance returns the step of a number at a distance from the centre, in units of the scale. NaN stays NaN.
func stepOfDistance(distance, spread float64) float64 {
	return min(max(math.RoundToEven(stepsPerSpread*math.Asinh(distance)/spread)+MiddleStep, 0), Steps-1)
}

// scaleForSteps takes the place of the transform steps. The engine gets the numbers in units of the
// scale, and calls StepOfScaled.
func scaleForSteps(setting []float64) func([]float64) {
	const largest = 1e37
	origin, scale := originOfSteps(setting), setting[1]
	return func(x []float64) {
		for i, v := range x {
			x[i] = min(max((v-origin)/scale, -largest), largest)
		}
	}
}

// originOfSteps returns the number that is scaled to 0. It is the centre only where 32 bits could not tell the values near the
// centre apart, because a key with small values would lose its digits.
func originOfSteps(setting []float64) float64 {
	if math.Abs(setting[0]) > 1000*setting[1] {
		return setting[0]
	}
	return 0
}

// StepOfScaled returns the step of a number that scaleForSteps has scaled. x must not be NaN.
func StepOfScaled(setting []float64, x float64) byte {
	centre := float32((setting[0] - originOfSteps(setting)) / setting[1]) // rounded as x is
	return byte(stepOfDistance(x-float64(centre), setting[2]))
}

// StepsSettingFromSample returns the value of the key steps for a sample of a number. NaN is a missing value. Without any value the steps
// are wide enough for all usual magnitudes, and ok is false.
func StepsSettingFromSample(sample []float64) (setting []float64, ok bool) {
	values := slices.DeleteFunc(slices.Clone(sample), func(x float64) bool { return !isFinite(x) })
	if len(values) == 0 {
		return []float64{0, 1, 2}, false
	}
	centre := median(values)
	var distances []float64
	for _, x := range values {
		if x != centre {
			distances = append(distances, min(math.Abs(x-centre), math.MaxFloat64))
		}
	}
	if distances == nil {
		return []float64{centre, cmp.Or(roundToFourDigits(0.03*math.Abs(centre)), 0.001), 0.5}, true
	}
	scale := median(distances)
	var sum, squares float64
	for _, x := range values {
		u := min(max(math.Asinh((x-centre)/scale), -10), 10) // the limit keeps one huge value from widening all steps
		sum += u
		squares += float64(u * u)
	}
	mean := sum / float64(len(values))
	return []float64{centre, roundToFourDigits(scale), roundToFourDigits(math.Sqrt(squares/float64(len(values)) - float64(mean*mean)))}, true
}

// median sorts values and returns their median.
func median(values []float64) float64 {
	slices.Sort(values)
	return values[(len(values)-1)/2]/2 + values[len(values)/2]/2
}

// roundToFourDigits returns x with four significant digits, which keeps job files readable.
func roundToFourDigits(x float64) float64 {
	if short, err := strconv.ParseFloat(strconv.FormatFloat(x, 'g', 4, 64), 64); err == nil {
		return short
	}
	return x
}

// Numbers returns the values of the plan's dense number j in rows, before they are narrowed to 32 bits.
func (p *Plan) Numbers(rows arrow.RecordBatch, j int) ([]float64, error) {
	w := p.borrowWorkspace()
	defer p.pool.Put(w)
	rows, err := w.computeAndLocateColumns(p, rows)
	if err != nil {
		return nil, err
	}
	arr, err := w.columnArray(rows, p.dense[j].col)
	if err != nil {
		return nil, err
	}
	x := make([]float64, arr.Len())
	return x, p.dense[j].loadAndTransform(x, w, arr)
}
