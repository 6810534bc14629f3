//go:build tensorflow

package tensorflow

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/engine"
)

// stepper implements engine.Stepper for the graphs that this package builds.
type stepper struct {
	m   *model
	run *session
	err error

	ones []float32
	dst  [][]float32 // destinations of a step's fetches

	res engine.Result
}

func newStepper(m *model) *stepper {
	s := &stepper{m: m}
	s.res.RowGrads = make([][]float32, len(m.plan.Tables))
	s.res.DenseGrads = make([][]float32, len(m.plan.Tensors))
	for k, t := range m.plan.Tensors {
		s.res.DenseGrads[k] = make([]float32, t.Len())
	}
	s.run = newSession(m.sessions, m.feeds)
	return s
}

// Err implements engine.Stepper.
func (s *stepper) Err() error { return s.err }

// Predict implements engine.Stepper.
func (s *stepper) Predict(dst []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	s.m.plan.MustFit("tensorflow", in, look, p)
	if len(dst) != in.N*s.m.plan.Outputs {
		panic("tensorflow: Predict needs a destination of N × Outputs values")
	}
	if in.N == 0 {
		return
	}
	s.forward(in, look, p)
	s.dst = append(s.dst[:0], dst)
	s.err = s.run.run(&s.m.predict, s.dst)
}

// Evaluate implements engine.Stepper.
func (s *stepper) Evaluate(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	if s.begin(in, look, p) {
		s.dst = append(s.dst[:0], s.res.Predictions, s.res.Losses)
		s.err = s.run.run(&s.m.evaluate, s.dst)
	}
	return &s.res
}

// Step implements engine.Stepper.
func (s *stepper) Step(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	m, r := s.m, &s.res
	if len(m.masks) > 0 && len(in.Keys) != in.N {
		panic("tensorflow: Step with dropout needs a key for each example")
	}
	compute := s.begin(in, look, p)
	for t := range r.RowGrads {
		r.RowGrads[t] = zeros(r.RowGrads[t], len(p.Rows[t]))
	}
	if !compute {
		for k := range r.DenseGrads {
			clear(r.DenseGrads[k])
		}
		return r
	}
	scale, n := room[float32](s.run, m.scale, float32s, in.N, 1), float32(in.N)
	for i := range scale {
		scale[i] = 1 / n
		if len(in.Weights) > 0 {
			scale[i] = in.Weights[i] / n
		}
	}
	s.keep(in)
	s.dst = append(s.dst[:0], r.Predictions, r.Losses)
	for _, f := range m.by {
		var to []float32 // only the gradient of a dense tensor is copied; the method spread reads the other gradients in place
		if k := slices.Index(m.tensors, f); k >= 0 {
			to = r.DenseGrads[k]
		}
		s.dst = append(s.dst, to)
	}
	if s.err = s.run.run(&m.step, s.dst); s.err == nil {
		s.err = s.spread(in, look, p)
	}
	return r
}

// begin fills the feeds that Evaluate and Step have in common. It reports whether there is anything to compute.
func (s *stepper) begin(in *engine.Inputs, look []engine.Lookup, p *engine.Params) bool {
	s.m.plan.MustFit("tensorflow", in, look, p)
	if len(in.Labels) != in.N {
		panic("tensorflow: a step needs a label for each example")
	}
	k := s.m.plan.Outputs
	s.res.Predictions, s.res.Losses = engine.Sized(s.res.Predictions, in.N*k), engine.Sized(s.res.Losses, in.N)
	if in.N == 0 {
		return false
	}
	s.forward(in, look, p)
	label := room[float32](s.run, s.m.label, float32s, in.N, k)
	if s.m.plan.Loss == engine.LossSoftmax {
		oneHot(label, in.Labels, k)
	} else {
		copy(label, in.Labels)
	}
	return true
}

// oneHot writes the one-hot encoding of labels to dst. An invalid class gives a row of NaN.
func oneHot(dst, labels []float32, k int) {
	clear(dst)
	for i, y := range labels {
		if y >= 0 && y < float32(k) && y == float32(int(y)) {
			dst[i*k+int(y)] = 1
			continue
		}
		for c := range k {
			dst[i*k+c] = float32(math.NaN())
		}
	}
}

// keep computes each hidden layer's dropout mask from the examples' keys, and feeds it to the graph.
func (s *stepper) keep(in *engine.Inputs) {
	for l, f := range s.m.masks {
		d := s.m.plan.Deep
		units := d.Layers[l].Out
		mask := room[float32](s.run, f, float32s, in.N, units)
		kept := 1 / (1 - d.Dropout)
		for at := range mask {
			mask[at] = 0
			if engine.Keep(in.Keys[at/units], l, at%units, d.Dropout) {
				mask[at] = kept
			}
		}
	}
}

// zeros returns n zeros, reusing s if its capacity suffices.
func zeros(s []float32, n int) []float32 {
	s = engine.Sized(s, n)
	clear(s)
	return s
}
