package enginetest

import (
	"fmt"
	"math"
	"reflect"
	"sync"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// checkLayout checks that the model's tables, tensors and outputs match the plan.
func (x *modelUnderTest) checkLayout(t *testing.T) {
	want, err := engine.NewPlan(x.spec, x.shape)
	if err != nil {
		t.Fatal(err)
	}
	if got := x.m.Tables(); !reflect.DeepEqual(got, want.Tables) {
		t.Errorf("tables %+v, want %+v", got, want.Tables)
	}
	if got := x.m.Tensors(); !reflect.DeepEqual(got, want.Tensors) {
		t.Errorf("tensors %+v, want %+v", got, want.Tensors)
	}
	for table, fields := range want.Uses {
		for f, uses := range fields {
			if x.m.UsesField(table, f) != uses {
				t.Errorf("UsesField(%d, %d) = %v", table, f, !uses)
			}
		}
	}
	if x.m.Outputs() != want.Outputs {
		t.Errorf("%d outputs, want %d", x.m.Outputs(), want.Outputs)
	}
	if x.m.Profile() == "" {
		t.Error("no profile")
	}
}

// checkAgainstReference checks that the results of a training step match those of the float64 reference implementation.
func (x *modelUnderTest) checkAgainstReference(t *testing.T, seed uint64) {
	b := x.randomBatch(t, seed, 10)
	switch seed { // also test empty Weights and Values, which mean that all are 1
	case 2:
		b.in.Weights = nil
	case 3:
		b.in.Values = b.in.Values[:0]
	}
	got := x.step(nil, b)
	ref := x.newReferenceModel(b)
	k := x.m.Outputs()
	if len(got.predictions) != b.in.N*k || len(got.losses) != b.in.N {
		t.Fatalf("%d predictions and %d losses for %d examples", len(got.predictions), len(got.losses), b.in.N)
	}
	tol := x.suite.Tolerance
	for i := range b.in.N {
		pred, loss := ref.evaluateExample(i)
		for c, want := range pred {
			assertNear(t, fmt.Sprintf("prediction %d of example %d", c, i), float64(got.predictions[i*k+c]), want, tol.Value*(1+math.Abs(want)))
		}
		assertNear(t, fmt.Sprintf("loss of example %d", i), float64(got.losses[i]), loss, tol.Value*(1+math.Abs(loss)))
	}
	for table, spec := range x.m.Tables() {
		assertAllNear(t, "gradient of table "+spec.Name, got.rowGrads[table], ref.numericalGradient(ref.rows[table]), tol.Gradient)
	}
	for k, spec := range x.m.Tensors() {
		assertAllNear(t, "gradient of tensor "+spec.Name, got.denseGrads[k], ref.numericalGradient(ref.dense[k]), tol.Gradient)
	}
}

// checkGradientIsSumOfParts checks that a batch's gradient is the sum of the gradients of its parts, weighted by their sizes.
func (x *modelUnderTest) checkGradientIsSumOfParts(t *testing.T, seed uint64) {
	const n = 17
	b := x.randomBatch(t, seed+100, n)
	whole := x.step(nil, b)
	k := x.m.Outputs()
	rows, rowMag := make([][]float64, len(whole.rowGrads)), make([][]float64, len(whole.rowGrads))
	for i := range rows {
		rows[i], rowMag[i] = make([]float64, len(whole.rowGrads[i])), make([]float64, len(whole.rowGrads[i]))
	}
	dense, denseMag := make([][]float64, len(whole.denseGrads)), make([][]float64, len(whole.denseGrads))
	for i := range dense {
		dense[i], denseMag[i] = make([]float64, len(whole.denseGrads[i])), make([]float64, len(whole.denseGrads[i]))
	}
	cuts := []int{0, 1, int(6 + seed), n}
	for c := range len(cuts) - 1 {
		lo, hi := cuts[c], cuts[c+1]
		part, from := x.sliceBatch(b, lo, hi)
		r := x.step(nil, part)
		share := float64(hi-lo) / n
		for i, p := range r.predictions {
			want := float64(whole.predictions[lo*k+i])
			assertNear(t, fmt.Sprintf("prediction %d of part [%d,%d)", i, lo, hi), float64(p), want, x.suite.Tolerance.Value*(1+math.Abs(want)))
		}
		for table, spec := range x.m.Tables() {
			for i, at := range from[table] {
				for d := range spec.Dim {
					g := share * float64(r.rowGrads[table][i*spec.Dim+d])
					rows[table][int(at)*spec.Dim+d] += g
					rowMag[table][int(at)*spec.Dim+d] += math.Abs(g)
				}
			}
		}
		for k := range dense {
			for i, g := range r.denseGrads[k] {
				dense[k][i] += share * float64(g)
				denseMag[k][i] += math.Abs(share * float64(g))
			}
		}
	}
	compare := func(what string, got []float32, want, magnitude []float64) {
		// Terms may already have cancelled within a part, so the tolerance is relative to the largest magnitude in the
		// whole table or tensor.
		var scale float64
		for _, m := range magnitude {
			scale = max(scale, m)
		}
		for i := range got {
			assertNear(t, fmt.Sprintf("%s, value %d", what, i), float64(got[i]), want[i], x.suite.Tolerance.Split*max(scale, 1e-3))
		}
	}
	for i, spec := range x.m.Tables() {
		compare("gradient of table "+spec.Name, whole.rowGrads[i], rows[i], rowMag[i])
	}
	for i, spec := range x.m.Tensors() {
		compare("gradient of tensor "+spec.Name, whole.denseGrads[i], dense[i], denseMag[i])
	}
}

// checkPredictMatchesStep checks that Predict and Evaluate give the same bits as Step. Predict is called without labels.
func (x *modelUnderTest) checkPredictMatchesStep(t *testing.T) {
	for _, n := range []int{1, 2, 33} {
		b := x.randomBatch(t, uint64(n), n)
		whole := x.step(nil, b)
		want := whole.predictions
		e := x.m.NewStepper().Evaluate(b.in, b.look, b.p)
		assertSameBits(t, "evaluated predictions", e.Predictions, want)
		assertSameBits(t, "evaluated losses", e.Losses, whole.losses)
		in := *b.in
		in.Labels, in.Weights = nil, nil
		dst := make([]float32, len(want))
		x.m.NewStepper().Predict(dst, &in, b.look, b.p)
		assertSameBits(t, "predictions", dst, want)
	}
}

// checkStepperReuse checks that a batch gives the same bits on a used stepper as on a new one.
func (x *modelUnderTest) checkStepperReuse(t *testing.T) {
	b, large, small := x.randomBatch(t, 1, 9), x.randomBatch(t, 2, 40), x.randomBatch(t, 3, 1)
	want := x.step(nil, b)
	st := x.m.NewStepper()
	for range 2 {
		assertSameResult(t, x.step(st, b), want)
		x.step(st, large)
		assertSameResult(t, x.step(st, b), want)
		x.step(st, small)
		st.Predict(make([]float32, small.in.N*x.m.Outputs()), small.in, small.look, small.p)
	}
}

// checkConcurrentSteppers checks that steppers of one model do not disturb one another.
func (x *modelUnderTest) checkConcurrentSteppers(t *testing.T) {
	const workers = 4
	var batches [workers]stepInputs
	var want, got [workers]stepResultCopy
	for i := range batches {
		batches[i] = x.randomBatch(t, uint64(i), 5+3*i)
		want[i] = x.step(nil, batches[i])
	}
	var wg sync.WaitGroup
	for i := range batches {
		wg.Go(func() {
			st := x.m.NewStepper()
			for range 5 {
				got[i] = x.step(st, batches[i])
			}
		})
	}
	wg.Wait()
	for i := range got {
		assertSameResult(t, got[i], want[i])
	}
}

// checkZeroWeight checks that an example of weight 0 changes no gradient, whatever its label.
func (x *modelUnderTest) checkZeroWeight(t *testing.T) {
	b := x.randomBatch(t, 5, 8)
	b.in.Weights[3] = 0
	want := x.step(nil, b)
	b.in.Labels[3] = 1 - b.in.Labels[3]
	if x.spec.Label.Type == tidemill.Multiclass {
		b.in.Labels[3] = 2
	}
	got := x.step(nil, b)
	for i := range want.rowGrads {
		assertSameValues(t, "gradient of table "+x.m.Tables()[i].Name, got.rowGrads[i], want.rowGrads[i])
	}
	for i := range want.denseGrads {
		assertSameValues(t, "gradient of tensor "+x.m.Tensors()[i].Name, got.denseGrads[i], want.denseGrads[i])
	}
	clear(b.in.Weights)
	for i, g := range x.step(nil, b).denseGrads {
		for j, v := range g {
			if v != 0 {
				t.Errorf("all weights 0: gradient %v at %d of tensor %s", v, j, x.m.Tensors()[i].Name)
			}
		}
	}
}

// checkEmptyBatch checks that an empty batch gives no predictions and only zero gradients, even on a stepper that has just
// computed a non-empty batch.
func (x *modelUnderTest) checkEmptyBatch(t *testing.T) {
	st := x.m.NewStepper()
	x.step(st, x.randomBatch(t, 1, 7))
	b := x.randomBatch(t, 1, 0)
	st.Predict(nil, b.in, b.look, b.p)
	r := x.step(st, b)
	if len(r.predictions) != 0 || len(r.losses) != 0 {
		t.Errorf("%d predictions and %d losses of no examples", len(r.predictions), len(r.losses))
	}
	for i, g := range r.rowGrads {
		if len(g) != 0 {
			t.Errorf("table %s has %d gradients of no rows", x.m.Tables()[i].Name, len(g))
		}
	}
	for i, spec := range x.m.Tensors() {
		assertSameValues(t, "gradient of tensor "+spec.Name, r.denseGrads[i], make([]float32, spec.Len()))
	}
}
