package predict

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/sparse"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// frozen returns a table of n rows whose weights identify the row.
func frozen(n, dim int, maxRows int64) *snapshot.Frozen {
	f := &snapshot.Frozen{TableSpec: tidemill.TableSpec{Name: "t", Dim: dim, MaxRows: maxRows, Init: tidemill.Init{Kind: tidemill.InitNormal, Scale: 1}}}
	f.IDs, f.Weights = make([]uint64, n), make([]float32, n*dim)
	for i := range f.IDs {
		f.IDs[i] = uint64(i) << 20
		for d := range dim {
			f.Weights[i*dim+d] = float32(i*dim + d)
		}
	}
	return f
}

// Looking up many ids at once gives the same rows as looking up each alone. Unknown ids in a full shard get its
// fallback row.
func TestGather(t *testing.T) {
	const n, dim, shards = 1000, 3, 4
	for _, maxRows := range []int64{0, n / 2, 100 * n} {
		f := frozen(n, dim, maxRows)
		f.IDs[n-1] = sparse.FallbackRowID(1)
		table := tableOf(t, f, shards)
		r := rand.New(rand.NewPCG(1, uint64(maxRows)))
		ids := make([]uint64, 3*sparse.Batch+1)
		for i := range ids {
			ids[i] = uint64(r.IntN(2*n)) << 20
		}
		got := make([]float32, len(ids)*dim)
		table.gather(got, ids)
		for i, id := range ids {
			want := make([]float32, dim)
			row := slices.Index(f.IDs, id)
			s := tidemill.ShardOf(id, shards)
			if row < 0 && maxRows == n/2 {
				id = sparse.FallbackRowID(s)
				if s == 1 {
					row = n - 1
				}
			}
			if row >= 0 {
				copy(want, f.Weights[row*dim:])
			} else {
				f.Init.Fill(want, 5, tidemill.Hash("t"), id, 0)
			}
			if !slices.Equal(got[i*dim:(i+1)*dim], want) {
				t.Fatalf("with at most %d rows id %d has %v and not %v", maxRows, ids[i], got[i*dim:(i+1)*dim], want)
			}
		}
	}
}

func tableOf(t testing.TB, f *snapshot.Frozen, shards int) *table {
	t.Helper()
	table, err := newTable(f, nil, &tidemill.Spec{Seed: 5}, nil)
	if err != nil {
		t.Fatal(err)
	}
	table.markShardsAtRowLimit(shards, nil, nil)
	return table
}

// Rows may be in any order, but a duplicate id is an error.
func TestUnsortedRows(t *testing.T) {
	f := frozen(100, 1, 0)
	slices.Reverse(f.IDs)
	got := make([]float32, 100)
	tableOf(t, f, 1).gather(got, f.IDs)
	if !slices.Equal(got, f.Weights) {
		t.Errorf("the rows are %v", got)
	}
	f.IDs[99] = f.IDs[0]
	if _, err := newTable(f, nil, &tidemill.Spec{Seed: 1}, nil); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("an id twice: %v", err)
	}
}

// A layered model predicts the same as a flat table with the same rows. That holds for live
// updates, whichever stored version the updates are layered on.
func TestRowsOverRows(t *testing.T) {
	const dim, shards, ids = 2, 4, 8000
	for _, maxRows := range []int64{0, 4800, 100_000} {
		r := rand.New(rand.NewPCG(3, uint64(maxRows)))
		compiled := &model.Model{Spec: &tidemill.Spec{Seed: 5, Shards: shards}}
		all, cut := map[uint64][]float32{}, int64(0)
		files := func(rows map[uint64][]float32) *snapshot.VersionFiles {
			f := frozen(0, dim, maxRows)
			for _, id := range slices.Sorted(maps.Keys(rows)) {
				if rows[id] == nil {
					f.Gone = append(f.Gone, id)
				} else {
					f.IDs, f.Weights = append(f.IDs, id), append(f.Weights, rows[id]...)
				}
			}
			return &snapshot.VersionFiles{Version: tidemill.Version{Cut: tidemill.Cut{cut}}, Tables: []snapshot.Frozen{*f}}
		}
		train := func(n int, expires bool) *snapshot.VersionFiles {
			changed := map[uint64][]float32{sparse.FallbackRowID(1): {r.Float32(), 1}}
			for range n {
				id := tidemill.Mix(r.Uint64N(ids))
				changed[id] = []float32{r.Float32(), r.Float32()}
				if expires && r.IntN(4) == 0 {
					changed[id] = nil
				}
			}
			maps.Copy(all, changed)
			maps.DeleteFunc(all, func(_ uint64, w []float32) bool { return w == nil })
			cut++
			return files(changed)
		}
		load := func(f *snapshot.VersionFiles) *Model {
			m := &Model{compiled: compiled, version: f.Version}
			if err := m.fillTables(f); err != nil {
				t.Fatal(err)
			}
			return m
		}
		compare := func(m *Model) {
			t.Helper()
			asked := make([]uint64, ids+100)
			for i := range asked {
				asked[i] = tidemill.Mix(uint64(i))
			}
			whole := load(files(all)).tables[0]
			got, want := make([]float32, dim*len(asked)), make([]float32, dim*len(asked))
			m.tables[0].gather(got, asked)
			whole.gather(want, asked)
			if !slices.Equal(got, want) || !slices.Equal(m.tables[0].full, whole.full) {
				t.Fatalf("with at most %d rows, the table differs at cut %d; full shards: %v, want %v", maxRows, cut, m.tables[0].full, whole.full)
			}
		}
		m := load(train(6000, false))
		var stored, made *Model // a stored version reaches the replica a few updates after it was made
		for step := range 60 {
			f := train([]int{20, 300, 3000}[r.IntN(3)], true)
			next := &Model{compiled: compiled, version: f.Version}
			if err := next.fillTablesWithDelta(f, m, stored); err != nil {
				t.Fatal(err)
			}
			m = next
			compare(m)
			if layers := m.tables[0].rows.Layers(); stored != nil && layers[0] != stored.tables[0].rows || len(layers) > 5 {
				t.Fatalf("at cut %d there are %d layers, or they lie on an old version", cut, len(layers))
			}
			switch step % 7 {
			case 2:
				made = load(files(all))
			case 5:
				stored = made
			}
		}
	}
}

// A fallback row does not count towards any shard's limit. Its id hashes to another shard, which may still have space
// for one row.
func TestSharedRowsFillNoShard(t *testing.T) {
	const most, shards = 3, 4
	f := frozen(0, 1, most*shards)
	var rows [shards]int
	for id := uint64(0); len(f.IDs) < most*shards-shards+1; id++ {
		s := tidemill.ShardOf(id, shards)
		if rows[s] < most-1 || s == 1 && rows[s] < most { // shard 1 is full, and the others have space for one more row
			f.IDs, f.Weights = append(f.IDs, id), append(f.Weights, 1)
			rows[s]++
		}
	}
	f.IDs, f.Weights = append(f.IDs, sparse.FallbackRowID(1)), append(f.Weights, 2)
	table := tableOf(t, f, shards)
	if want := []bool{false, true, false, false}; !slices.Equal(table.full, want) {
		t.Errorf("full shards: %v, want %v; the shared row's id is of shard %d", table.full, want, tidemill.ShardOf(sparse.FallbackRowID(1), shards))
	}
}

// BenchmarkGather looks up the ids of 20 rows with 26 categories in a table that is too large for the CPU caches.
func BenchmarkGather(b *testing.B) {
	const n, dim = 4_000_000, 17
	table := tableOf(b, frozen(n, dim, 0), 1)
	ids := make([]uint64, 20*26)
	dst := make([]float32, len(ids)*dim)
	r := rand.New(rand.NewPCG(1, 1))
	for b.Loop() {
		for i := range ids {
			ids[i] = uint64(r.IntN(n)) << 20
		}
		table.gather(dst, ids)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(ids)), "ns/id")
}
