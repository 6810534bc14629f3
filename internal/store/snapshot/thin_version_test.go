package snapshot

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"gocloud.dev/blob"
	"gocloud.dev/blob/memblob"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/compute/sparse"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/system/mapped"
	"github.com/tidemill/tidemill/internal/system/mapped/mappedtest"
)

// changingJob commits snapshots of one table whose rows change, expire and come back.
type changingJob struct {
	state
	b                *blob.Bucket
	rng              *rand.Rand
	ids              uint64
	last             *Manifest
	committed        map[uint64][]float32
	changed, removed map[uint64]bool
}

func newChangingJob(b *blob.Bucket, rng *rand.Rand, values string, average bool, ids uint64) *changingJob {
	j := &changingJob{b: b, rng: rng, ids: ids, changed: map[uint64]bool{}, removed: map[uint64]bool{}}
	j.v, j.rows = 3, []map[int]map[uint64][]float32{{0: {}, 1: {}, 2: {}}}
	j.layout.Tables = []TableLayout{{TableSpec: tidemill.TableSpec{Name: "t", Dim: 6, TableChoice: tidemill.TableChoice{Values: values}}, State: 2, Average: average, Uses: true}}
	return j
}

// train changes n rows, and removes about one in five of them.
func (j *changingJob) train(n int) {
	t := &j.layout.Tables[0]
	format, _ := quant.Parse(t.Values)
	for range n {
		id := tidemill.Mix(j.rng.Uint64N(j.ids))
		if j.rng.IntN(200) == 0 {
			id = sparse.FallbackRowID(j.rng.IntN(j.v))
		}
		shard := j.rows[0][sparse.ShardOf(id, j.v)]
		if j.rng.IntN(5) == 0 {
			delete(shard, id)
			j.removed[id] = true
			continue
		}
		row := make([]float32, t.Width())
		for i := range t.Dim { // few distinct values, so that rows sometimes return to an earlier value
			row[i] = float32(j.rng.IntN(2)) * 0.3
		}
		format.Nearest(t.Weight(row))
		shard[id], j.changed[id] = row, true
	}
}

// commit writes the next snapshot. It occasionally writes a shard in full, as happens after a handover.
func (j *changingJob) commit(t rapid.TB, wholeOneIn int) *Manifest {
	var images []FrozenShard
	for shard, rows := range j.rows[0] {
		img := FrozenShardTable{Rows: newTestRows(j.layout.Tables[0].Width(), rows, j.changed, j.rng)}
		if j.last != nil && j.rng.IntN(wholeOneIn) > 0 {
			img.Base = j.last.Parts[0].Base(shard, "t")
			img.Clean, _ = ShardDigest(j.last.Parts, shard)
			for id, row := range j.committed {
				if sparse.ShardOf(id, j.v) == shard && (j.changed[id] || j.removed[id]) {
					img.Clean.SubRow(tidemill.Hash("t"), id, row)
					if j.removed[id] {
						img.Removed = append(img.Removed, id)
					}
				}
			}
		}
		images = append(images, FrozenShard{Shard: shard, Tables: []FrozenShardTable{img}})
	}
	number := int64(1)
	if j.last != nil {
		number += j.last.Number
	}
	prefix, _ := PartBlobNaming{Job: "job", Number: number, Member: "ps"}.Prefix()
	part, err := WritePart(ctx, j.b, prefix, j.layout, images)
	if err != nil {
		t.Fatal(err)
	}
	m := j.manifest(number, []Part{part})
	m.Parent, m.Examples = number-1, 100*number
	chain, _ := ManifestChain(j.b, "job")
	if err := CommitManifest(ctx, chain, m); err != nil {
		t.Fatal(err)
	}
	if m.Digest != j.digest() {
		t.Fatalf("snapshot %d has digest %s, and the state %s", number, m.Digest, j.digest())
	}
	j.last, j.committed = m, map[uint64][]float32{}
	for _, rows := range j.rows[0] {
		maps.Copy(j.committed, rows)
	}
	clear(j.changed)
	clear(j.removed)
	return m
}

// withLimits makes small tables behave as large ones do.
func withLimits(t *testing.T, l CompactionLimits) {
	was := limits
	limits = l
	t.Cleanup(func() { limits = was })
}

func sameRows(a, b *Frozen) bool {
	return slices.Equal(a.IDs, b.IDs) && sameBits(a.Weights, b.Weights)
}

// A thin version, whose tables are shared layers, is bit-identical to the full export of its snapshot. This holds after
// any changes, after merges of snapshot layers and version layers, and after trainer restarts, even if they leave files
// of an unfinished version behind. Applying RowChangesSince to the previous version gives the same bits too.
func TestThinVersionsEqualWholeOnes(t *testing.T) {
	testrun.LimitPropertyChecks(t, testrun.SlowSize(t, 8, 40))
	checkThinVersionsEqualWholeOnes(t)
}

// The same holds if the blobs of snapshots and the layers of versions lie in mapped files.
func TestMappedVersionsEqualWholeOnes(t *testing.T) {
	mappedtest.Use(t, mapped.Config{MinBytes: 4 << 10})
	testrun.LimitPropertyChecks(t, testrun.SlowSize(t, 5, 20)) // -short runs a fifth of them
	checkThinVersionsEqualWholeOnes(t)
}

func checkThinVersionsEqualWholeOnes(t *testing.T) {
	withLimits(t, CompactionLimits{Layers: 6, Spread: 2, Slack: 1 << 20, Merged: 1})
	shared, packed := 0, 0
	rapid.Check(t, func(r *rapid.T) {
		check := func(err error) {
			if err != nil {
				r.Fatal(err)
			}
		}
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(r, "seed"), 3))
		b := memblob.OpenBucket(nil)
		defer b.Close()
		j := newChangingJob(b, rng, quant.FormatNames()[rng.IntN(4)], rng.IntN(8) == 0, 2000)
		j.train(3000)
		var prev *VersionFiles
		cache := new(Cache)
		for number := int64(1); number <= 14; number++ {
			m := j.commit(r, 12)
			for range rng.IntN(3) {
				j.train(rng.IntN(20))
				m = j.commit(r, 12)
			}
			want, err := BuildVersion(ctx, b, m)
			check(err)
			if prev != nil {
				changes, err := RowChangesSince(ctx, b, m, prev.Version.Snapshot, []*sparse.Table{prev.Tables[0].Stack})
				check(err)
				bridged, err := prev.Tables[0].Stack.Push(changes[0].Run(), nil)
				check(err)
				got, err := bridged.Flat(6)
				check(err)
				if !sameRows(&Frozen{IDs: got.IDs, Weights: got.Values}, &want.Tables[0]) {
					r.Fatalf("version %d with the changes since is not snapshot %d", number-1, m.Number)
				}
			}
			write := func() *VersionFiles {
				v, err := BuildThinVersion(ctx, b, m, prev)
				check(err)
				v.Version.Number = number
				check(cache.Write(ctx, b, v))
				return v
			}
			v := write()
			if rng.IntN(4) == 0 { // the trainer died before the manifest was written, and another one starts from the store
				check(b.Delete(ctx, "models/model/version/"+Number(number)+"/manifest.json"))
				cache = new(Cache)
				if prev != nil {
					prev, err = cache.Read(ctx, b, "model", number-1)
					check(err)
				}
				v = write()
			}
			fromStore, err := ReadVersion(ctx, b, "model", number)
			check(err)
			fromCache, err := cache.Read(ctx, b, "model", number)
			check(err)
			if !sameRows(&fromStore.Tables[0], &want.Tables[0]) || fromCache.Tables[0].Stack != v.Tables[0].Stack {
				r.Fatalf("version %d differs from snapshot %d, or does not share its memory", number, m.Number)
			}
			stored, err := ReadVersionManifest(ctx, b, "model", number)
			check(err)
			if stored.Layers[0].Version < number {
				shared++
			}
			if stored.Layers[0].Values != "" {
				packed++
			}
			prev = v
			j.train(rng.IntN(1 + []int{10, 30, 30, 900}[rng.IntN(4)]))
		}
	})
	if shared == 0 || packed == 0 {
		t.Errorf("%d versions shared a layer, and %d were packed", shared, packed)
	}
}

// A large table that changes slowly is not written whole when it reaches the limit on layers.
func TestSlowChangesAreMerged(t *testing.T) {
	withLimits(t, CompactionLimits{Layers: 10, Spread: 2, Slack: 1 << 20, Merged: 1})
	b := memblob.OpenBucket(nil)
	defer b.Close()
	j := newChangingJob(b, rand.New(rand.NewPCG(1, 2)), "", false, 1<<40)
	j.train(8000)
	whole, written := j.commit(t, 1).MaxChangedRowBytes(0), int64(0)
	for range 60 {
		j.train(3)
		m := j.commit(t, 1<<30)
		written += m.MaxChangedRowBytes(m.Parent)
		if n := len(m.Parts[0].Base(0, "t")); n > limits.Layers+1 {
			t.Fatalf("snapshot %d has %d layers", m.Number, n)
		}
	}
	must(t, VerifyDigest(ctx, b, j.last))
	if written > whole/4 {
		t.Errorf("180 changes wrote %d bytes; the table has %d", written, whole)
	}
}

// thinVersions stores two versions, of which the second has a small layer on top of the first.
func thinVersions(t testing.TB) (*blob.Bucket, *VersionManifest) {
	b := memblob.OpenBucket(nil)
	t.Cleanup(func() { _ = b.Close() })
	j := newChangingJob(b, rand.New(rand.NewPCG(1, 2)), tidemill.ValuesFloat16, false, 300)
	var v *VersionFiles
	for i, n := range []int{600, 30} {
		j.train(n)
		var err error
		v, err = BuildThinVersion(ctx, b, j.commit(t, 1<<30), v)
		must(t, err)
		v.Version.Number = int64(i + 1)
		must(t, WriteVersion(ctx, b, v))
	}
	m, err := ReadVersionManifest(ctx, b, "model", 2)
	must(t, err)
	if len(m.Layers) != 2 || len(m.Layers[1].Blobs) != 2 {
		t.Fatalf("version 2 has the layers %+v", m.Layers)
	}
	return b, m
}

func TestDamagedLayerIsNamed(t *testing.T) {
	b, m := thinVersions(t)
	for _, info := range m.Files() {
		files := contents(t, b)
		files[info.Name][len(files[info.Name])/2] ^= 1
		damaged := fill(t, files)
		_, err := ReadVersion(ctx, damaged, "model", 2)
		for _, err := range []error{err, CheckBlobs(ctx, damaged, m.Files())} {
			if !errors.Is(err, tidemill.ErrCorrupt) || !strings.Contains(err.Error(), info.Name) {
				t.Errorf("a flipped bit in %s: %v", info.Name, err)
			}
		}
		must(t, damaged.Close())
	}
}

// The cache reads only the layers that it lacks, and does not keep unused layers in memory.
func TestCacheSharesLayers(t *testing.T) {
	b, m := thinVersions(t)
	var c Cache
	first, err := c.Read(ctx, b, "model", 1)
	must(t, err)
	must(t, b.Delete(ctx, m.Layers[0].Blobs[0].Name))
	free := func() (int64, bool) { return m.Written(), true }
	if lacking, all := c.CheckSpace(m, free), new(Cache).CheckSpace(m, free); lacking != nil || !errors.Is(all, tidemill.ErrFull) {
		t.Errorf("with space for the new layer: %v; without a cache: %v", lacking, all)
	}
	second, err := c.Read(ctx, b, "model", 2)
	must(t, err)
	if second.Tables[0].Stack.Below() != first.Tables[0].Stack {
		t.Error("the versions do not share their base")
	}
	runtime.GC()
	if _, err := c.Read(ctx, b, "model", 2); !errors.Is(err, tidemill.ErrCorrupt) {
		t.Errorf("a layer outlived its versions: %v", err)
	}
}

// A rollback verifies the small layers that are loaded, and reads nothing of the large ones.
func TestLoadedLargeLayersAreNotRead(t *testing.T) {
	b, m := thinVersions(t)
	large := testVersion(3)
	r := sparse.Rows{Dim: 2, IDs: make([]uint64, mapped.MinBytes/16), Values: make([]float32, mapped.MinBytes/8)}
	for i := range r.IDs {
		r.IDs[i] = uint64(i)
	}
	stack, err := (*sparse.Table)(nil).Push(r.Run(), nil)
	must(t, err)
	large.Thin, large.Tables = true, []Frozen{{TableSpec: tidemill.TableSpec{Name: "large", Dim: 2}, Stack: stack}}
	var c Cache
	must(t, c.Write(ctx, b, large))
	small, err := c.Read(ctx, b, "model", 2)
	must(t, err)
	must(t, b.Delete(ctx, large.stored[stack].Blobs[0].Name))
	must(t, b.Delete(ctx, m.Layers[1].Blobs[0].Name))
	if got, err := c.ReadAndVerify(ctx, b, "model", 3); err != nil || got.Tables[0].Stack != stack {
		t.Errorf("the large layer was read: %v", err)
	}
	if _, err := c.ReadAndVerify(ctx, b, "model", 2); !errors.Is(err, tidemill.ErrCorrupt) {
		t.Errorf("with a small layer missing: %v", err)
	}
	runtime.KeepAlive(small)
}

// A copy of a thin version under another model's name is thin too, and needs no file of the original.
func TestDetachedCopy(t *testing.T) {
	b, m := thinVersions(t)
	want, err := ReadVersion(ctx, b, "model", 2)
	must(t, err)
	v, err := new(Cache).Read(ctx, b, "model", 2)
	must(t, err)
	v.Detach()
	v.Version.Model = "other"
	must(t, WriteVersion(ctx, b, v))
	for _, info := range m.Files() {
		must(t, b.Delete(ctx, info.Name))
	}
	got, err := ReadVersion(ctx, b, "other", 2)
	must(t, err)
	m, err = ReadVersionManifest(ctx, b, "other", 2)
	must(t, err)
	if !m.Thin || !sameRows(&got.Tables[0], &want.Tables[0]) {
		t.Error("the copy is not thin, or has other rows")
	}
}

// A failure of the local disk is not taken for damage in the store, and the cache loads the layers again.
func TestFailingDisk(t *testing.T) {
	dir := mappedtest.Use(t, mapped.Config{MinBytes: 256})
	b := memblob.OpenBucket(nil)
	defer b.Close()
	j := newChangingJob(b, rand.New(rand.NewPCG(1, 2)), "", false, 300)
	j.train(600)
	first, err := BuildThinVersion(ctx, b, j.commit(t, 1<<30), nil)
	must(t, err)
	first.Version.Number = 1
	var c Cache
	must(t, c.Write(ctx, b, first))
	j.train(600)
	m := j.commit(t, 1<<30)
	mappedtest.FailDisk(t, dir)
	if _, err := BuildThinVersion(ctx, b, m, first); !errors.Is(err, mapped.ErrDisk) || errors.Is(err, tidemill.ErrCorrupt) {
		t.Fatalf("on a failed layer: %v", err)
	}
	again, err := c.Read(ctx, b, "model", 1)
	must(t, err)
	_, err = BuildThinVersion(ctx, b, m, again)
	must(t, err)
	runtime.KeepAlive(first)

	err = forEachTableBatch(ctx, b, m.Parts[0].Blobs[0], m.Layout.Tables[0], new(blobBuffers), func(*decodedTableBatch) error {
		mappedtest.FailDisk(t, dir) // the decoding of the next batch fails
		return nil
	})
	if !errors.Is(err, mapped.ErrDisk) || errors.Is(err, tidemill.ErrCorrupt) {
		t.Errorf("on a failed blob: %v", err)
	}
}

// Runs that exceed the limit leave the heap, and their order still decides which row wins.
func TestRunsAreSpilled(t *testing.T) {
	mappedtest.Use(t, mapped.Config{})
	const dim, rows = 1 << 12, 64
	l := runList{limit: minSpillBytes}
	runs := 3 + 3*minSpillBytes/(2*4*dim*rows)
	for k := range runs { // each run replaces half of the one before, and deletes one of its other rows
		r := sparse.Rows{Dim: dim, Values: slices.Repeat([]float32{float32(k)}, dim*rows), Gone: []uint64{uint64(k * rows / 2)}}
		for i := range rows {
			r.IDs = append(r.IDs, uint64((k+1)*rows/2+i))
		}
		must(t, l.add(r))
	}
	if l.spilled == 0 || l.bytes >= minSpillBytes {
		t.Errorf("%d runs were spilled, and %d bytes are left", l.spilled, l.bytes)
	}
	all, err := sparse.MergeInHeap(dim, l.take())
	must(t, err)
	if want := (runs+1)*rows/2 - (runs - 1); len(all.IDs) != want || len(all.Gone) != runs {
		t.Fatalf("%d rows and %d deleted ids, want %d and %d", len(all.IDs), len(all.Gone), want, runs)
	}
	for i, id := range all.IDs {
		if want := min(int(id)/(rows/2), runs) - 1; all.Values[i*dim] != float32(want) {
			t.Fatalf("id %d is from run %v, want %d", id, all.Values[i*dim], want)
		}
	}
}

// FuzzThinVersion reads a thin version with any manifest, and any bytes in its newest files. It must fail cleanly or load.
func FuzzThinVersion(f *testing.F) {
	b, m := thinVersions(f)
	const name = "models/model/version/000000002/manifest.json"
	files, top := contents(f, b), m.Layers[1].Blobs
	f.Add(files[name][len(`{"checksum":"`)+65:], files[top[0].Name], files[top[1].Name])
	f.Fuzz(func(t *testing.T, manifest, rows, gone []byte) {
		var m VersionManifest
		if json.Unmarshal(append([]byte(`{"checksum":""`), manifest...), &m) != nil {
			return
		}
		b := fill(t, files)
		defer b.Close()
		for k, data := range [][]byte{rows, gone} {
			if n := len(m.Layers); n > 0 && k < len(m.Layers[n-1].Blobs) {
				info := &m.Layers[n-1].Blobs[k]
				*info, _ = createBlob(ctx, b, Blob{Name: fmt.Sprint("fuzz", k), Kind: info.Kind, Table: info.Table, Rows: info.Rows}, data)
			}
		}
		if record, err := EncodeChecksummed(&m); err == nil {
			must(t, b.WriteAll(ctx, name, record, nil))
			_, _ = ReadVersion(ctx, b, "model", 2)
		}
	})
}
