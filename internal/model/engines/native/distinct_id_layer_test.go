package native_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/model/engines/native"
)

// compileDeep compiles architecture a with a first layer of 150 units, which is wide enough to be processed in several
// strips.
func compileDeep(t *testing.T, a tidemill.Architecture, fields, width int, level kernel.Level) engine.Model {
	t.Helper()
	shape := engine.Shape{Fields: fields, Width: width, IsCross: make([]bool, fields), FieldNames: make([]string, fields), Outputs: 1}
	a.Dim, a.Hidden = 7, []int{150, 20}
	spec := &tidemill.Spec{Architecture: a}
	if a.Loss == engine.LossSoftmax {
		spec.Label.Type, shape.Outputs = tidemill.Multiclass, 3
	}
	m, err := native.Compile(spec, shape, level, nil)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// Computing the first layer per distinct id (folding) gives the same results as computing it per example. Batches with
// explicit values are never folded, so the same batch with values of 1 is the reference.
func TestFolded(t *testing.T) {
	for _, level := range kernel.SupportedLevels() {
		for _, a := range []tidemill.Architecture{
			{Kind: tidemill.MLP}, {Kind: tidemill.WideDeep}, {Kind: tidemill.DeepFM},
			{Kind: tidemill.MLP, LayerNorm: true}, {Kind: tidemill.DeepFM, Dropout: 0.3}, {Kind: tidemill.DeepFM, Loss: engine.LossSoftmax},
			{Kind: tidemill.DeepFM, Precision: tidemill.BFloat16},
		} {
			for _, n := range []int{64, 512 + 130, 512 + 132} {
				const fields = 15
				width := n % 4 // the batch of 64 examples has no dense numbers
				m := compileDeep(t, a, fields, width, level)
				in, _, _ := batch(m, n, fields, width)
				for j := range in.IDs {
					in.IDs[j] = tidemill.Mix(uint64(j%fields)<<32 | in.IDs[j]%30)
				}
				for i := range n {
					in.Keys = append(in.Keys, uint64(i))
				}
				look := engine.Lookups(nil, new(engine.Scratch), in, m)
				p := initial(m, look)
				r := rand.New(rand.NewPCG(5, 5))
				for _, rows := range p.Rows {
					for i := range rows {
						rows[i] += float32(0.1 * r.NormFloat64()) // add noise, because the linear weights would otherwise all be 0
					}
				}
				dead := []int{1, 3, 150}[n%3] // distance between the inactive units of each layer; 1 makes all units inactive
				for i, spec := range m.Tensors() {
					if !a.LayerNorm && strings.HasPrefix(spec.Name, "hidden") && strings.HasSuffix(spec.Name, "bias") {
						for u := 0; u < len(p.Dense[i]); u += dead {
							p.Dense[i][u] = -100
						}
					}
				}
				folded := m.NewStepper().Step(in, look, p)
				one := *in
				for range in.IDs {
					one.Values = append(one.Values, 1)
				}
				plain := m.NewStepper().Step(&one, look, p)
				closeTo := func(what string, got, want []float32) {
					var most, differ, length, distance float64
					for i, v := range want {
						d := math.Abs(float64(got[i]) - float64(v))
						most, differ = max(most, math.Abs(float64(v))), max(differ, d)
						length, distance = length+float64(v)*float64(v), distance+d*d
					}
					ok := differ <= 2e-6*most
					// only the per-example reference multiplies in bfloat16, so a few ReLU units switch differently
					if a.Precision == tidemill.BFloat16 {
						ok = distance <= 0.15*0.15*length
					}
					if !ok {
						t.Errorf("%+v at %v, %d examples: %s of up to %v differ by %v, of length %v by %v",
							a, level, n, what, most, differ, math.Sqrt(length), math.Sqrt(distance))
					}
				}
				closeTo("losses", folded.Losses, plain.Losses)
				for i, spec := range m.Tables() {
					closeTo("gradients of "+spec.Name, folded.RowGrads[i], plain.RowGrads[i])
				}
				for i, spec := range m.Tensors() {
					closeTo("gradients of "+spec.Name, folded.DenseGrads[i], plain.DenseGrads[i])
				}
			}
		}
	}
}

// The order of a batch's distinct ids depends on the sharding. It must not change any bit of the gradients that are
// computed per distinct id.
func TestFoldsIgnoreShards(t *testing.T) {
	const n, fields, width = 300, 4, 2
	for _, level := range kernel.SupportedLevels() {
		m := compileDeep(t, tidemill.Architecture{Kind: tidemill.DeepFM}, fields, width, level)
		in, _, _ := batch(m, n, fields, width)
		for j := range in.IDs {
			in.IDs[j] = tidemill.Mix(in.IDs[j] % 50) // make the fields share ids
		}
		step := func(shards int) ([]float32, map[uint64][]float32) {
			scratch := new(engine.Scratch)
			look := engine.Lookups(nil, scratch, in, m)
			scratch.SortByShard(&look[0], shards)
			res := m.NewStepper().Step(in, look, initial(m, look))
			dim, rows := m.Tables()[0].Dim, map[uint64][]float32{}
			for k, id := range look[0].Unique {
				rows[id] = res.RowGrads[0][k*dim : (k+1)*dim]
			}
			var dense []float32
			for _, g := range res.DenseGrads {
				dense = append(dense, g...)
			}
			return dense, rows
		}
		dense, rows := step(1)
		sharded, shardedRows := step(64)
		for i, v := range dense {
			if math.Float32bits(v) != math.Float32bits(sharded[i]) {
				t.Fatalf("%v: value %d of the gradients of tensors differs", level, i)
			}
		}
		for id, g := range rows {
			for i, v := range g {
				if math.Float32bits(v) != math.Float32bits(shardedRows[id][i]) {
					t.Fatalf("%v: value %d of the gradient of id %d differs", level, i, id)
				}
			}
		}
	}
}

// Strip boundaries can fall inside the SIMD vectors in which the weight's gradient is written. Concurrent tasks must
// not overwrite each other's results.
func TestStripsLoseNothing(t *testing.T) {
	const n, fields = 1024, 8 // with this many fields, the strips' tasks run in parallel
	shape := engine.Shape{Fields: fields, IsCross: make([]bool, fields), FieldNames: make([]string, fields), Outputs: 1}
	spec := &tidemill.Spec{Architecture: tidemill.Architecture{Kind: tidemill.MLP, Dim: 4, Hidden: []int{256}}}
	alone, err := native.Compile(spec, shape, kernel.Best(), nil)
	if err != nil {
		t.Fatal(err)
	}
	shared, err := native.Compile(spec, shape, kernel.Best(), engine.NewCoreBudget(4))
	if err != nil {
		t.Fatal(err)
	}
	in, _, _ := batch(alone, n, fields, 0)
	for j := range in.IDs {
		in.IDs[j] = tidemill.Mix(uint64(j%fields)<<32 | in.IDs[j]%5)
	}
	look := engine.Lookups(nil, new(engine.Scratch), in, alone)
	p := initial(alone, look)
	for i, spec := range alone.Tensors() {
		if strings.HasSuffix(spec.Name, "bias") && len(p.Dense[i]) == 256 {
			for u := 0; u < 256; u += 7 {
				p.Dense[i][u] = -100
			}
		}
	}
	want, st := alone.NewStepper().Step(in, look, p), shared.NewStepper()
	for range 300 {
		got := st.Step(in, look, p)
		for i := range want.DenseGrads {
			same(t, "gradient of a tensor", got.DenseGrads[i], want.DenseGrads[i])
			if t.Failed() {
				return
			}
		}
	}
}

// A folded layer clears its gradients itself. Nothing of an earlier batch may remain in them, even if the batch is empty, and
// a batch of several blocks must keep the sums of all of them.
func TestFoldedGradientsStartAtZero(t *testing.T) {
	const fields, width = 3, 2
	for _, a := range []tidemill.Architecture{{Kind: tidemill.WideDeep}, {Kind: tidemill.DeepFM}, {Kind: tidemill.DeepFM, Precision: tidemill.BFloat16}} {
		m := compileDeep(t, a, fields, width, kernel.Best())
		used := m.NewStepper()
		for _, n := range []int{300, 0, 300, 8192 + 4096} {
			in, _, _ := batch(m, n, fields, width)
			for j := range in.IDs {
				in.IDs[j] = tidemill.Mix(uint64(j%fields)<<32 | in.IDs[j]%30)
			}
			look := engine.Lookups(nil, new(engine.Scratch), in, m)
			p := initial(m, look)
			gradients := func(s engine.Stepper) [][]float32 {
				res := s.Step(in, look, p)
				return slices.Concat(res.RowGrads, res.DenseGrads)
			}
			got := gradients(used)
			for i, want := range gradients(m.NewStepper()) {
				same(t, "gradient of a used stepper", got[i], want)
			}
			if a.Precision == tidemill.BFloat16 {
				continue
			}
			in.Values = slices.Repeat([]float32{1}, len(in.IDs)) // prevents folding
			for i, want := range gradients(m.NewStepper()) {
				var length, distance float64
				for k, v := range want {
					length, distance = math.Hypot(length, float64(v)), math.Hypot(distance, float64(got[i][k]-v))
				}
				if distance > 0.01*length {
					t.Errorf("%s, %d examples: gradient %d of length %v differs by %v without folding", a.Kind, n, i, length, distance)
				}
			}
		}
	}
}
