package cuda_test

import (
	"math"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/model/engines/cuda"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/cudatest"
	"github.com/tidemill/tidemill/internal/model/engines/native"
)

// A batch of a very deep model is computed correctly, although it needs more driver calls than one driver thread can
// queue at once.
func TestDeepModels(t *testing.T) {
	cudatest.Use(t)
	hidden := func(n int) []int { return slices.Repeat([]int{8}, n) }
	for _, a := range []tidemill.Architecture{
		{Kind: tidemill.MLP, Hidden: hidden(32), LayerNorm: true},
		{Kind: tidemill.DCN, Hidden: hidden(8), CrossLayers: 32, Rank: 4},
	} {
		spec := &tidemill.Spec{Architecture: a, Label: tidemill.LabelSpec{Type: tidemill.Binary}}
		shape := engine.Shape{Width: 4, DenseNames: []string{"a", "b", "c", "d"}, Outputs: 1}
		step := func(m engine.Model, err error) *engine.Result {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
			const rows = 20
			in := new(engine.Inputs)
			in.Reset(0, 4)
			in.N, in.Dense, in.Labels = rows, make([]float32, rows*4), make([]float32, rows)
			for i := range in.Dense {
				in.Dense[i] = float32(i%7) / 7
			}
			p := &engine.Params{}
			for k, x := range m.Tensors() {
				values := make([]float32, x.Len())
				for i := range values {
					values[i] = float32((i+k)%5-2) / 8
				}
				p.Dense = append(p.Dense, values)
			}
			s := m.NewStepper()
			r := s.Step(in, make([]engine.Lookup, len(m.Tables())), p)
			if err := s.Err(); err != nil {
				t.Fatalf("%s with %d hidden and %d cross layers: %v", a.Kind, len(a.Hidden), a.CrossLayers, err)
			}
			return r
		}
		want := step(native.Compile(spec, shape, kernel.Generic, nil))
		got := step(cuda.Compile(spec, shape, engine.Options{}))
		if math.Abs(mean(got)-mean(want)) > 1e-4*math.Abs(mean(want)) {
			t.Errorf("%s with %d hidden and %d cross layers: loss %v, native %v", a.Kind, len(a.Hidden), a.CrossLayers, mean(got), mean(want))
		}
	}
}

func mean(r *engine.Result) float64 {
	sum := 0.0
	for _, x := range r.Losses {
		sum += float64(x)
	}
	return sum / float64(len(r.Losses))
}
