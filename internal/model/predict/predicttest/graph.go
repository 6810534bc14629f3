package predicttest

import (
	"math"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/engines/native"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// WithOutputs gives three outputs to the model version f, whose spec must come from the function [Spec]. Only a StandIn can load the
// result. For the prediction p, the output "clicked" is p, "bought" is p/2, and "vector" is [p, -p].
func WithOutputs(f *snapshot.VersionFiles) *snapshot.VersionFiles {
	f.Spec.Engine = "tensorflow"
	f.Spec.Former.ZeroStart, f.Transforms = true, nil // like a graph, the model keeps no statistics of its labels
	f.Spec.Architecture.Outputs = []tidemill.GraphOutput{{Name: "clicked", Width: 1}, {Name: "bought", Width: 1}, {Name: "vector", Width: 2}}
	f.Version.SpecHash = f.Spec.Hash()
	return f
}

// VersionWithOutputs returns a version with random weights and the three outputs of WithOutputs.
func VersionWithOutputs(tb testing.TB, name string, number int64) *snapshot.VersionFiles {
	tb.Helper()
	return WithOutputs(RandomVersionFiles(tb, name, number))
}

// StandIn is an engine.Isolator that takes the place of TensorFlow for the versions of WithOutputs. It computes with the
// native engine, in this process.
type StandIn struct {
	// ReturnsInfiniteOutput makes the second value of the output "vector" infinite.
	ReturnsInfiniteOutput bool
	// OnPredict is called with the number of rows of each Predict. It may be nil.
	OnPredict func(rows int)
	// OnEvaluate is the same for Evaluate.
	OnEvaluate func(rows int)
	// RowCost is the result of engine.Costed. Above 0, the model counts as a graph.
	RowCost int64
}

// Compile implements engine.Isolator.
func (x StandIn) Compile(s *tidemill.Spec, shape engine.Shape, o engine.Options) (engine.Model, error) {
	plain := *s
	plain.Engine = ""
	if plain.Architecture.Kind == tidemill.Graph {
		plain.Architecture.Kind = tidemill.Logistic
	}
	m, err := native.Driver().Compile(&plain, shape, o)
	return &standInModel{m, x}, err
}

type standInModel struct {
	engine.Model
	options StandIn
}

func (m *standInModel) RowCost() int64 { return m.options.RowCost }

func (m *standInModel) NewStepper() engine.Stepper {
	return &standInStepper{Stepper: m.Model.NewStepper(), options: m.options}
}

type standInStepper struct {
	engine.Stepper
	options     StandIn
	predictions []float32 // the predictions for the last batch
}

func (s *standInStepper) Predict(dst []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	s.Stepper.Predict(dst, in, look, p)
	s.predictions = append(s.predictions[:0], dst...)
	if s.options.OnPredict != nil {
		s.options.OnPredict(in.N)
	}
}

func (s *standInStepper) Evaluate(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	r := s.Stepper.Evaluate(in, look, p)
	s.predictions = append(s.predictions[:0], r.Predictions...)
	if s.options.OnEvaluate != nil {
		s.options.OnEvaluate(in.N)
	}
	return r
}

func (s *standInStepper) GraphOutput(k int) []float32 {
	values := GraphOutput(k, s.predictions)
	for i := 1; s.options.ReturnsInfiniteOutput && k == 2 && i < len(values); i += 2 {
		values[i] = float32(math.Inf(1))
	}
	return values
}

// GraphOutput returns the values of output k, 1 or 2, of a version from WithOutputs, given its predictions.
func GraphOutput(k int, predictions []float32) (values []float32) {
	for _, p := range predictions {
		if k == 1 {
			values = append(values, p/2)
		} else {
			values = append(values, p, -p)
		}
	}
	return values
}
