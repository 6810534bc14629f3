//go:build !noasm

// This file is excluded from noasm builds, because the native engine's tests cover the CPU instruction levels.

package cuda_test

import (
	"errors"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model/engines/cuda"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/cudatest"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/driver"
	"github.com/tidemill/tidemill/internal/model/engines/native"
)

// spec returns the spec and shape of a model with a table, dense tensors and dense numbers.
func spec(kind, precision string) (*tidemill.Spec, engine.Shape) {
	s := &tidemill.Spec{Architecture: tidemill.Architecture{Kind: kind, Dim: 4, Hidden: []int{8, 4}, Precision: precision}}
	return s, engine.Shape{Fields: 3, Width: 2, IsCross: make([]bool, 3), FieldNames: []string{"a", "b", "c"}, DenseNames: []string{"x", "y"}, Outputs: 1}
}

type batch struct {
	in   *engine.Inputs
	look []engine.Lookup
	p    *engine.Params
}

// made returns n examples with one id per field, and random parameters. Low ids are the most frequent.
func made(m engine.Model, s engine.Shape, seed uint64, n int) batch {
	r := rand.New(rand.NewPCG(seed, 7))
	in := new(engine.Inputs)
	in.Reset(s.Fields, s.Width)
	in.N = n
	for range n {
		for f := range s.Fields {
			in.IDs = append(in.IDs, tidemill.Mix(uint64(f*1000)+uint64(40*r.Float64()*r.Float64())))
			in.Offsets = append(in.Offsets, int32(len(in.IDs)))
		}
		for range s.Width {
			in.Dense = append(in.Dense, float32(r.NormFloat64()))
		}
		in.Labels = append(in.Labels, float32(r.IntN(2)))
	}
	b := batch{in: in, look: engine.Lookups(nil, new(engine.Scratch), in, m), p: new(engine.Params)}
	values := func(n int) []float32 {
		v := make([]float32, n)
		for i := range v {
			v[i] = float32(0.3 * r.NormFloat64())
		}
		return v
	}
	for t, table := range m.Tables() {
		b.p.Rows = append(b.p.Rows, values(len(b.look[t].Unique)*table.Dim))
	}
	for _, tensor := range m.Tensors() {
		b.p.Dense = append(b.p.Dense, values(tensor.Len()))
	}
	return b
}

// If no GPU is usable, the error has the right kind and includes a remedy.
func TestNoDevice(t *testing.T) {
	for name, c := range map[string]struct {
		faults []string
		set    [2]string
		kind   error
		says   string
	}{
		"none":      {set: [2]string{"STANDIN_GPUS", ""}, kind: driver.ErrMissing, says: "install NVIDIA's driver"},
		"old":       {set: [2]string{"STANDIN_VERSION", "10020"}, kind: driver.ErrOld, says: "the driver supports CUDA 10.2, but 11.0 is needed"},
		"old GPU":   {set: [2]string{"STANDIN_GPUS", "70"}, says: "compute capability 7.0"},
		"mismatch":  {faults: []string{"cuInit:1:803"}, kind: driver.ErrSetup, says: "CUDA_ERROR_SYSTEM_DRIVER_MISMATCH"},
		"no answer": {faults: []string{"cuInit:1:exit"}, kind: driver.ErrLost, says: "the driver's process ended"},
	} {
		t.Run(name, func(t *testing.T) {
			cudatest.Use(t, append([]string{"none:1:0"}, c.faults...)...)
			if c.set[0] != "" {
				t.Setenv(c.set[0], c.set[1])
			}
			d := cuda.Driver()
			if d.Err == nil || !strings.Contains(d.Err.Error(), c.says) {
				t.Fatalf("error %v, want one that says %q", d.Err, c.says)
			}
			if c.kind != nil && !strings.Contains(d.Err.Error(), c.kind.Error()) {
				t.Errorf("error %q, want one of kind %q", d.Err, c.kind)
			}
			if !errors.Is(d.Err, tidemill.ErrInvalid) {
				t.Errorf("%q is not refused with ErrInvalid", d.Err)
			}
		})
	}
	t.Run("no library", func(t *testing.T) {
		t.Setenv(cuda.LibraryEnvironment, "libnone.so.1")
		cuda.Restart()
		t.Cleanup(cuda.Restart)
		if err := cuda.Driver().Err; err == nil || !strings.Contains(err.Error(), "libnone.so.1") {
			t.Errorf("error %v, want one that names the library", err)
		}
	})
	t.Run("kept from it", func(t *testing.T) {
		cudatest.Use(t, "none:1:0")
		t.Setenv(engine.DeviceEnvironment, tidemill.DeviceCPU)
		if err := cuda.Driver().Err; err == nil || !strings.Contains(err.Error(), "--device cpu") {
			t.Errorf("error %v, want one that says why", err)
		}
	})
}

// A fault during a batch is reported as ErrDevice. Afterwards the GPU can be reopened, and computes the same results.
func TestFaults(t *testing.T) {
	s, shape := spec(tidemill.DeepFM, "")
	for name, c := range map[string]struct {
		fault string
		kind  error
		full  bool // true if the only fault is a lack of memory
	}{
		"busy":                 {"cuDevicePrimaryCtxRetain:1:46", driver.ErrBusy, false},
		"no memory":            {"cuMemAlloc_v2:5:2,cuMemAlloc_v2:9:2", driver.ErrMemory, true},
		"lost while pinning":   {"cuMemHostRegister_v2:2:700", driver.ErrLost, false},
		"kernel failed":        {"cuLaunchKernel:12:719", driver.ErrLost, false},
		"lost while computing": {"cuStreamSynchronize:2:700", driver.ErrLost, false},
		"process gone":         {"cuLaunchKernel:7:exit", driver.ErrLost, false},
		"link failed":          {"cuStreamSynchronize:2:220", driver.ErrLost, false},
		"no compiler":          {"cuModuleLoadData:1:221", driver.ErrSetup, false},
		"old kernels":          {"cuModuleLoadData:1:222", driver.ErrOld, false},
	} {
		t.Run(name, func(t *testing.T) {
			cudatest.Use(t, c.fault)
			m, err := compile(s, shape)
			if err != nil {
				t.Fatal(err)
			}
			b := made(m, shape, 1, 9)
			st := m.NewStepper()
			for range 3 {
				if err = st.Err(); err != nil {
					break
				}
				st.Step(b.in, b.look, b.p)
			}
			if err = st.Err(); !errors.Is(err, engine.ErrDevice) || !errors.Is(err, c.kind) || errors.Is(err, engine.ErrRoom) != c.full {
				t.Fatalf("error %v, want one of kind %q", err, c.kind)
			}
			t.Setenv("STANDIN_FAULT", "")
			if !cuda.Again() {
				t.Fatal(cuda.Driver().Err)
			}
			st = m.NewStepper()
			st.Step(b.in, b.look, b.p)
			if st.Err() != nil {
				t.Errorf("after the fault: %v", st.Err())
			}
		})
	}
}

// If the driver refuses to pin host memory, batches are copied from ordinary memory, and the gradients are the same.
func TestUnpinnedMemory(t *testing.T) {
	s, shape := spec(tidemill.FM, "")
	gradients := func(t *testing.T, fault string) (all []float32) {
		cudatest.Use(t, fault)
		m, err := compile(s, shape)
		if err != nil {
			t.Fatal(err)
		}
		if faults := cuda.Driver().Probe(); len(faults) > 0 {
			t.Fatal(faults)
		}
		st := m.NewStepper()
		for _, rows := range []int{3, 40} { // the larger batch replaces the buffers
			b := made(m, shape, 1, rows)
			r := st.Step(b.in, b.look, b.p)
			if st.Err() != nil {
				t.Fatal(st.Err())
			}
			all = append(all, r.RowGrads[0]...)
		}
		return all
	}
	want := gradients(t, "none:1:0")
	for name, fault := range map[string]string{
		"not supported":     "cuMemHostRegister_v2:0:801",
		"locking forbidden": "cuMemHostRegister_v2:0:304",
		"invalid value":     "cuMemHostRegister_v2:0:1",
		"no memory once":    "cuMemHostRegister_v2:2:2",
	} {
		t.Run(name, func(t *testing.T) {
			if !slices.Equal(gradients(t, fault), want) {
				t.Error("the gradients differ from those with pinned memory")
			}
		})
	}
}

// If a spec names a GPU that the machine lacks, the error blames the spec instead of the device.
func TestNoSuchDevice(t *testing.T) {
	cudatest.Use(t)
	s, shape := spec(tidemill.FM, "")
	s.Device = "cuda:200"
	m, err := compile(s, shape)
	if err != nil {
		t.Fatal(err)
	}
	if err := m.NewStepper().Err(); !errors.Is(err, tidemill.ErrInvalid) || errors.Is(err, engine.ErrDevice) {
		t.Errorf("error %v, want one of kind ErrInvalid", err)
	}
}

// Gradients agree with the native engine's, for batches in which some ids are so frequent that several thread blocks
// sum their gradients.
func TestAgreesWithNative(t *testing.T) {
	cudatest.Use(t)
	for _, c := range []struct {
		kind, precision string
		tolerance       float64
	}{
		{tidemill.Logistic, "", 2e-5}, {tidemill.DeepFM, "", 2e-5}, {tidemill.DCN, "", 2e-5},
		// the tolerances are wider, because the native engine keeps the first layer in float32
		{tidemill.DeepFM, tidemill.TF32, 4e-3}, {tidemill.MLP, tidemill.BFloat16, 3e-2},
	} {
		s, shape := spec(c.kind, c.precision)
		m, err := compile(s, shape)
		if err != nil {
			t.Fatal(err)
		}
		agrees(t, c.kind+" "+c.precision, m, reference(t, m, *s, shape), made(m, shape, 3, 700), c.tolerance)
	}
}

// reference returns the native engine's model, in the precision that m's GPU uses.
func reference(t *testing.T, m engine.Model, s tidemill.Spec, shape engine.Shape) engine.Model {
	t.Helper()
	if strings.Contains(m.Profile(), "/sm_75/") {
		s.Architecture.Precision = tidemill.Float32
	}
	plain, err := native.Compile(&s, shape, kernel.Best(), nil)
	if err != nil {
		t.Fatal(err)
	}
	return plain
}

// agrees checks that two models compute the same step, within tolerance.
func agrees(t *testing.T, name string, m, plain engine.Model, b batch, tolerance float64) {
	t.Helper()
	st := m.NewStepper()
	got, want := st.Step(b.in, b.look, b.p), plain.NewStepper().Step(b.in, b.look, b.p)
	if st.Err() != nil {
		t.Fatal(st.Err())
	}
	compare := func(what string, got, want []float32) {
		var most, scale float64
		for i, w := range want {
			most, scale = max(most, math.Abs(float64(got[i]-w))), max(scale, math.Abs(float64(w)))
		}
		if !(most <= tolerance*scale) {
			t.Errorf("%s: %s differ by %.2g of the largest, want at most %.2g", name, what, most/scale, tolerance)
		}
	}
	compare("predictions", got.Predictions, want.Predictions)
	compare("losses", got.Losses, want.Losses)
	for i := range want.RowGrads {
		compare("gradients of table "+m.Tables()[i].Name, got.RowGrads[i], want.RowGrads[i])
	}
	for i := range want.DenseGrads {
		compare("gradients of tensor "+m.Tensors()[i].Name, got.DenseGrads[i], want.DenseGrads[i])
	}
}

// Results also agree for models too large for one thread block: several tiles in each dimension, and more columns than
// a block has threads.
func TestLargeModelsAgreeWithNative(t *testing.T) {
	cudatest.Use(t)
	for name, c := range map[string]struct {
		tidemill.Architecture
		classes   int
		tolerance float64
	}{
		"mlp":          {tidemill.Architecture{Kind: tidemill.MLP, Dim: 30, Hidden: []int{130, 66}}, 1, 2e-5},
		"mlp tf32":     {tidemill.Architecture{Kind: tidemill.MLP, Dim: 30, Hidden: []int{130, 66}, Precision: tidemill.TF32}, 1, 1e-2},
		"mlp bfloat16": {tidemill.Architecture{Kind: tidemill.MLP, Dim: 30, Hidden: []int{130, 66}, Precision: tidemill.BFloat16}, 1, 8e-2},
		"norm":         {tidemill.Architecture{Kind: tidemill.MLP, Dim: 3, Hidden: []int{65, 33}, LayerNorm: true}, 1, 5e-5},
		"fm":           {tidemill.Architecture{Kind: tidemill.FM, Dim: 100}, 1, 2e-5},
		"classes":      {tidemill.Architecture{Kind: tidemill.DeepFM, Dim: 2, Hidden: []int{9}}, 70, 2e-5},
		"dlrm":         {tidemill.Architecture{Kind: tidemill.DLRM, Dim: 70, Hidden: []int{8}, Bottom: []int{67}}, 1, 2e-5},
		"dcn":          {tidemill.Architecture{Kind: tidemill.DCN, Dim: 40, Hidden: []int{8}, CrossLayers: 2, Rank: 65}, 1, 5e-5},
	} {
		s, shape := spec("", "")
		s.Architecture, shape.Outputs = c.Architecture, c.classes
		if c.classes > 1 {
			s.Label = tidemill.LabelSpec{Type: tidemill.Multiclass}
		}
		m, err := compile(s, shape)
		if err != nil {
			t.Fatal(err)
		}
		b := made(m, shape, 5, 131)
		for _, v := range append(b.p.Rows, b.p.Dense...) {
			for i := range v {
				v[i] *= 0.3 // shrink the parameters, so that sums with this many terms stay in the range that is typical in training
			}
		}
		agrees(t, name, m, reference(t, m, *s, shape), b, c.tolerance)
	}
}

// The same batches give the same bits after a driver restart, and thousands of batches use no more memory than a few.
func TestRepeatsAndKeepsNothing(t *testing.T) {
	cudatest.Use(t)
	batches := testrun.Size(500, 10_000)
	s, shape := spec(tidemill.FM, "")
	s.Device = "cuda:0" // pin the job to one device, whose free memory the test measures
	run := func(batches int) (sum uint64, free int64) {
		m, err := compile(s, shape)
		if err != nil {
			t.Fatal(err)
		}
		st := m.NewStepper()
		// keep the stepper alive, or the garbage collector could free its device memory at any time
		t.Cleanup(func() { runtime.KeepAlive(st) })
		var sets []batch
		for i := range 8 {
			sets = append(sets, made(m, shape, uint64(i), 1+i%3))
		}
		var before int64
		for i := range batches {
			b := sets[i%len(sets)]
			r := st.Step(b.in, b.look, b.p)
			if st.Err() != nil {
				t.Fatal(st.Err())
			}
			for _, g := range r.RowGrads[0] {
				sum = tidemill.Mix(sum ^ uint64(math.Float32bits(g)))
			}
			if i == 2*len(sets) {
				before = cuda.FreeMemory(0)
			}
		}
		// free memory may also rise, because steppers of earlier tests can be garbage-collected meanwhile
		if free = cuda.FreeMemory(0); free < before || free <= 0 {
			t.Errorf("%d bytes of the device are free after %d batches, and %d were after a few", free, batches, before)
		}
		return sum, free
	}
	first, _ := run(200)
	cuda.Restart()
	if again, _ := run(200); again != first {
		t.Errorf("the same batches gave other bits: %x, then %x", first, again)
	}
	run(batches)
}

// The gradient of a very frequent id is summed in parts, which a separate kernel adds up.
func TestFrequentIDsAgreeWithNative(t *testing.T) {
	cudatest.Use(t)
	s, shape := spec(tidemill.FM, "")
	m, err := compile(s, shape)
	if err != nil {
		t.Fatal(err)
	}
	agrees(t, "fm", m, reference(t, m, *s, shape), made(m, shape, 3, 5000), 2e-5)
}

// The second GPU reports an ECC error, which ends the driver for all GPUs. The next driver uses only the first.
func TestAFaultyGPUIsLeftOut(t *testing.T) {
	machine(t, "90,90", "cuDevicePrimaryCtxRetain:2:214")
	s, shape := spec(tidemill.FM, "")
	m, err := cuda.Compile(s, shape, engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	b := made(m, shape, 1, 9)
	step := func() error {
		st := m.NewStepper()
		st.Step(b.in, b.look, b.p)
		return st.Err()
	}
	if err := step(); err == nil || !strings.Contains(err.Error(), "cuda:1") {
		t.Errorf("the first step gives %v, want an error that names the GPU", err)
	}
	if !cuda.Again() {
		t.Fatal("the driver does not open again")
	}
	if err := step(); err != nil {
		t.Error(err)
	}
}

func TestADriverThatIsReadyLate(t *testing.T) {
	machine(t, "90", "cuInit:1:802")
	if err := cuda.NotReady(); err == nil || cuda.Again() {
		t.Errorf("the driver counts as ready: %v", err)
	}
	t.Setenv("STANDIN_FAULT", "")
	if !cuda.Again() || cuda.NotReady() != nil {
		t.Errorf("the driver is not found: %v", cuda.NotReady())
	}
}
