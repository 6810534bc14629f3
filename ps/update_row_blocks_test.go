package ps

import (
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/ps/optim"
)

// tableState holds a table's rows, and its records of changes, by id.
type tableState struct {
	rows, image          map[uint64][]uint32
	snapshot, delta, own []uint64
	was                  snapshot.Digest
}

// watchedTable is a table with the image and the watcher that a test has added to it; both may be nil.
type watchedTable struct {
	*table
	image   *frozenTable
	watcher *changeSet
}

func (w *watchedTable) state() tableState {
	sorted := func(d *rowSet) []uint64 { return slices.Sorted(slices.Values(w.idsOf(d))) }
	s := tableState{rows: map[uint64][]uint32{}, image: map[uint64][]uint32{}, snapshot: sorted(&w.since.rows), was: w.since.was}
	for row := range w.n {
		if !w.dead.has(row) {
			s.rows[w.id(row)] = bitsOf(w.row(row))
		}
	}
	if w.image != nil {
		for id, row := range w.image.all() {
			s.image[id] = bitsOf(row)
		}
	}
	if w.sinceDelta != nil {
		s.delta = sorted(&w.sinceDelta.rows)
	}
	if w.watcher != nil {
		s.own = sorted(&w.watcher.rows)
	}
	return s
}

// observe makes one of the changes by which snapshots, deltas and handovers follow a table.
func (w *watchedTable) observe(change int) {
	switch change {
	case 0:
		w.since.resetToBase(&baseSnapshot{})
	case 1:
		w.sinceDelta = &changeSet{}
	case 2:
		if w.image != nil {
			w.image.release()
			w.image = nil
		} else {
			w.image = w.freezeRows(new(sync.RWMutex))
		}
	case 3:
		if w.watcher != nil {
			w.stopTrackingChanges(w.watcher)
			w.watcher = nil
		} else {
			w.watcher = &changeSet{}
			w.trackChanges(w.watcher)
		}
	}
}

// Updates in blocks leave the same rows and the same records of changes as updates one by one, also while small tables
// move as they grow, rows expire, and row numbers from a pull are outdated. Reads in blocks equal reads one by one.
func TestBlocksEqualSingleUpdates(t *testing.T) {
	testrun.LimitPropertyChecks(t, 150)
	rapid.Check(t, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		rng := rand.New(rand.NewPCG(seed, 0))
		tally := optim.Tally{Size: 2, Memory: 3, Shares: rng.IntN(2) == 0}
		r, dim := optim.Rule(tally), 2*(1+rng.IntN(3))
		switch rng.IntN(3) {
		case 0:
			dated := engine.EpochSumUpdateRule{Tally: tally, Lagged: rng.IntN(2) == 0}
			r, dim = dated, dated.RowLen(dim)
		case 1:
			r, _ = optim.New(choices[rng.IntN(len(choices))])
			dim = 1 + rng.IntN(9)
		}
		l := layout(r, dim, false, []int64{0, 0, 400}[rng.IntN(3)])
		if rng.IntN(2) == 0 {
			l.Expire, l.Uses = tidemill.Expiry{Every: 300, Uses: rng.IntN(3)}, true
		}
		v := 1 + rng.IntN(4)
		j := &job{model: &model.Model{Layout: snapshot.Layout{Tables: []snapshot.TableLayout{l}}}}
		var blocks, singles []*watchedTable
		for s := range v {
			blocks = append(blocks, &watchedTable{table: newTable(l, r, 0, seed, s, v)})
			singles = append(singles, &watchedTable{table: newTable(l, r, 0, seed, s, v)})
			j.shards = append(j.shards, &shard{number: s, tables: []*table{blocks[s].table}})
		}
		const batch = 50
		for step := range int64(16) {
			distinct := map[uint64]bool{}
			for range rng.IntN(200) {
				distinct[rng.Uint64N(1+rng.Uint64N(900))] = true
			}
			ids := slices.Sorted(maps.Keys(distinct))
			slices.SortStableFunc(ids, func(a, b uint64) int { return tidemill.ShardOf(a, v) - tidemill.ShardOf(b, v) })
			if len(ids) > 1 && rng.IntN(4) == 0 {
				ids[rng.IntN(len(ids))] = ids[0]
			}
			grads, pulled := make([]float32, len(ids)*dim), make([]int32, len(ids))
			for i := range grads {
				grads[i] = rng.Float32()
				if _, dated := r.(engine.EpochSumUpdateRule); dated && i%dim == dim-1 {
					grads[i] = engine.EpochStamp(step / 3)
				}
			}
			read, want := slices.Clone(grads), make([]float32, len(grads))
			j.readRows(0, read, ids, pulled)
			for i, id := range ids {
				single := singles[tidemill.ShardOf(id, v)]
				single.read(want[i*dim:(i+1)*dim], id, single.find(id))
			}
			if !slices.Equal(bitsOf(read), bitsOf(want)) {
				t.Fatalf("%T of %d values, step %d: pulled %v, want %v", r, dim, step, read, want)
			}
			change := rng.IntN(6)
			for _, w := range slices.Concat(blocks, singles) {
				w.removeRarelyUsedRows(step*batch, batch)
				w.observe(change)
			}
			j.updateRows(0, ids, grads, [][]int32{pulled, nil}[rng.IntN(2)], 1, step*batch, batch)
			for i, id := range ids {
				singles[tidemill.ShardOf(id, v)].apply(id, grads[i*dim:(i+1)*dim], 1, step*batch, batch)
			}
			for s := range v {
				if got, want := blocks[s].state(), singles[s].state(); !reflect.DeepEqual(got, want) {
					t.Fatalf("%T of %d values, step %d, shard %d:\n got %v\nwant %v", r, dim, step, s, got, want)
				}
			}
		}
	})
}
