package ps

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/core"
	"github.com/tidemill/tidemill/ps/optim"
)

// naiveExpiry is a reference implementation of tidemill.Expiry that works row by row and example by example.
type naiveExpiry struct {
	rule tidemill.Expiry
	uses map[uint64]int
	old  map[uint64]bool // ids that a scan has visited before
}

func sliceOf(id uint64) int64 {
	h := tidemill.Mix(id)
	return int64(h&15 | uint64(hashTag(h)>>4)<<4)
}

// after scans the rows that are due after a batch of k examples, and calls remove for the expired ones. before is the
// number of earlier examples.
func (n *naiveExpiry) after(before, k int64, remove func(id uint64)) {
	for id := range n.uses {
		due := false
		for e := before + 1; e <= before+k && !due; e++ {
			// A slice is due at the first example by which its fraction of Every has passed.
			for look := (e - 1) * slicesOfRows / n.rule.Every; look < e*slicesOfRows/n.rule.Every; look++ {
				due = due || look%slicesOfRows == sliceOf(id)
			}
		}
		switch {
		case !due:
		case n.old[id] && n.uses[id] < max(1, n.rule.Uses):
			delete(n.uses, id)
			delete(n.old, id)
			remove(id)
		default:
			n.uses[id], n.old[id] = 0, true
		}
	}
}

// TestRowsExpire applies batches to one to five shards. For any number of shards, the remaining rows must always match
// those of the naive implementation.
func TestRowsExpire(t *testing.T) {
	testrun.LimitPropertyChecks(t, 30)
	rapid.Check(t, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		rng := rand.New(rand.NewPCG(seed, 6))
		r := optim.SGD{LR: 0.5}
		l := layout(r, 2, false, 0)
		l.Expire, l.Uses = tidemill.Expiry{Every: 100 + rng.Int64N(2000), Uses: rng.IntN(3)}, true
		v := 1 + rng.IntN(5)
		j := &job{model: &model.Model{Layout: snapshot.Layout{Tables: []snapshot.TableLayout{l}}}}
		for s := range v {
			j.shards = append(j.shards, &shard{number: s, tables: []*table{newTable(l, r, 0, seed, s, v)}})
		}
		j.owned = j.shards
		plain := layout(r, 2, false, 0)
		ref := &naive{layout: plain, rule: r, rows: map[uint64][]float32{}}
		exp := &naiveExpiry{l.Expire, map[uint64]int{}, map[uint64]bool{}}
		examples, gone, back := int64(0), map[uint64]bool{}, 0
		for range 40 {
			k := 1 + rng.Int64N([]int64{3, 200, 200, 200}[rng.IntN(4)]) // with a small batch, often no slice is due
			ids := make([]uint64, rng.IntN(60))
			for i := range ids {
				ids[i] = rng.Uint64N(1 + rng.Uint64N(3000))
			}
			grads := make([]float32, 2*len(ids))
			for i := range grads {
				grads[i] = float32(rng.NormFloat64())
			}
			j.updateRows(0, ids, grads, nil, 1, examples, k)
			for i, id := range ids {
				if gone[id] {
					back++
					delete(gone, id)
				}
				ref.apply(seed, id, grads[2*i:2*i+2], examples, k)
				exp.uses[id]++
			}
			j.removeRarelyUsedRows(0, examples, k)
			exp.after(examples, k, func(id uint64) {
				delete(ref.rows, id)
				gone[id] = true
			})
			examples += k
			rows := 0
			for _, s := range j.shards {
				rows += s.tables[0].rowCount()
			}
			if rows != len(ref.rows) {
				t.Fatalf("%d rows after %d examples, want %d", rows, examples, len(ref.rows))
			}
			for id, want := range ref.rows {
				tab := j.shards[tidemill.ShardOf(id, v)].tables[0]
				row := tab.find(id)
				if row < 0 || !slices.Equal(bitsOf(tab.row(row)[:2]), bitsOf(want)) {
					t.Fatalf("after %d examples id %d is row %d", examples, id, row)
				}
			}
		}
		for _, s := range j.shards {
			if tab := s.tables[0]; len(tab.free)+len(tab.held) != tab.dead.len() || tab.rowCount()+len(tab.free)+len(tab.held) != tab.n {
				t.Fatalf("%d cells, %d rows, %d free", tab.n, tab.rowCount(), len(tab.free))
			}
		}
	})
}

// A job of auto skips the first pass only if it ends within it. A warm start beyond that pass scans its rows as any job does.
func TestFirstExpiryPassIsSkipped(t *testing.T) {
	const every = 1000
	for _, c := range []struct {
		end     tidemill.Cut
		before  int64 // examples from earlier jobs
		scanned bool
	}{{tidemill.Cut{every}, 0, false}, {tidemill.Cut{every + 1}, 0, true}, {nil, 0, true}, {tidemill.Cut{every}, every, true}} {
		r := optim.SGD{LR: 0.5}
		l := layout(r, 1, false, 0)
		l.Expire, l.Uses = tidemill.Expiry{Every: every}, true
		s := &tidemill.Spec{Architecture: tidemill.Architecture{Kind: tidemill.Auto}, Train: tidemill.TrainSpec{End: c.end}}
		tab := newTable(l, r, 0, 1, 0, 1)
		j := &job{model: &model.Model{Spec: s, Layout: snapshot.Layout{Tables: []snapshot.TableLayout{l}}}, shards: []*shard{{tables: []*table{tab}}}}
		j.owned = j.shards
		j.updateRows(0, []uint64{7}, []float32{1}, nil, 1, c.before, every)
		j.removeRarelyUsedRows(0, c.before, every)
		if scanned := l.UsesOf(tab.row(tab.find(7)))&1 == 1; scanned != c.scanned {
			t.Errorf("%+v: the row was scanned: %v", c, scanned)
		}
	}
}

// TestCellsOfImages checks that the cell of a removed row is reused, but not while an image may read it.
func TestCellsOfImages(t *testing.T) {
	r := optim.SGD{LR: 1}
	l := layout(r, 1, false, 0)
	l.Uses = true
	tab := newTable(l, r, 0, 1, 0, 1)
	h := &history{}
	for id := range uint64(10) {
		tab.apply(id, []float32{1}, 1, 0, 1)
	}
	first := slices.Clone(tab.row(tab.find(3)))
	img := tab.freezeRows(&h.mu)
	tab.remove(tab.find(3))
	tab.apply(100, []float32{1}, 1, 0, 1)
	if tab.n != 11 || tab.rowCount() != 10 || tab.find(3) >= 0 {
		t.Fatalf("%d cells and %d rows while an image is held", tab.n, tab.rowCount())
	}
	late := tab.freezeRows(&h.mu)
	found := false
	for id, row := range img.all() {
		found = found || id == 3 && slices.Equal(bitsOf(row), bitsOf(first))
	}
	if !found || img.Len() != 10 {
		t.Errorf("an image of %d rows lost the one that went", img.Len())
	}
	img.release()
	late.release()
	late = tab.freezeRows(&h.mu)
	tab.apply(101, []float32{1}, 1, 0, 1)
	if tab.n != 11 || tab.rowCount() != 11 || tab.id(3) != 101 {
		t.Errorf("the free cell was not used again: %d cells, %d rows", tab.n, tab.rowCount())
	}
	if late.Len() != 10 {
		t.Errorf("an image of 10 rows has %d", late.Len())
	}
	for id := range late.all() {
		if id == 101 || id == 3 {
			t.Errorf("an image has row %d", id)
		}
	}
}

// TestCopiesLoseRowsToo copies a shard while rows are inserted, updated, removed and inserted again. The final copy
// must equal the shard.
func TestCopiesLoseRowsToo(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		rng := rand.New(rand.NewPCG(seed, 7))
		r := optim.Adagrad{LR: 0.1, Initial: 0.1, Epsilon: 1e-10}
		l := layout(r, 3, false, 0)
		l.Uses, l.Values = true, quant.FormatNames()[rng.IntN(4)]
		m := &model.Model{Layout: snapshot.Layout{Tables: []snapshot.TableLayout{l}}}
		shardOf := func() *shard { return &shard{tables: []*table{newTable(l, r, 0, seed, 0, 1)}} }
		j := &job{model: m, shards: []*shard{shardOf()}, handouts: map[int]*outgoingShard{}}
		from, to := j.shards[0].tables[0], &incomingShard{model: m, shard: shardOf()}
		change := func() {
			for range rng.IntN(200) {
				id := rng.Uint64N(150)
				if row := from.find(id); row >= 0 && rng.IntN(3) == 0 {
					from.remove(row)
				} else {
					from.apply(id, []float32{1, 2, float32(rng.NormFloat64())}, 1, 0, 1)
				}
			}
		}
		change()
		passes := 2 + rng.IntN(4)
		for pass := range passes {
			e := &core.Effect{Kind: core.Give, Whole: pass == 0, Copy: uint64(pass + 1)}
			if pass == passes-1 {
				e.Kind, e.Ledger = core.GiveRest, &wire.Ledger{}
			}
			g, err := j.freezeOutgoingShard(e)
			if err != nil {
				t.Fatal(err)
			}
			if e.Kind == core.Give {
				change() // change the table while the copy is being sent
			}
			if err := g.send(func() int64 { return 0 }, func(p *wire.Piece) error {
				message, err := encodeShardPiece(p)
				if err != nil {
					return err
				}
				got, err := decodeShardPiece(message)
				if err != nil {
					return err
				}
				return to.addPiece(got)
			}); err != nil {
				t.Fatal(err)
			}
			g.release()
			if e.Kind == core.Give {
				change()
			}
		}
		copied := to.shard.tables[0]
		for row := range from.n {
			id := from.id(row)
			if !from.dead.has(row) {
				if at := copied.find(id); at < 0 || !slices.Equal(bitsOf(copied.row(at)), bitsOf(from.row(row))) {
					t.Fatalf("row %d is not in the copy as it is", id)
				}
			}
		}
		if copied.rowCount() != from.rowCount() {
			t.Fatalf("%d rows in the copy of %d", copied.rowCount(), from.rowCount())
		}
	})
}

// An abandoned copy of a shard does not accumulate removed ids without limit. A server that resumes such a copy must
// start again.
func TestAbandonedCopies(t *testing.T) {
	l := layout(optim.SGD{}, 1, false, 0)
	l.Uses = true
	tab := newTable(l, optim.SGD{}, 0, 1, 0, 1)
	j := &job{model: &model.Model{Layout: snapshot.Layout{Tables: []snapshot.TableLayout{l}}}, shards: []*shard{{tables: []*table{tab}}}, handouts: map[int]*outgoingShard{}}
	give := func(kind core.EffectKind, whole bool) error {
		g, err := j.freezeOutgoingShard(&core.Effect{Kind: kind, Whole: whole})
		if err == nil {
			g.release()
		}
		return err
	}
	must(t, give(core.Give, true))
	for id := range uint64(maxGone + 1) {
		tab.apply(id, []float32{1}, 1, 0, 1)
		tab.remove(tab.find(id))
	}
	if n := len(j.handouts[0].since[0].gone); n > maxGone {
		t.Errorf("%d ids are kept", n)
	}
	if err := give(core.GiveRest, false); !errors.Is(err, tidemill.ErrConflict) {
		t.Errorf("the rest of a copy that is too far behind: %v", err)
	}
	must(t, give(core.Give, true))
	must(t, give(core.GiveRest, false))
}

// Keys come and go. A table of fading counts keeps the recent ones, and does not grow with the others.
func TestFadedRowsAreRemoved(t *testing.T) {
	const batch, halfLife, batches = 512, 1 << 15, 4000
	r := engine.DecayingCountRule{}
	l := layout(r, engine.FadingHead+1, false, 0)
	l.Init = tidemill.Init{}
	tab := newTable(l, r, 0, 1, 0, 1)
	j := &job{model: &model.Model{Layout: snapshot.Layout{Tables: []snapshot.TableLayout{l}}}, shards: []*shard{{tables: []*table{tab}}}}
	const newKeys = 32 // in each batch
	for b := range int64(batches) {
		var ids []uint64
		var grads []float32
		for k := range int64(newKeys) {
			grad := []float32{0, 0, 0, 1}
			engine.SetDecayTick(grad, b*batch*engine.TicksPerHalving/halfLife)
			ids, grads = append(ids, uint64(b*newKeys+k)), append(grads, grad...)
		}
		j.updateRows(0, ids, grads, nil, 1, b*batch, batch)
		tab.removeRarelyUsedRows(b*batch, batch)
	}

	const recent = 5 * halfLife / batch * newKeys // a count of 1 fades in five halvings
	if most := recent + 2*fadedEvery/batch*newKeys; tab.rowCount() > most {
		t.Errorf("%d rows are left of %d, want at most %d", tab.rowCount(), batches*newKeys, most)
	}
	for id := batches*newKeys - recent; id < batches*newKeys; id++ {
		if tab.find(uint64(id)) < 0 {
			t.Fatalf("id %d was removed before it had faded", id)
		}
	}
}

// Faded rows are also removed if no newer row shares their slice: from a small table, and from one that is full of them. A
// rule that adds to its rows, whose results depend on faded ones, keeps them.
func TestFadedRowsAreRemovedWithoutNewerRows(t *testing.T) {
	const batch, oldRows = 1024, 40
	for _, c := range []struct {
		name     string
		replaces bool
		maxRows  int64
		wantOld  bool
	}{
		{"small", true, 0, false},
		{"full", true, oldRows, false},
		{"adding", false, 0, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := engine.DecayingCountRule{Replaces: c.replaces}
			l := layout(r, engine.FadingHead+1, false, c.maxRows)
			l.Init = tidemill.Init{}
			tab := newTable(l, r, 0, 1, 0, 1)
			j := &job{model: &model.Model{Layout: snapshot.Layout{Tables: []snapshot.TableLayout{l}}}, shards: []*shard{{tables: []*table{tab}}}}
			push := func(id uint64, tick, before int64) {
				grad := []float32{0, 0, 0, 1}
				engine.SetDecayTick(grad, tick)
				j.updateRows(0, []uint64{id}, grad, nil, 1, before, batch)
				tab.removeRarelyUsedRows(before, batch)
			}
			for id := range uint64(oldRows) {
				push(id, 0, int64(id)*batch)
			}

			const newID = 1000
			for b := range int64(fadedEvery / batch) {
				push(newID, 6*engine.TicksPerHalving, (oldRows+b)*batch)
			}
			if hasOld := tab.rowCount() > 1; hasOld != c.wantOld || tab.find(newID) < 0 {
				t.Errorf("%d rows are left, and the new id has row %d", tab.rowCount(), tab.find(newID))
			}
			if tab.pushedTick != 0 {
				t.Errorf("tick %d outlasts its batch, but no snapshot has it", tab.pushedTick)
			}
		})
	}
}
