//go:build tensorflow

package tensorflow_test

import (
	"math"
	"os"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// quantileRows returns the stepper of a graph that learns the quantiles 0.1, 0.5 and 0.9 of y, and rows in which y counts from 0 to 1000.
// hour gives each row's hour of the week.
func quantileRows(t *testing.T, hour func(row int) float32) (engine.Stepper, *engine.Inputs, *engine.Params) {
	t.Helper()
	data, err := os.ReadFile("../../graphfile/testdata/quantiles.graph")
	if err != nil {
		t.Fatal(err)
	}
	spec := &tidemill.Spec{
		Features:     []tidemill.FeatureSpec{{Column: "x"}, {Column: "hour", Whole: true}, {Column: "y", Target: true}},
		Architecture: tidemill.Architecture{Kind: tidemill.Graph, Loss: engine.LossOwn, GraphLoss: &tidemill.GraphLoss{Width: 3}},
	}
	m, err := driver(t).Compile(spec, engine.Shape{Width: 4, DenseNames: []string{"x", "hour", "hour.rest", "y"}, Outputs: 3}, engine.Options{Graph: data})
	if err != nil {
		t.Fatal(err)
	}
	in := new(engine.Inputs)
	in.Reset(0, 4)
	for in.N = 0; in.N <= 1000; in.N++ {
		in.Dense, in.Labels = append(in.Dense, 1, hour(in.N), 0, float32(in.N)), append(in.Labels, 0)
		in.Keys = append(in.Keys, engine.Key(7, 0, int64(in.N)))
	}
	return m.NewStepper(), in, &engine.Params{Dense: m.(engine.Exported).Begin()}
}

func TestTheConstantIsFittedThroughTheGraphsLoss(t *testing.T) {
	st, in, p := quantileRows(t, func(int) float32 { return 0 })
	constant := st.(engine.GraphLossStepper).FitConstant(nil, in, nil, p)
	if err := st.Err(); err != nil {
		t.Fatal(err)
	}
	for k, want := range []float64{100, 500, 900} {
		if math.Abs(float64(constant[k])-want) > 10 {
			t.Errorf("the constant is %v", constant)
		}
	}
	losses := st.(engine.GraphLossStepper).ConstantLosses([]float32{100, 500, 900}, in, nil, p)
	if want := (0.9*100 + 0.5*500 + 0.1*900) / 3; math.Abs(float64(losses[0])-want) > 1e-3 {
		t.Errorf("its loss for y = 0 is %v, want %v", losses[0], want)
	}
}

// The model has an embedding for seven days.
func TestARowThatBreaksTheGraphIsRefusedAlone(t *testing.T) {
	st, in, p := quantileRows(t, func(int) float32 { return 0 })
	want := slices.Clone(st.Step(in, nil, p).Losses)
	want[77] = engine.Refused
	st, in, p = quantileRows(t, func(row int) float32 { return map[int]float32{77: 7 * 24}[row] })
	if got := st.Step(in, nil, p).Losses; st.Err() != nil || !slices.EqualFunc(got, want, func(a, b float32) bool { return a == b || math.Abs(float64(a-b)) < 1e-3 }) {
		t.Errorf("the error is %v, and the losses near the row are %v", st.Err(), got[75:80])
	}
}
