package auto

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// rareIDs returns n rows of six columns with Zipf-distributed ids. Each id has a small effect on the label.
func rareIDs(seed uint64, n int, label string) *rows {
	random, r := rand.New(rand.NewPCG(seed, 5)), &rows{fields: 6}
	for range n {
		score := 0.0
		for f := range r.fields {
			id := uint64(math.Pow(5000, random.Float64()))
			score += 0.4 * rand.New(rand.NewPCG(fieldID(f, id), 7)).NormFloat64()
			r.ids = append(r.ids, id)
		}
		y := float32(score + 1.7*random.NormFloat64())
		if label == tidemill.Binary {
			y = float32(oneIfSortableGreater(toSortableFloat(y), 0))
		}
		r.labels = append(r.labels, y)
	}
	return r
}

var withoutSecondAverages = tidemill.Former{NoSecondAverages: true}

func TestRareIDsAreNotNoise(t *testing.T) {
	for _, label := range []tidemill.LabelSpec{
		{Type: tidemill.Binary},
		{Type: tidemill.Binary, Delay: tidemill.Delay{Forever: true}},
		{Type: tidemill.Regression, Delay: tidemill.Delay{Rows: 500}},
	} {
		r, later := rareIDs(1, 6000, label.Type), rareIDs(2, 3000, label.Type)
		loss := func(former tidemill.Former) float64 {
			g := newRigOf(t, &tidemill.Spec{Former: former, Label: label}, r, 1, 1)
			g.learn(t, r, nil)
			return g.clientLoss(t, later)
		}
		without, with := loss(withoutSecondAverages), loss(tidemill.Former{})
		t.Logf("%s, delay %v: the loss is %.4f, and %.4f without second averages", label.Type, label.Delay, with, without)
		if with > 0.99*without {
			t.Fail()
		}
	}
}

// continuedIn returns a job with other former meanings that starts from g's state, as after a warm start.
func (g *rig) continuedIn(t *testing.T, former tidemill.Former, r *rows) *rig {
	t.Helper()
	next := newRigBy(t, former, tidemill.Binary, r, 1, 1)
	state, err := g.learned.AppendBinary(nil)
	if err == nil {
		next.learned, err = next.m.LoadLearned(state)
	}
	if err != nil {
		t.Fatal(err)
	}
	if !slices.EqualFunc(g.m.Tensors(), next.m.Tensors(), func(a, b tidemill.TensorSpec) bool { return slices.Equal(a.Shape, b.Shape) }) {
		t.Fatal("the tensors have other shapes, so a warm start would drop them")
	}
	next.tables, next.tensors, next.states = g.tables, g.tensors, g.states
	return next
}

func TestWarmStartAddsAndRemovesSecondAverages(t *testing.T) {
	r, more, later := rareIDs(1, 3000, tidemill.Binary), rareIDs(3, 6000, tidemill.Binary), rareIDs(2, 4000, tidemill.Binary)
	old := newRigBy(t, withoutSecondAverages, tidemill.Binary, r, 1, 1)
	old.learn(t, r, nil)
	before, g := old.clientLoss(t, later), old.continuedIn(t, tidemill.Former{}, r)
	if got := g.clientLoss(t, later); math.Abs(got-before) > 1e-6 {
		t.Errorf("adding the inputs changed the loss from %.6f to %.6f", before, got)
	}

	g.learn(t, more, nil)
	trained, back := g.clientLoss(t, later), g.continuedIn(t, withoutSecondAverages, r).clientLoss(t, later)
	t.Logf("the loss is %.4f at first, %.4f with second averages, and %.4f once they are removed", before, trained, back)
	if trained > 0.98*before || back > before {
		t.Fail()
	}
}

// A job with many columns or classes keeps the limits that it has without second averages.
func TestSecondAveragesNeedRoom(t *testing.T) {
	for _, c := range []struct{ fields, classes, want int }{{200, 1, 200}, {300, 1, 0}, {200, 200, 0}} {
		s := &tidemill.Spec{Label: tidemill.LabelSpec{Type: tidemill.Multiclass}}
		p, err := newParamLayout(s, engine.Shape{Fields: c.fields, FieldNames: make([]string, c.fields), Outputs: c.classes})
		if err != nil || p.seconds != c.want {
			t.Errorf("%+v: got %+v, %v", c, p, err)
		}
	}
}
