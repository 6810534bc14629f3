package native_test

import (
	"encoding/json"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/model/engines/native"
)

// rankingShape has four fields: a user, an item, a history of items with the given maximum length, and the history's
// match strength.
func rankingShape(width, most int) engine.Shape {
	return engine.Shape{Fields: 4, Width: width, IsCross: make([]bool, 4), Outputs: 1, Attended: []engine.Attended{{Field: 2, Target: 1, Strength: 3, Max: most}}}
}

func addField(in *engine.Inputs, ids ...uint64) {
	in.IDs = append(in.IDs, ids...)
	in.Offsets = append(in.Offsets, int32(len(in.IDs)))
}

func near(t *testing.T, name string, got, want []float32) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("%s has %d values, want %d", name, len(got), len(want))
	}
	for i := range want {
		if !(math.Abs(float64(got[i]-want[i])) <= 2e-6*(1+math.Abs(float64(want[i])))) {
			t.Errorf("%s[%d] = %v, want %v", name, i, got[i], want[i])
		}
	}
}

// The batch and the expected results come from testdata/attention.py, which uses PyTorch's automatic differentiation.
func TestAttentionAgreesWithPyTorch(t *testing.T) {
	var want struct {
		Fields                       [][][]uint64
		Numbers, Labels, Predictions []float32
		Parameters, Gradients        map[string][]float32
	}
	data, err := os.ReadFile("testdata/attention.json")
	if err == nil {
		err = json.Unmarshal(data, &want)
	}
	if err != nil {
		t.Fatal(err)
	}
	in := new(engine.Inputs)
	in.Reset(4, 3)
	in.N, in.Dense, in.Labels = len(want.Labels), want.Numbers, want.Labels
	for _, ids := range slices.Concat(want.Fields...) {
		addField(in, ids...)
	}
	for _, level := range kernel.SupportedLevels() {
		m, err := native.Compile(&tidemill.Spec{Architecture: tidemill.Architecture{Kind: tidemill.DeepFM, Dim: 4, Hidden: []int{6}}}, rankingShape(3, 5), level, nil)
		if err != nil {
			t.Fatal(err)
		}
		look := engine.Lookups(nil, new(engine.Scratch), in, m)
		rows := func(table []float32) (out []float32) {
			for _, id := range look[0].Unique {
				out = append(out, table[5*id:][:5]...)
			}
			return out
		}
		p := &engine.Params{Rows: [][]float32{rows(want.Parameters["factors"])}}
		for _, tensor := range m.Tensors() {
			p.Dense = append(p.Dense, want.Parameters[tensor.Name])
		}
		r := m.NewStepper().Step(in, look, p)
		near(t, "predictions", r.Predictions, want.Predictions)
		near(t, "gradient of factors", r.RowGrads[0], rows(want.Gradients["factors"]))
		for k, tensor := range m.Tensors() {
			near(t, "gradient of "+tensor.Name, r.DenseGrads[k], want.Gradients[tensor.Name])
		}
	}
}

// rankingBatch returns n examples with histories of the given length. The item and the history draw from the same few
// ids.
func rankingBatch(n, length int) *engine.Inputs {
	r := rand.New(rand.NewPCG(3, 3))
	in := new(engine.Inputs)
	in.Reset(4, 0)
	in.N = n
	for range n {
		addField(in, 1000+r.Uint64N(5))
		addField(in, r.Uint64N(40))
		for range length {
			in.IDs = append(in.IDs, r.Uint64N(40))
		}
		addField(in)
		addField(in, 2000)
		in.Labels = append(in.Labels, float32(r.IntN(2)))
	}
	return in
}

// A large batch takes the stepper's blocked and parallel paths, which the small batches of the conformance suite do not reach.
func TestAttentionOfLargeBatchesOnSeveralProcessors(t *testing.T) {
	const n, length = 700, 6
	for _, kind := range kinds[1:] {
		m, err := native.Compile(&tidemill.Spec{Architecture: tidemill.Architecture{Kind: kind, InitScale: 0.3}}, rankingShape(0, length), kernel.Best(), engine.NewCoreBudget(3))
		if err != nil {
			t.Fatal(err)
		}
		in := rankingBatch(n, length)
		look := engine.Lookups(nil, new(engine.Scratch), in, m)
		p := initial(m, look)
		whole, single := m.NewStepper().Step(in, look, p), m.NewStepper()
		sums := make([][]float32, len(look))
		for i := range n {
			lo, hi := in.Span(i)
			one := &engine.Inputs{N: 1, Fields: 4, IDs: in.IDs[lo:hi], Offsets: in.Offsets[:5], Labels: in.Labels[i : i+1]}
			own := slices.Clone(look)
			for table := range own {
				own[table].Index = look[table].Index[lo:hi]
			}
			r := single.Step(one, own, p)
			near(t, kind+": prediction", r.Predictions, whole.Predictions[i:i+1])
			for table, grads := range r.RowGrads {
				sums[table] = engine.Sized(sums[table], len(grads))
				kernel.Generic.Axpy(sums[table], 1.0/n, grads)
			}
		}
		for table := range sums {
			near(t, kind+": gradient", whole.RowGrads[table], sums[table])
		}
	}
}

func BenchmarkAttention(b *testing.B) {
	m, err := native.Compile(&tidemill.Spec{Architecture: tidemill.Architecture{Kind: tidemill.DeepFM, Dim: 32}}, rankingShape(0, 50), kernel.Best(), nil)
	if err != nil {
		b.Fatal(err)
	}
	in := rankingBatch(500, 50)
	look := engine.Lookups(nil, new(engine.Scratch), in, m)
	p, s, dst := initial(m, look), m.NewStepper(), make([]float32, in.N)
	b.Run("predict", func(b *testing.B) {
		for b.Loop() {
			s.Predict(dst, in, look, p)
		}
	})
	b.Run("step", func(b *testing.B) {
		for b.Loop() {
			s.Step(in, look, p)
		}
	})
}
