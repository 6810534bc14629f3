package sparse

import (
	"context"
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/system/mapped"
	"github.com/tidemill/tidemill/internal/system/mapped/mappedtest"
)

const testDim, testShards = 5, 4

// change returns a random layer, and applies it to want.
func change(rng *rand.Rand, want map[uint64][]float32, ids, most int, f quant.Format) Rows {
	picked := map[uint64]bool{}
	for range rng.IntN(most) {
		picked[testID(rng.IntN(ids))] = true
	}
	r := Rows{Dim: testDim}
	for _, id := range slices.Sorted(maps.Keys(picked)) {
		if rng.IntN(4) == 0 {
			r.Gone = append(r.Gone, id)
			delete(want, id)
			continue
		}
		w := make([]float32, testDim)
		for i := range w {
			w[i] = float32(rng.NormFloat64())
		}
		f.Nearest(w)
		r.IDs, r.Values, want[id] = append(r.IDs, id), append(r.Values, w...), w
	}
	return r.Packed(f)
}

func testID(i int) uint64 {
	if i < testShards {
		return FallbackRowID(i)
	}
	return tidemill.Mix(uint64(i - testShards))
}

// After any sequence of pushes and merges, a table returns the same rows as a map with the same changes.
func TestTableIsAMap(t *testing.T) { checkTableIsAMap(t) }

// The same holds if all but the smallest layers lie in files, which are unmapped as soon as they are unreachable.
func TestMappedTableIsAMap(t *testing.T) {
	mappedtest.Use(t, mapped.Config{MinBytes: 128})
	testrun.LimitPropertyChecks(t, testrun.SlowSize(t, 10, 100))
	ctx, stop := context.WithCancel(t.Context())
	var collector sync.WaitGroup
	collector.Go(func() {
		for ctx.Err() == nil {
			runtime.GC()
		}
	})
	defer collector.Wait()
	defer stop()
	checkTableIsAMap(t)
}

func checkTableIsAMap(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(r, "seed"), 1))
		ids, format := 10+rng.IntN(600), quant.Format(rng.IntN(4))
		want := map[uint64][]float32{}
		var table *Table
		for step := range 25 {
			f, most := format, 20
			if rng.IntN(8) == 0 {
				f = quant.Float32
			}
			if step == 0 {
				most = 3 * ids
			}
			var err error
			if table, err = table.Push(change(rng, want, ids, most, f).Run(), nil); err != nil {
				r.Fatal(err)
			}
			switch rng.IntN(5) {
			case 0:
				table, err = table.Collapse(1+rng.IntN(4), nil)
			case 1:
				if table, err = table.Compact(); len(table.Layers()) > MaxLayers {
					r.Fatalf("%d layers are left", len(table.Layers()))
				}
			}
			if err != nil {
				r.Fatal(err)
			}
			compare(r, table, want, ids)
		}
	})
}

func compare(r *rapid.T, table *Table, want map[uint64][]float32, ids int) {
	all, counts := make([]uint64, ids), make([]int64, testShards)
	for i := range all {
		if all[i] = testID(i); i >= testShards && want[all[i]] != nil {
			counts[ShardOf(all[i], testShards)]++
		}
	}
	got := make([]float32, Batch*testDim)
	for some := range slices.Chunk(all, Batch) {
		missing := table.Lookup(got, some)
		for i, id := range some {
			has := missing>>i&1 == 0
			if has != (want[id] != nil) || has != table.Has(id) || has && !sameBits(got[i*testDim:][:testDim], want[id]) {
				r.Fatalf("id %d: found %v, %v; want %v", id, has, got[i*testDim:][:testDim], want[id])
			}
		}
	}
	if got := table.ShardRows(testShards, nil); !slices.Equal(got, counts) {
		r.Fatalf("the shards have %v rows, want %v", got, counts)
	}
	flat, err := table.Flat(testDim)
	if err != nil || !slices.Equal(flat.IDs, slices.Sorted(maps.Keys(want))) {
		r.Fatalf("the flat table has %d ids, want %d: %v", len(flat.IDs), len(want), err)
	}
	flat.Values = slices.Clone(flat.Values)
	var changed []uint64
	for i := 1; i < len(flat.IDs); i += 3 {
		flat.Values[i*testDim]++
		changed = append(changed, flat.IDs[i])
	}
	d, growth, err := flat.Run().differing(table)
	if growth != 0 {
		r.Fatalf("changed weights add %d rows", growth)
	}
	if err == nil {
		flat, err = MergeInHeap(testDim, []Run{d})
	}
	if err != nil || !slices.Equal(flat.IDs, changed) {
		r.Fatalf("the rows %v differ, want %v: %v", flat.IDs, changed, err)
	}
}

func TestIDsOfAnyShape(t *testing.T) {
	for name, id := range map[string]func(i int) uint64{
		"hashes": func(i int) uint64 { return tidemill.Mix(uint64(i)) },
		"counts": func(i int) uint64 { return uint64(i) },
		"close":  func(i int) uint64 { return 1<<62 + uint64(i) },
		"apart":  func(i int) uint64 { return uint64(1) << (i % 40) * uint64(1+i/40*2) },
		"high":   func(i int) uint64 { return ^uint64(i) },
	} {
		for _, n := range []int{0, 1, 2, 3, 9, 1000, 2 * cachedIDs} {
			ids := make([]uint64, n)
			for i := range ids {
				ids[i] = id(i)
			}
			slices.Sort(ids)
			x, err := newPrefixIndex(ids, nil)
			if err != nil {
				t.Fatalf("%s: %d ids are refused", name, n)
			}
			for i := range n + 100 {
				x.prefetch([]uint64{id(i)}, 1, false)
				if row := x.find(id(i)); i < n && (row < 0 || ids[row] != id(i)) || i >= n && row >= 0 {
					t.Fatalf("%s: id %d of %d is found in row %d", name, i, n, row)
				}
			}
		}
	}
}

func TestPushRefuses(t *testing.T) {
	for want, r := range map[error]Rows{
		ErrOrder:            {Dim: 1, IDs: []uint64{2, 2}, Values: []float32{1, 1}},
		tidemill.ErrInvalid: {Dim: 2, IDs: []uint64{2}, Values: []float32{1}},
		tidemill.ErrCorrupt: {Dim: 1, IDs: []uint64{2}, Values: []float32{1}, Gone: []uint64{2}},
	} {
		if _, err := (*Table)(nil).Push(r.Run(), nil); !errors.Is(err, want) {
			t.Errorf("%+v: got %v, want %v", r, err, want)
		}
	}
}

func TestPackingLosesNothing(t *testing.T) {
	exact := Rows{Dim: 4, IDs: []uint64{1}, Values: []float32{1, 0.5, -2, 0}}
	if p := exact.Packed(quant.Float16); p.Bytes() != 16 || !sameBits(p.Unpacked().Values, exact.Values) {
		t.Errorf("packed as %+v", p)
	}
	if p := (Rows{Dim: 4, IDs: []uint64{1}, Values: []float32{0.1, 0, 0, 0}}).Packed(quant.Float16); p.Format != quant.Float32 {
		t.Error("a weight that float16 cannot hold was rounded")
	}
}

// A weight that is not finite counts only until a newer layer replaces its row.
func TestNonFinite(t *testing.T) {
	bad, _ := (*Table)(nil).Push(Rows{Dim: 1, IDs: []uint64{1, 2}, Values: []float32{0, float32(math.NaN())}}.Run(), nil)
	still, _ := bad.Push(Rows{Dim: 1, IDs: []uint64{1}, Values: []float32{1}}.Run(), nil)
	healed, _ := still.Push(Rows{Dim: 1, IDs: []uint64{2}, Values: []float32{1}}.Run(), nil)
	if id, found := still.NonFinite(nil); !found || id != 2 {
		t.Errorf("found id %d: %v", id, found)
	}
	if _, found := healed.NonFinite(nil); found {
		t.Error("a row that was replaced counts")
	}
}

// The test simulates a day of model versions that each grow a table by about 0.1 %. Merging layers must rewrite each
// row only a few times.
func TestMergesAreCheap(t *testing.T) {
	const versions, added = 1440, 1000
	entries, current, written := []int64{1_000_000}, int64(1_000_000), int64(0)
	for range versions {
		entries, current = push(entries, added, current+added), current+added
		written += entries[len(entries)-1]
	}
	if times := float64(written) / (versions * added); times > 8 {
		t.Errorf("each row was written %.1f times", times)
	}
}

// After a table has grown in large steps, the next hundred small versions rewrite little of it.
func TestSmallVersionsDoNotPayForLargeOnes(t *testing.T) {
	for steps := 1; steps <= 20; steps++ {
		var entries []int64
		var current int64
		for i := range steps + 100 {
			added := int64(1_000_000)
			if i >= steps {
				added = 1000
			}
			entries, current = push(entries, added, current+added), current+added
			if written := entries[len(entries)-1]; i >= steps && written > 100_000 {
				t.Fatalf("after %d large steps, small version %d writes %d rows", steps, i-steps, written)
			}
		}
	}
}

// push returns the sizes of a table's layers after a layer of new rows is added and Compact has run.
func push(entries []int64, added, current int64) []int64 {
	entries = append(entries, added)
	for n := layersToMerge(entries, current); n > 1; n = layersToMerge(entries, current) {
		var sum int64
		for _, e := range entries[len(entries)-n:] {
			sum += e
		}
		entries = append(entries[:len(entries)-n], sum)
	}
	return entries
}

func TestPushChangesKnowsTheNumberOfRows(t *testing.T) {
	var table *Table
	for i, r := range []Rows{
		{IDs: []uint64{1, 2, 3}, Values: []float32{1, 2, 3}, Gone: []uint64{9}},
		{IDs: []uint64{2, 3, 4}, Values: []float32{2, 0, 4}, Gone: []uint64{1, 8}},
		{IDs: []uint64{1, 5}, Values: []float32{1, 5}},
	} {
		r.Dim = 1
		pushed, err := table.PushChanges(r.Run())
		if err == nil {
			table, err = pushed.Compact()
		}
		if err != nil {
			t.Fatal(err)
		}
		if want := table.ShardRows(1, nil)[0]; table.rows != want || pushed.Top().Entries() != []int{3, 3, 2}[i] {
			t.Errorf("push %d: %d rows, want %d; the layer has %d entries", i, table.rows, want, pushed.Top().Entries())
		}
	}
}
