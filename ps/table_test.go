package ps

import (
	"fmt"
	"iter"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/compute/sparse"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/ps/optim"
)

var choices = []tidemill.OptimizerChoice{
	{Kind: tidemill.SGD}, {Kind: tidemill.Momentum}, {Kind: tidemill.Adagrad}, {Kind: tidemill.RMSProp}, {Kind: tidemill.Adam}, {Kind: tidemill.FTRL},
}

func rule(t testing.TB, c tidemill.OptimizerChoice) optim.Rule {
	t.Helper()
	r, err := optim.New(c)
	must(t, err)
	return r
}

func layout(r optim.Rule, dim int, average bool, most int64) snapshot.TableLayout {
	return snapshot.TableLayout{
		TableSpec: tidemill.TableSpec{Name: "t", Dim: dim, Init: tidemill.Init{Kind: tidemill.InitNormal, Scale: 0.1}, MaxRows: most},
		State:     r.StateLen(dim), Average: average,
	}
}

// naive is a reference implementation of a table: a map whose rows are copied before they change.
type naive struct {
	layout  snapshot.TableLayout
	rule    optim.Rule
	decay   float64
	rows    map[uint64][]float32
	skipped int64
}

func (m *naive) apply(seed, id uint64, grad []float32, before, k int64) {
	if _, ok := m.rows[id]; !ok && m.layout.MaxRows > 0 && int64(len(m.rows)) >= m.layout.MaxRows {
		m.skipped++
		id = sparse.FallbackRowID(0)
	}
	r := slices.Clone(m.rows[id])
	if r == nil {
		r = make([]float32, m.layout.Width())
		m.layout.Init.Fill(m.layout.Weight(r), seed, tidemill.Hash(m.layout.Name), id, 0)
		m.rule.Init(m.layout.StateOf(r), m.layout.Weight(r))
		if m.layout.Average {
			copy(m.layout.AverageOf(r), m.layout.Weight(r))
			m.layout.PutAt(r, uint64(before))
		}
	}
	w, avg := m.layout.Weight(r), m.layout.AverageOf(r)
	if m.layout.Average && before > int64(m.layout.At(r)) {
		snapshot.AdvanceMovingAverage(avg, w, avg, m.decay, uint64(before)-m.layout.At(r))
	}
	m.rule.Apply(w, m.layout.StateOf(r), grad, 1)
	format, _ := quant.Parse(m.layout.Values)
	format.Round(w, tidemill.Mix(seed^0xa54ff53a5f1d36f1)^tidemill.Hash(m.layout.Name)^tidemill.Mix(id+uint64(before)*0x9e3779b97f4a7c15))
	if m.layout.Average {
		now := uint64(before + k)
		snapshot.AdvanceMovingAverage(avg, w, avg, m.decay, now-max(uint64(before), m.layout.At(r)))
		m.layout.PutAt(r, now)
	}
	m.rows[id] = r
}

// weights and apply are the equivalents of a pull and a push for a single id.
func (t *table) weights(dst []float32, id uint64) { t.read(dst, id, t.find(id)) }

func (t *table) apply(id uint64, grad []float32, scale float32, before, k int64) {
	t.applyRowGradient(id, t.find(id), grad, scale, before, k)
}

// all yields the ids and rows of an image, reusing the row slice. It takes the table's lock.
func (m *frozenTable) all() iter.Seq2[uint64, []float32] {
	return func(yield func(uint64, []float32) bool) {
		values := make([]float32, m.width)
		for row := range m.rowNumbers() {
			m.Copy(values, []uint32{uint32(row)})
			if !yield(m.id(row), values) {
				return
			}
		}
	}
}

// same compares an image with the expected rows. It returns "" if they are equal, and otherwise describes the
// difference.
func same(img *frozenTable, want map[uint64][]float32) string {
	got := 0
	for id, row := range img.all() {
		got++
		if !slices.Equal(bitsOf(row), bitsOf(want[id])) {
			return fmt.Sprintf("row %d is %v, want %v", id, row, want[id])
		}
	}
	if got != len(want) {
		return fmt.Sprintf("%d rows, want %d", got, len(want))
	}
	return ""
}

// TestImagesAreCopiedTogether checks that a snapshot and a handover can read the rows of one table concurrently.
func TestImagesAreCopiedTogether(t *testing.T) {
	for _, values := range quant.FormatNames() {
		l := layout(optim.SGD{}, 8, false, 0)
		l.Values = values
		tab := newTable(l, optim.SGD{}, 0.99, 1, 0, 1)
		rows := make([]uint32, 4096)
		for i := range rows {
			rows[i] = uint32(i)
			tab.apply(uint64(i), make([]float32, 8), 1, 0, 1)
		}
		var mu sync.RWMutex
		want := make([]float32, len(rows)*l.Width())
		tab.freezeRows(&mu).Copy(want, rows)
		var both sync.WaitGroup
		for range 2 {
			img := tab.freezeRows(&mu)
			both.Go(func() {
				got := make([]float32, len(want))
				for range 20 {
					img.Copy(got, rows)
					if !slices.Equal(bitsOf(got), bitsOf(want)) {
						t.Errorf("%s: rows are not what they are when one copies alone", values)
						return
					}
				}
			})
		}
		both.Wait()
	}
}

// TestTableAndItsImages applies random gradients, captures and releases in random order. The table must equal a
// reference map, and every image must keep the rows from the time of its capture.
func TestTableAndItsImages(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		seed := rapid.Uint64().Draw(r, "seed")
		rng := rand.New(rand.NewPCG(seed, 1))
		ru := rule(t, choices[rng.IntN(len(choices))])
		dim := 1 + rng.IntN(4)
		most := int64(0)
		if rng.IntN(3) == 0 {
			most = 1 + rng.Int64N(700)
		}
		l := layout(ru, dim, rng.IntN(2) == 0, most)
		l.Values = quant.FormatNames()[rng.IntN(4)]
		tab := newTable(l, ru, 0.99, seed, 0, 1)
		ref := &naive{layout: l, rule: ru, decay: 0.99, rows: map[uint64][]float32{}}
		type captured struct {
			image *frozenTable
			want  map[uint64][]float32
		}
		var held []captured
		examples, grad, got, want := int64(0), make([]float32, dim), make([]float32, dim), make([]float32, dim)
		r.Repeat(map[string]func(*rapid.T){
			"apply": func(r *rapid.T) {
				k := 1 + rng.Int64N(9)
				for range 1 + rng.IntN(400) {
					id := rng.Uint64N(900)
					for i := range grad {
						grad[i] = float32(rng.NormFloat64())
					}
					tab.apply(id, grad, 1, examples, k)
					ref.apply(seed, id, grad, examples, k)
				}
				examples += k
			},
			"pull": func(r *rapid.T) {
				n := tab.n
				for range 50 {
					id := rng.Uint64N(2000)
					tab.weights(got, id)
					at := id
					if _, ok := ref.rows[id]; !ok && most > 0 && int64(len(ref.rows)) >= most {
						at = sparse.FallbackRowID(0)
					}
					if row, ok := ref.rows[at]; ok {
						copy(want, row)
					} else {
						l.Init.Fill(want, seed, tidemill.Hash(l.Name), at, 0)
					}
					if !slices.Equal(bitsOf(got), bitsOf(want)) {
						r.Fatalf("pull of %d is %v, want %v", id, got, want)
					}
				}
				if tab.n != n {
					r.Fatalf("pulling made %d rows", tab.n-n)
				}
			},
			"capture": func(r *rapid.T) {
				if len(held) < 4 {
					held = append(held, captured{tab.freezeRows(&sync.RWMutex{}), maps.Clone(ref.rows)})
				}
			},
			"release": func(r *rapid.T) {
				if len(held) == 0 {
					return
				}
				i := rng.IntN(len(held))
				if diff := same(held[i].image, held[i].want); diff != "" {
					r.Fatalf("image: %s", diff)
				}
				held[i].image.release()
				held = slices.Delete(held, i, i+1)
			},
			"": func(r *rapid.T) {
				if tab.overflow != ref.skipped {
					r.Fatalf("overflow %d, want %d", tab.overflow, ref.skipped)
				}
			},
		})
		for _, c := range held {
			if diff := same(c.image, c.want); diff != "" {
				r.Fatalf("image: %s", diff)
			}
		}
		if diff := same(tab.freezeRows(&sync.RWMutex{}), ref.rows); diff != "" {
			r.Fatalf("table: %s", diff)
		}
	})
}

// TestTableGrows checks that every row can still be found by its id after many insertions.
func TestTableGrows(t *testing.T) {
	r := optim.SGD{LR: 1}
	tab := newTable(layout(r, 1, false, 0), r, 0, 7, 0, 64)
	const n = 20_000
	ids := make([]uint64, n)
	for i := range ids {
		ids[i] = uint64(i) << 40 // ids that differ only in their upper bits
		before := make([]float32, 1)
		tab.weights(before, ids[i])
		tab.apply(ids[i], []float32{before[0] - float32(i)}, 1, 0, 1)
	}
	if tab.n != n {
		t.Fatalf("%d rows", tab.n)
	}
	got := make([]float32, 1)
	for i, id := range ids {
		tab.weights(got, id)
		if math.Abs(float64(got[0])-float64(i)) > 1e-2 {
			t.Fatalf("row %d holds %v", i, got[0])
		}
	}
}

// TestFullTable checks that new ids share the fallback row once the table is full. The fallback row does not count
// towards the limit, and existing ids keep their own rows.
func TestFullTable(t *testing.T) {
	r := optim.SGD{LR: 1}
	tab := newTable(layout(r, 2, false, 30), r, 0, 3, 0, 10) // the row limit allows three rows in this shard
	for id := range uint64(3) {
		tab.apply(id, []float32{1, 1}, 1, 0, 1)
	}
	own, shared, unknown := make([]float32, 2), make([]float32, 2), make([]float32, 2)
	tab.weights(own, 1)
	tab.weights(shared, 50)
	tab.apply(50, []float32{1, 0}, 1, 1, 1)
	tab.apply(60, []float32{1, 0}, 1, 2, 1)
	tab.weights(unknown, 999)
	if tab.n != 4 || tab.overflow != 2 {
		t.Errorf("%d rows with %d overflows, want 3 rows, the shared one, and 2 overflows", tab.n, tab.overflow)
	}
	if d := shared[0] - unknown[0]; math.Abs(float64(d)-2) > 1e-6 || shared[1] != unknown[1] {
		t.Errorf("the shared row went from %v to %v", shared, unknown)
	}
	after := make([]float32, 2)
	tab.weights(after, 1)
	if !slices.Equal(own, after) {
		t.Errorf("row 1 went from %v to %v", own, after)
	}
	// A row that was there before the table was full can still be trained.
	tab.apply(1, []float32{0, 1}, 1, 3, 1)
	tab.weights(after, 1)
	if after[1] != own[1]-1 || tab.overflow != 2 {
		t.Errorf("row 1 is %v after training, was %v", after, own)
	}
}

// The examples of a batch count only once in the average of the fallback row, however many of the batch's ids share
// that row.
func TestAverageOfTheSharedRow(t *testing.T) {
	const decay, k = 0.9, 4
	r := optim.SGD{LR: 1}
	l := layout(r, 1, true, 1)
	j := tableJob(l, r)
	tab := newTable(l, r, decay, 3, 0, 1)
	j.shards, j.owned = []*shard{{tables: []*table{tab}}}, nil
	j.updateRows(0, []uint64{1}, []float32{1}, nil, 1, 0, k)
	j.updateRows(0, []uint64{2}, []float32{0}, nil, 1, k, k)
	row := tab.row(tab.find(tab.fallback))
	begin := l.AverageOf(row)[0]
	j.updateRows(0, []uint64{2, 3, 4, 5, 6, 7, 8, 9}, []float32{1, 0, 0, 0, 0, 0, 0, 0}, nil, 1, 2*k, k)
	kept := float32(math.Pow(decay, k))
	if got, want := l.AverageOf(row)[0], kept*begin+(1-kept)*l.Weight(row)[0]; math.Abs(float64(got-want)) > 1e-6 {
		t.Errorf("the average went from %v to %v, want %v", begin, got, want)
	}
}

// Removing a row from a full table frees a place for another id. The fallback row does not count.
func TestFullTableHasRoomAgain(t *testing.T) {
	r := optim.SGD{LR: 1}
	tab := newTable(layout(r, 2, false, 2), r, 0, 3, 0, 1)
	for id := range uint64(3) {
		tab.apply(id, []float32{1, 1}, 1, 0, 1)
	}
	tab.remove(tab.find(0))
	got, want := make([]float32, 2), make([]float32, 2)
	tab.layout.Init.Fill(want, 3, tidemill.Hash("t"), 50, 0)
	tab.weights(got, 50)
	if !slices.Equal(got, want) {
		t.Errorf("an unknown id has %v with a place free, and not its initial %v", got, want)
	}
	tab.apply(50, []float32{1, 1}, 1, 1, 1)
	tab.apply(60, []float32{1, 1}, 1, 2, 1)
	if tab.find(50) < 0 || tab.find(60) >= 0 || tab.overflow != 2 {
		t.Errorf("rows of 50 and 60: %d and %d, with %d overflows; want one for the first", tab.find(50), tab.find(60), tab.overflow)
	}
}

// TestPullLeavesNoTrace checks, for every optimizer, that a pull of an unknown id returns the weights that training
// starts from, and that pulling changes no stored bit.
func TestPullLeavesNoTrace(t *testing.T) {
	for _, c := range choices {
		r := rule(t, c)
		tab := newTable(layout(r, 3, true, 0), r, 0.9, 11, 0, 1)
		pulled, trained := make([]float32, 3), make([]float32, 3)
		for id := range uint64(1000) {
			tab.weights(pulled, id)
		}
		if tab.n != 0 || len(tab.Chunks) != 0 {
			t.Errorf("%s: pulling made %d rows", c.Kind, tab.n)
		}
		tab.weights(pulled, 5)
		tab.apply(5, make([]float32, 3), 1, 0, 1)
		tab.weights(trained, 5)
		for i := range pulled {
			if math.Abs(float64(pulled[i]-trained[i])) > 1e-6 {
				t.Errorf("%s: pulled %v, and a gradient of zero made it %v", c.Kind, pulled, trained)
				break
			}
		}
	}
}

// TestAverages checks that the lazily updated averages of rows and blocks equal those of a loop over every example.
func TestAverages(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		seed := rapid.Uint64().Draw(rt, "seed")
		rng := rand.New(rand.NewPCG(seed, 2))
		r := optim.SGD{LR: 0.3}
		decay := 1 - math.Pow(10, -1-3*rng.Float64())
		l := layout(r, 2, true, 0)
		tab := newTable(l, r, decay, seed, 0, 1)
		tl := snapshot.TensorLayout{TensorSpec: tidemill.TensorSpec{Name: "w", Shape: []int{2}, Init: l.Init}, Average: true}
		blk := newDenseBlock(oneTensor(tl, r, seed), 0, 0)
		const id = 42
		var rowAvg, blkAvg [2]float64
		w, grad := make([]float32, 2), make([]float32, 2)
		known, examples := false, int64(0)
		for i := range blk.Weight {
			blkAvg[i] = float64(blk.Weight[i])
		}
		slow := func(avg *[2]float64, w []float32, n int64) {
			for range n {
				for i := range avg {
					avg[i] = decay*avg[i] + (1-decay)*float64(w[i])
				}
			}
		}
		for range 60 {
			k := 1 + rng.Int64N(50)
			grad[0], grad[1] = float32(rng.NormFloat64()), float32(rng.NormFloat64())
			touched := rng.IntN(4) == 0
			if touched && !known {
				tab.weights(w, id)
				rowAvg, known = [2]float64{float64(w[0]), float64(w[1])}, true
			}
			if touched {
				tab.apply(id, grad, 1, examples, k)
			}
			if known {
				tab.weights(w, id)
				slow(&rowAvg, w, k)
			}
			if touched {
				blk.apply(r, grad, 1, decay, examples, k)
			}
			slow(&blkAvg, blk.Weight, k)
			examples += k
		}
		// The average of a row that the last batches did not update is advanced when it is read.
		if known {
			row := tab.row(tab.find(id))
			got := make([]float32, 2)
			snapshot.AdvanceMovingAverage(got, l.Weight(row), l.AverageOf(row), decay, uint64(examples)-l.At(row))
			for i := range got {
				if math.Abs(float64(got[i])-rowAvg[i]) > 1e-6 {
					rt.Fatalf("row average %v, want %v", got, rowAvg)
				}
			}
		}
		got := make([]float32, 2)
		snapshot.AdvanceMovingAverage(got, blk.Weight, blk.Average, decay, uint64(examples)-blk.At)
		for i := range got {
			if math.Abs(float64(got[i])-blkAvg[i]) > 1e-6 {
				rt.Fatalf("block average %v, want %v", got, blkAvg)
			}
		}
	})
}

// TestBlockImages checks that the captured values of a block do not change, and that a block that was not captured is
// updated in place.
func TestBlockImages(t *testing.T) {
	for _, average := range []bool{false, true} {
		r := rule(t, tidemill.OptimizerChoice{Kind: tidemill.Adam})
		n := tidemill.BlockSize + 10
		l := snapshot.TensorLayout{
			TensorSpec: tidemill.TensorSpec{Name: "w", Shape: []int{n}, Init: tidemill.Init{Kind: tidemill.InitUniform, Scale: 1}}, Average: average,
		}
		b := newDenseBlock(oneTensor(l, r, 9), 0, 1)
		whole := make([]float32, n)
		l.Init.Fill(whole, 9, tidemill.Hash("w"), 0, 0)
		if !slices.Equal(b.Weight, whole[tidemill.BlockSize:]) {
			t.Fatal("the second block does not begin where the first one ends")
		}
		grad := make([]float32, len(b.Weight))
		for i := range grad {
			grad[i] = 1
		}
		image := b.Block
		b.shared = true
		frozen := [][]float32{slices.Clone(b.Weight), slices.Clone(b.State), slices.Clone(b.Average)}
		b.apply(r, grad, 1, 0.9, 0, 3)
		for i, v := range [][]float32{image.Weight, image.State, image.Average} {
			if !slices.Equal(v, frozen[i]) {
				t.Errorf("average %v: training changed part %d of an image", average, i)
			}
		}
		if slices.Equal(b.Weight, frozen[0]) {
			t.Error("training changed nothing")
		}
		at := &b.Weight[0]
		b.apply(r, grad, 1, 0.9, 3, 3)
		if &b.Weight[0] != at {
			t.Error("a block that no image holds was copied")
		}
		if average && b.At != 6 || !average && b.At != 0 {
			t.Errorf("average %v stands at %d", average, b.At)
		}
	}
}

// oneTensor returns a model with one dense tensor.
func oneTensor(l snapshot.TensorLayout, r optim.Rule, seed uint64) *model.Model {
	return &model.Model{
		Spec: &tidemill.Spec{Seed: seed}, Layout: snapshot.Layout{Tensors: []snapshot.TensorLayout{l}}, Dense: model.Optimizer{Rule: r},
	}
}
