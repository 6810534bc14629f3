package auto

import (
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// rig simulates a job without a cluster: workers that take turns, in-memory tables and one home shard.
type rig struct {
	m       *Model
	learned engine.Learned
	tables  []map[uint64][]float32
	tensors [][]float32
	states  [][]float32
	steps   []engine.StatefulStepper
	scratch engine.Scratch
}

// rows is a test stream with numbers [n × width] and ids [n × fields].
type rows struct {
	numbers, labels, weights []float32
	ids                      []uint64
	width, fields            int
	texts                    [][]uint64 // ids of an additional text field; nil if there is none
	times                    []int64    // event times in milliseconds; nil if the rows have none
	seasons                  []int      // for each of the first fields, the number of values in its calendar
}

// fieldID mixes a field's index into an id, so that columns share no ids, as with real features.
func fieldID(f int, id uint64) uint64 { return tidemill.Mix(uint64(f+1)*golden + id) }

func (r *rows) len() int { return len(r.labels) }

func (r *rows) inputs(at []int) *engine.Inputs {
	in := &engine.Inputs{N: len(at), Width: r.width, Fields: r.fields, Offsets: []int32{0}}
	if r.texts != nil {
		in.Fields++
	}
	for _, i := range at {
		in.Dense = append(in.Dense, r.numbers[i*r.width:(i+1)*r.width]...)
		for f, id := range r.ids[i*r.fields : (i+1)*r.fields] {
			in.IDs = append(in.IDs, fieldID(f, id))
			in.Offsets = append(in.Offsets, int32(len(in.IDs)))
		}
		if r.texts != nil {
			in.IDs = append(in.IDs, r.texts[i]...)
			in.Offsets = append(in.Offsets, int32(len(in.IDs)))
		}
		in.Labels = append(in.Labels, r.labels[i])
		if r.times != nil {
			in.Times = append(in.Times, r.times[i])
		}
		if r.weights != nil {
			in.Weights = append(in.Weights, r.weights[i])
		}
	}
	return in
}

// withoutTrees describes the oldest stored models, which have only the learners that oracle.py implements.
var withoutTrees = tidemill.Former{NoTrees: true, NoQuantiles: true, NoSecondAverages: true, NoNearbyWeeks: true}

// newRig returns a simulated job without trees.
func newRig(t testing.TB, label string, r *rows, classes, workers int) *rig {
	t.Helper()
	return newRigBy(t, withoutTrees, label, r, classes, workers)
}

// newRigBy returns a simulated job with the given former meanings.
func newRigBy(t testing.TB, former tidemill.Former, label string, r *rows, classes, workers int) *rig {
	t.Helper()
	return newRigOf(t, &tidemill.Spec{Former: former, Label: tidemill.LabelSpec{Type: label}}, r, classes, workers)
}

// newRigOf returns a simulated job for the spec s.
func newRigOf(t testing.TB, s *tidemill.Spec, r *rows, classes, workers int) *rig {
	t.Helper()
	shape := engine.Shape{Width: r.width, Fields: r.fields, Outputs: classes, IsCross: make([]bool, r.fields)}
	for j := range r.width {
		shape.DenseNames = append(shape.DenseNames, string(rune('a'+j)))
	}
	for f := range r.fields {
		shape.FieldNames = append(shape.FieldNames, string(rune('A'+f)))
	}
	for f, n := range r.seasons {
		shape.Calendars = append(shape.Calendars, engine.Calendar{Field: f})
		for season := range uint64(n) {
			shape.Calendars[f].IDs = append(shape.Calendars[f].IDs, fieldID(f, season))
		}
	}
	if r.texts != nil {
		shape.Fields++
		shape.FieldNames, shape.IsCross = append(shape.FieldNames, "text"), append(shape.IsCross, false)
		shape.IsMulti = make([]bool, shape.Fields)
		shape.IsMulti[r.fields] = true
	}
	m, err := Compile(s, shape, kernel.Best(), "")
	if err != nil {
		t.Fatal(err)
	}
	g := &rig{m: m, learned: m.NewLearned(), tables: []map[uint64][]float32{{}, {}, {}}}
	for i, s := range m.Tensors() {
		w := make([]float32, s.Len())
		s.Init.Fill(w, 1, tidemill.Hash(s.Name), 0, 0)
		state := make([]float32, m.TensorRule(i).StateLen(len(w)))
		m.TensorRule(i).Init(state, w)
		g.tensors, g.states = append(g.tensors, w), append(g.states, state)
	}
	for range workers {
		g.steps = append(g.steps, m.NewStepper().(engine.StatefulStepper))
	}
	return g
}

// prepare loads the current state into a stepper, and returns the derived inputs, lookups and parameters for a batch.
func (g *rig) prepare(t testing.TB, s engine.StatefulStepper, in *engine.Inputs) (*engine.Inputs, []engine.Lookup, *engine.Params) {
	t.Helper()
	public, err := g.learned.AppendPublic(nil)
	if err == nil {
		err = s.Use(public)
	}
	if err != nil {
		t.Fatal(err)
	}
	in = s.Derive(in)
	if err := in.Check(len(in.Labels) > 0); err != nil {
		t.Fatal(err)
	}
	look := engine.Lookups(nil, &g.scratch, in, g.m)
	params := &engine.Params{Dense: g.tensors}
	for k, spec := range g.m.Tables() {
		var all []float32
		for _, id := range look[k].Unique {
			row := g.tables[k][id]
			if row == nil {
				row = make([]float32, spec.Dim)
			}
			all = append(all, row...)
		}
		params.Rows = append(params.Rows, all)
	}
	return in, look, params
}

// round trains one batch of each worker on the same state.
func (g *rig) round(t testing.TB, r *rows, batches [][]int) []*engine.Result {
	t.Helper()
	var out []*engine.Result
	var looks [][]engine.Lookup
	for w, at := range batches {
		in, look, params := g.prepare(t, g.steps[w], r.inputs(at))
		out, looks = append(out, g.steps[w].Step(in, look, params)), append(looks, look)
	}
	for w, res := range out {
		for k, spec := range g.m.Tables() {
			for u, id := range looks[w][k].Unique {
				if res.Omits(k, u) {
					continue
				}
				if g.tables[k][id] == nil {
					g.tables[k][id] = make([]float32, spec.Dim)
				}
				g.m.TableRule(k).Apply(g.tables[k][id], nil, res.RowGrads[k][u*spec.Dim:(u+1)*spec.Dim], 1)
			}
		}
		for k := range g.tensors {
			w := append([]float32(nil), g.tensors[k]...) // copy, so that other results keep the weights they were computed with
			g.m.TensorRule(k).Apply(w, g.states[k], res.DenseGrads[k], 1)
			g.tensors[k] = w
		}
		if err := g.learned.Merge(res.Delta); err != nil {
			t.Fatal(err)
		}
	}
	return out
}

// size returns the size of the batch that starts after the given number of rows.
func size(after int) int { return min(inBatch, 1+after/32) }

// learn trains on all rows in batches of growing size, distributed over the workers. It calls the function see for each
// batch.
func (g *rig) learn(t testing.TB, r *rows, see func(worker, first int, at []int, res *engine.Result)) {
	t.Helper()
	w := len(g.steps)
	for b := 0; b < r.len(); {
		each := max(1, size(b)/w)
		batches := make([][]int, 0, w)
		for p := range w {
			var at []int
			for i := b + p; i < min(r.len(), b+each*w); i += w {
				at = append(at, i)
			}
			if len(at) > 0 {
				batches = append(batches, at)
			}
		}
		for p, res := range g.round(t, r, batches) {
			if see != nil {
				see(p, b, batches[p], res)
			}
		}
		b += each * w
	}
}
