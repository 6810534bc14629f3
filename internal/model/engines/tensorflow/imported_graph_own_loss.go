//go:build tensorflow

package tensorflow

import (
	"math"
	"slices"

	"gonum.org/v1/gonum/optimize"

	"github.com/tidemill/tidemill/internal/compute/engine"
)

// This file computes a graph's own loss on given outputs: those of the model, or a constant.
//
// # A graph's own loss
//
// For a loss without a formula in Go, the file has a copy of it that reads placeholders in place of the outputs. The scorer feeds it the
// model's outputs, or a constant. L-BFGS fits that constant to the newest rows, again whenever they have grown by an eighth. If the loss
// reads no numbers, as with the scores of a chosen and another item, all outputs share one constant. Separate ones would be perfect.
//
// Rejected:
//   - A constant that the model's optimizer trains, or the mean of its recent outputs. Both lag behind the model, so a model of noise
//     served in 21 of 21 runs.
//   - An index of vectors for two towers. On MovieLens their hit rate at 10 is 0.13, and that of the built-in recommender 0.165.

// givenOutput holds the values of an output, for each example of a batch or once for all.
type givenOutput struct {
	values     []float32
	isConstant bool
}

// copyTo writes the values for some examples to dst.
func (g givenOutput) copyTo(dst []float32, b span) {
	if !g.isConstant {
		copy(dst, b.of(g.values))
		return
	}
	for ; len(dst) > 0; dst = dst[len(g.values):] {
		copy(dst, g.values)
	}
}

// giveOutputs makes the given outputs those of the last Predict.
func (s *graphStepper) giveOutputs(predictions []float32) {
	s.given = s.given[:0]
	for _, i := range s.m.given {
		values := predictions
		if k := s.m.spec.Architecture.OutputIndex(s.m.file.Manifest.Inputs[i].Name); k > 0 {
			values = s.GraphOutput(k)
		}
		s.given = append(s.given, givenOutput{values: values})
	}
}

// giveConstant makes the given outputs constant.
func (s *graphStepper) giveConstant(constant []float32) {
	s.given = s.given[:0]
	for _, i := range s.m.given {
		width := s.m.file.Manifest.Inputs[i].Shape[1]
		s.given, constant = append(s.given, givenOutput{values: constant[:width], isConstant: true}), constant[width:]
	}
}

// runBlocks is like runRows, but runs a loss that compares rows on one block at a time.
func (s *graphStepper) runBlocks(prog *program, b span, dst [][]float32) error {
	size := s.m.spec.LossBlock()
	if size == 1 {
		size = b.len()
	}
	for lo := b.lo; lo < b.hi; lo += size {
		if err := s.runRows(prog, b.part(lo, min(lo+size, b.hi)), dst); err != nil {
			return err
		}
	}
	return nil
}

// ConstantLosses implements engine.GraphLossStepper.
func (s *graphStepper) ConstantLosses(constant []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) []float32 {
	s.check(in, look, p)
	s.sizeResult(in)
	s.forgetRefusals()
	s.giveConstant(constant)
	s.err = s.runBlocks(&s.m.givenLoss, span{in, look, p, 0, in.N}, [][]float32{s.res.Losses})
	return s.res.Losses
}

const (
	fitSteps  = 20 // of L-BFGS
	fitTrials = 60 // evaluations of the loss in all steps
	meanRows  = 64 // number of rows at whose mean output a search begins
)

// FitConstant implements engine.GraphLossStepper.
func (s *graphStepper) FitConstant(start []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) []float32 {
	s.check(in, look, p)
	s.sizeResult(in)
	s.forgetRefusals()
	b := span{in, look, p, 0, in.N}
	s.err = nil
	if len(start) == 0 {
		start = s.meanOutputs(b.part(0, min(in.N, meanRows)))
	}
	fit := &constantFit{s: s, rows: b, best: slices.Clone(start), least: math.Inf(1), results: [][]float32{s.res.Losses}}
	for _, i := range s.m.given {
		fit.results = append(fit.results, make([]float32, in.N*s.m.file.Manifest.Inputs[i].Shape[1]))
	}
	x := make([]float64, len(start))
	if s.m.file.HasOneConstant() {
		x = x[:1]
	}
	for k := range x {
		x[k] = float64(start[k])
	}
	settings := &optimize.Settings{
		MajorIterations: fitSteps, FuncEvaluations: fitTrials, GradientThreshold: 1e-7,
		Converger: &optimize.FunctionConverge{Relative: 1e-5, Iterations: 2},
	}
	// A search along a loss with kinks ends with an error. The best constant that it has tried is still good.
	_, _ = optimize.Minimize(optimize.Problem{Func: fit.loss, Grad: fit.gradient}, x, settings, &optimize.LBFGS{})
	return fit.best
}

// meanOutputs returns the mean of the model's finite outputs on some examples, as a constant.
func (s *graphStepper) meanOutputs(b span) (constant []float32) {
	s.predict(s.res.Predictions, b)
	s.giveOutputs(s.res.Predictions)
	for _, output := range s.given {
		values := b.of(output.values)
		width := len(values) / b.len()
		for k := range width {
			var sum, n float32
			for i := k; i < len(values); i += width {
				if values[i]-values[i] == 0 {
					sum, n = sum+values[i], n+1
				}
			}
			constant = append(constant, sum/max(1, n))
		}
	}
	return constant
}

// constantFit is the function that FitConstant minimizes. Its argument is a constant, or one number for all of its values.
type constantFit struct {
	s       *graphStepper
	rows    span
	results [][]float32 // the losses, and the gradient of each given output
	// usable marks the rows that had a finite loss at the start.
	usable []bool

	at, slope []float64 // the last argument and its gradient
	value     float64
	best      []float32
	least     float64
}

func (f *constantFit) gradient(dst, x []float64) {
	f.loss(x)
	copy(dst, f.slope)
}

// loss returns the weighted mean loss. It is infinite outside the domain of the graph's loss.
func (f *constantFit) loss(x []float64) float64 {
	if slices.Equal(x, f.at) {
		return f.value
	}
	constant := make([]float32, len(f.best))
	for k := range constant {
		constant[k] = float32(x[k%len(x)])
	}
	f.at, f.slope, f.value = slices.Clone(x), make([]float64, len(x)), math.Inf(1)
	f.s.giveConstant(constant)
	if f.s.err == nil {
		f.s.err = f.s.runBlocks(&f.s.m.givenStep, f.rows, f.results)
	}
	if f.s.err != nil {
		return f.value
	}
	if mean := f.average(); mean-mean == 0 {
		f.value = mean
	}
	if f.value < f.least {
		f.best, f.least = constant, f.value
	}
	return f.value
}

// average returns the weighted mean of the losses in f.results, and sets f.slope.
func (f *constantFit) average() float64 {
	var sum, total float64
	for n, loss := range f.results[0] {
		if n == len(f.usable) {
			f.usable = append(f.usable, loss-loss == 0)
		}
		if !f.usable[n] {
			continue
		}
		weight, k := float64(f.rows.weight(n)), 0
		sum, total = sum+weight*float64(loss), total+weight
		for _, gradients := range f.results[1:] {
			for _, g := range f.rows.part(n, n+1).of(gradients) {
				f.slope[min(k, len(f.slope)-1)] += float64(g)
				k++
			}
		}
	}
	for k := range f.slope {
		f.slope[k] /= total
	}
	return sum / total
}
