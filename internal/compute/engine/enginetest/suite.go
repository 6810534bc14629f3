package enginetest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// Compile is the constructor of a driver.
type Compile = func(*tidemill.Spec, engine.Shape) (engine.Model, error)

// Tolerance bounds a driver's deviation from the float64 reference. A zero field selects the default, which suits plain
// float32 sums.
type Tolerance struct {
	// Value bounds the error of predictions and losses: |got - want| ≤ Value·(1 + |want|). The default is 1e-5.
	Value float64
	// Gradient bounds the error of gradients, relative to the largest gradient of the same table or tensor. The default
	// is 1e-5.
	Gradient float64
	// Split bounds the difference between a batch's gradients and the weighted sum of its parts' gradients, relative to
	// the sum of their magnitudes. The default is 4e-6, because a gradient passes through the sums of up to six layers.
	Split float64
}

// Suite is the conformance suite with its settings.
type Suite struct {
	Compile   Compile
	Tolerance Tolerance
	Kinds     []string // architecture kinds that the driver supports; nil means all
	Allocates bool     // true if the driver may allocate in the steady state
	Attention bool     // true if the driver supports fields with attention
}

// Run runs the suite as subtests of t, named kind/loss/features/check.
func (s Suite) Run(t *testing.T) {
	tol := &s.Tolerance
	tol.Value = cmp.Or(tol.Value, 1e-5)
	tol.Gradient = cmp.Or(tol.Gradient, 1e-5)
	tol.Split = cmp.Or(tol.Split, 4e-6)
	t.Run("refusals", s.checkInvalidSpecs)
	for _, c := range architectureCases() {
		if s.Kinds != nil && !slices.Contains(s.Kinds, c.spec.Architecture.Kind) || len(c.shape.Attended) > 0 && !s.Attention {
			continue
		}
		t.Run(c.name, func(t *testing.T) { s.checkModel(t, c) })
	}
}

func (s Suite) checkModel(t *testing.T, c testCase) {
	m, err := s.Compile(c.spec, c.shape)
	if err != nil {
		t.Fatal(err)
	}
	x := &modelUnderTest{suite: s, testCase: c, m: m}
	t.Run("layout", x.checkLayout)
	for seed := uint64(1); seed <= testrun.Size[uint64](1, 3); seed++ {
		t.Run(fmt.Sprintf("reference/seed=%d", seed), func(t *testing.T) { x.checkAgainstReference(t, seed) })
		t.Run(fmt.Sprintf("split/seed=%d", seed), func(t *testing.T) { x.checkGradientIsSumOfParts(t, seed) })
	}
	t.Run("predict", x.checkPredictMatchesStep)
	t.Run("repeat", x.checkStepperReuse)
	t.Run("concurrent", x.checkConcurrentSteppers)
	t.Run("weights", x.checkZeroWeight)
	t.Run("empty", x.checkEmptyBatch)
	t.Run("huge", x.checkHugeScores)
	t.Run("nan", x.checkNaNParameter)
	if c.spec.Label.Type == tidemill.Multiclass {
		t.Run("classes", x.checkInvalidClass)
	}
	t.Run("readonly", x.checkInputsUnchanged)
	if !s.Allocates {
		t.Run("allocations", x.checkNoAllocations)
	}
}

// testCase is an architecture over features of one shape.
type testCase struct {
	name  string
	spec  *tidemill.Spec
	shape engine.Shape
	// shared is true if all fields draw from the same ids.
	shared bool
}

func architectureCases() []testCase {
	type head struct{ label, loss string }
	binary := head{tidemill.Binary, engine.LossLogistic}
	brier := head{tidemill.Binary, engine.LossSquared}
	squared := head{tidemill.Regression, engine.LossSquared}
	huber := head{tidemill.Regression, engine.LossHuber}
	classes := head{tidemill.Multiclass, engine.LossSoftmax}
	every := []head{binary, squared, huber, classes}
	kinds := []struct {
		kind    string
		heads   []head
		variant string
		with    func(*tidemill.Architecture)
	}{
		{tidemill.Linear, []head{binary, brier, squared, huber, classes}, "", nil},
		{tidemill.Logistic, []head{binary}, "", nil},
		{tidemill.Softmax, []head{classes}, "", nil},
		{tidemill.FM, every, "", nil},
		{tidemill.MLP, every, "", nil},
		{tidemill.WideDeep, every, "", nil},
		{tidemill.DeepFM, every, "", nil},
		{tidemill.DLRM, every, "", func(a *tidemill.Architecture) { a.Bottom = []int{4} }},
		{tidemill.DCN, every, "", func(a *tidemill.Architecture) { a.CrossLayers = 2 }},
		{tidemill.DCN, []head{binary, classes}, "-rank2", func(a *tidemill.Architecture) { a.CrossLayers, a.Rank = 3, 2 }},
		{tidemill.MLP, []head{binary, classes}, "-norm", func(a *tidemill.Architecture) { a.LayerNorm = true }},
		{tidemill.MLP, []head{binary, classes}, "-dropout", func(a *tidemill.Architecture) { a.Dropout = 0.4 }},
		{tidemill.DLRM, []head{squared}, "-norm-dropout", func(a *tidemill.Architecture) { a.Bottom, a.LayerNorm, a.Dropout = []int{4}, true, 0.3 }},
	}
	shapes := []struct {
		name string
		engine.Shape
	}{
		{"mixed", engine.Shape{Fields: 4, Width: 2, IsCross: []bool{false, true, false, false}}},
		{"sparse", engine.Shape{Fields: 3, IsCross: []bool{false, false, true}}},
		{"dense", engine.Shape{Width: 3}},
	}
	var all []testCase
	for _, k := range kinds {
		for i, h := range k.heads {
			for j, sh := range shapes {
				// by default each loss is tested with only one feature shape, in rotation
				if !testrun.IsLongTier() && i%len(shapes) != j {
					continue
				}
				shape := sh.Shape
				shape.Outputs = 1
				for f := range shape.Fields {
					shape.FieldNames = append(shape.FieldNames, fmt.Sprintf("field%d", f))
				}
				spec := &tidemill.Spec{
					Label: tidemill.LabelSpec{Type: h.label},
					Architecture: tidemill.Architecture{
						Kind: k.kind, Loss: h.loss, Dim: 3, Hidden: []int{5, 4}, HuberDelta: 0.7,
					},
				}
				if k.with != nil {
					k.with(&spec.Architecture)
				}
				if h.label == tidemill.Multiclass {
					spec.Label.Classes = []string{"a", "b", "c"}
					shape.Outputs = 3
				}
				name := k.kind + k.variant + "/" + h.label + "-" + h.loss + "/" + sh.name
				all = append(all, testCase{name: name, spec: spec, shape: shape})
			}
		}
	}
	return append(all, rankingCases()...)
}

// rankingCases returns cases whose fields share ids, both with and without attention.
func rankingCases() []testCase {
	var all []testCase
	for _, kind := range []string{tidemill.Logistic, tidemill.FM, tidemill.MLP, tidemill.WideDeep, tidemill.DeepFM, tidemill.DLRM, tidemill.DCN} {
		c := testCase{name: kind + "/binary-logistic/shared", shared: true}
		c.shape = engine.Shape{Fields: 3, Width: 1, IsCross: make([]bool, 3), Outputs: 1}
		c.spec = &tidemill.Spec{
			Label:        tidemill.LabelSpec{Type: tidemill.Binary},
			Architecture: tidemill.Architecture{Kind: kind, Loss: engine.LossLogistic, Dim: 3, Hidden: []int{5, 4}, Bottom: []int{4}, CrossLayers: 2},
		}
		if testrun.IsLongTier() || kind == tidemill.Logistic || kind == tidemill.DeepFM || kind == tidemill.DLRM {
			all = append(all, c)
		}
		if !engine.HasEmbeddings(kind) {
			continue
		}
		c.name = kind + "/binary-logistic/attention"
		c.shape = engine.Shape{Fields: 6, Width: 1, IsCross: []bool{false, false, true, false, false, false}, Outputs: 1}
		c.shape.Attended = []engine.Attended{{Field: 0, Target: 1, Strength: 4, Max: 3}, {Field: 3, Target: 1, Strength: 5, Max: 4}}
		all = append(all, c)
		if kind == tidemill.DeepFM {
			classes := *c.spec
			classes.Label = tidemill.LabelSpec{Type: tidemill.Multiclass, Classes: []string{"a", "b", "c"}}
			classes.Architecture.Loss, classes.Architecture.Dropout = engine.LossSoftmax, 0.3
			c.name, c.spec, c.shape.Outputs = kind+"-dropout/multiclass-softmax/attention", &classes, 3
			all = append(all, c)
		}
	}
	return all
}

// checkInvalidSpecs checks that invalid specs are rejected with ErrInvalid.
func (s Suite) checkInvalidSpecs(t *testing.T) {
	shape := engine.Shape{Fields: 1, Width: 1, IsCross: []bool{true}, FieldNames: []string{"x"}, Outputs: 1}
	wide := shape
	wide.Width = 0
	for _, c := range []struct {
		name  string
		label string
		arch  tidemill.Architecture
		shape engine.Shape
	}{
		{"unknown kind", tidemill.Binary, tidemill.Architecture{Kind: "logistc"}, shape},
		{"no kind", tidemill.Binary, tidemill.Architecture{}, shape},
		{"unknown loss", tidemill.Binary, tidemill.Architecture{Kind: tidemill.Linear, Loss: "l1"}, shape},
		{"unknown label", "ordinal", tidemill.Architecture{Kind: tidemill.Linear}, shape},
		{"logistic on numbers", tidemill.Regression, tidemill.Architecture{Kind: tidemill.Logistic}, shape},
		{"softmax on two classes", tidemill.Binary, tidemill.Architecture{Kind: tidemill.Softmax}, shape},
		{"one class", tidemill.Multiclass, tidemill.Architecture{Kind: tidemill.Softmax}, shape},
		{"negative dim", tidemill.Binary, tidemill.Architecture{Kind: tidemill.FM, Dim: -1}, shape},
		{"empty layer", tidemill.Binary, tidemill.Architecture{Kind: tidemill.MLP, Hidden: []int{4, 0}}, shape},
		{"negative delta", tidemill.Regression, tidemill.Architecture{Kind: tidemill.Linear, HuberDelta: -1}, shape},
		{"negative scale", tidemill.Binary, tidemill.Architecture{Kind: tidemill.FM, InitScale: -1}, shape},
		{"all dropped", tidemill.Binary, tidemill.Architecture{Kind: tidemill.MLP, Dropout: 1}, shape},
		{"negative rank", tidemill.Binary, tidemill.Architecture{Kind: tidemill.DCN, Rank: -1}, shape},
		{"negative cross layers", tidemill.Binary, tidemill.Architecture{Kind: tidemill.DCN, CrossLayers: -1}, shape},
		{"empty bottom layer", tidemill.Binary, tidemill.Architecture{Kind: tidemill.DLRM, Bottom: []int{0}}, shape},
		{"one vector", tidemill.Binary, tidemill.Architecture{Kind: tidemill.DLRM}, wide},
		{"nothing to embed", tidemill.Binary, tidemill.Architecture{Kind: tidemill.WideDeep}, wide},
	} {
		spec := &tidemill.Spec{Label: tidemill.LabelSpec{Type: c.label}, Architecture: c.arch}
		if _, err := s.Compile(spec, c.shape); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%s: error %v, want one of kind ErrInvalid", c.name, err)
		}
	}
}
