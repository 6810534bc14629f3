package trainer

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Versions that are kept only for reference are deleted when the store's disk is nearly full. Versions that a rollback
// needs stay.
func TestOldVersionsMakeRoom(t *testing.T) {
	var crowded atomic.Bool
	b, err := fileblob.Open(t.TempDir(), fileblob.Options{Crowded: crowded.Load})
	must(t, err)
	defer b.Close()
	champions, err := registry.ChampionChain(b, "m")
	must(t, err)
	const made = 12
	files := predicttest.RandomVersionFiles(t, "m", 1)
	for n := int64(1); n <= made; n++ {
		files.Version.Number = n
		must(t, snapshot.WriteVersion(t.Context(), b, files))
		must(t, registry.AppendChampion(t.Context(), champions, tidemill.Champion{Model: "m", Seq: n, Version: n, Kind: "gate"}))
	}
	k := &garbageCollector{files: registry.NewFileListCache(b, "m"), r: &jobRunner{t: &Trainer{cfg: Config{Bucket: b}}, spec: tidemill.Spec{Model: "m"}}, log: slog.New(slog.DiscardHandler)}
	for _, want := range []int{made, 4} {
		must(t, k.removeOldVersions(t.Context(), 4))
		whole := 0
		for n := int64(1); n <= made; n++ {
			if _, err := snapshot.ReadVersion(t.Context(), b, "m", n); err == nil {
				whole++
			}
		}
		if whole != want {
			t.Errorf("crowded %v: %d versions have their files, want %d", crowded.Load(), whole, want)
		}
		crowded.Store(true)
	}
}

// The snapshot records since the gate's rollback target (the anchor version) are kept, but only up to a limit.
func TestRecordsOfSnapshotsGo(t *testing.T) {
	for _, test := range []struct {
		newest, serves int64
		want           []int64
	}{
		{900, 2, []int64{5, 900}},
		{2000, 2, []int64{2000}},
		{2000, 1, []int64{5, 2000}}, // an operator has chosen the old version
	} {
		b, err := fileblob.Open(t.TempDir(), fileblob.Options{})
		must(t, err)
		defer b.Close()
		files := predicttest.RandomVersionFiles(t, "m", 1)
		for n, of := range []int64{5, test.newest} {
			files.Version.Number, files.Version.Job, files.Version.Snapshot = int64(n)+1, "m", of
			must(t, snapshot.WriteVersion(t.Context(), b, files))
		}
		champions, err := registry.ChampionChain(b, "m")
		must(t, err)
		must(t, registry.AppendChampion(t.Context(), champions, tidemill.Champion{Model: "m", Seq: 1, Version: test.serves, Anchor: 1, Kind: "gate"}))
		k := &garbageCollector{files: registry.NewFileListCache(b, "m"), r: &jobRunner{t: &Trainer{cfg: Config{Bucket: b}}, job: "m", spec: tidemill.Spec{Model: "m"}}, snapshotOf: map[int64]int64{}}
		got, err := k.snapshotsInUse(t.Context())
		must(t, err)
		if !slices.Equal(got, test.want) {
			t.Errorf("version %d serves, the newest is of snapshot %d: snapshots %v are kept, want %v", test.serves, test.newest, got, test.want)
		}
	}
}

// Many jobs share the limit on collections. One that ends does not wait for its turn.
func TestCollectionsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const jobs, burst = 100, 2 * collectionsPerSecond
		b := memblob.OpenBucket(nil)
		defer b.Close()
		tr := New(Config{Bucket: b, Logger: slog.New(slog.DiscardHandler)})
		var running sync.WaitGroup
		keepers := make([]*garbageCollector, jobs)
		for i := range keepers {
			name := fmt.Sprint("job-", i)
			r := newJobRunner(tr, tidemill.Assignment{Job: name, Spec: tidemill.Spec{Model: name}}, 0)
			var err error
			r.chain, err = snapshot.ManifestChain(b, name)
			must(t, err)
			// A fence record is enough to make a collection compute the needed snapshots.
			must(t, snapshot.CommitManifest(t.Context(), r.chain, &snapshot.Manifest{
				Format: snapshot.Format, Job: name, Number: 1, Created: time.Now().UTC(), Fence: &snapshot.FenceRecord{Generation: 1, Holder: "t", Since: 1},
			}))
			files := predicttest.RandomVersionFiles(t, name, 1)
			must(t, snapshot.WriteVersion(t.Context(), b, files))
			k, err := newGarbageCollector(r)
			must(t, err)
			keepers[i] = k
			running.Go(func() { k.run(t.Context()) })
			k.unprotectSnapshot(1)
		}
		collected := func() (n int) {
			synctest.Wait()
			for _, k := range keepers {
				k.mu.Lock()            // orders this read before the next collection, which takes mu first
				n += len(k.snapshotOf) // the cache has an entry once a collection has run
				k.mu.Unlock()
			}
			return n
		}
		if n := collected(); n != burst {
			t.Errorf("%d jobs have collected at once, want %d", n, burst)
		}
		retry.Sleep(t.Context(), 3*time.Second+time.Millisecond)
		if n, want := collected(), burst+3*collectionsPerSecond; n != want {
			t.Errorf("%d jobs have collected after 3 s, want %d", n, want)
		}
		began := time.Now()
		for _, k := range keepers {
			k.finish()
		}
		running.Wait()
		if n := collected(); n != jobs || time.Since(began) > 0 {
			t.Errorf("%d of %d jobs have collected, %v after their end", n, jobs, time.Since(began))
		}
	})
}

// Recent versions are retained by their size, unless the job asks for a longer history or has always kept them by their number.
func TestVersionsAreRetainedBySize(t *testing.T) {
	for _, c := range []struct {
		byCount    bool
		keep, want int
	}{{false, tidemill.DefaultKeep, 5}, {false, 20, 8}, {true, tidemill.DefaultKeep, 8}} {
		b := memblob.OpenBucket(nil)
		defer b.Close()
		champions, err := registry.ChampionChain(b, "m")
		must(t, err)
		files := predicttest.RandomVersionFiles(t, "m", 1)
		files.Transforms = make([]byte, snapshot.SmallHistory/6)
		for n := int64(1); n <= 8; n++ {
			files.Version.Number = n
			must(t, snapshot.WriteVersion(t.Context(), b, files))
			must(t, registry.AppendChampion(t.Context(), champions, tidemill.Champion{Model: "m", Seq: n, Version: n, Kind: "gate"}))
		}
		k := &garbageCollector{files: registry.NewFileListCache(b, "m"), r: &jobRunner{t: &Trainer{cfg: Config{Bucket: b}}, spec: tidemill.Spec{Model: "m", Former: tidemill.Former{RetainByCount: c.byCount}}}}
		must(t, k.removeOldVersions(t.Context(), c.keep))
		versions, err := registry.ListRetentionStates(t.Context(), b, "m")
		must(t, err)
		if kept := slices.DeleteFunc(versions, func(v registry.VersionRetentionState) bool { return v.Gone }); len(kept) != c.want {
			t.Errorf("%+v: %d versions have their files", c, len(kept))
		}
	}
}

// The collector's caches hold only the versions that may serve and their snapshots, however many a job has made.
func TestCollectorForgetsOldVersions(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	champions, err := registry.ChampionChain(b, "m")
	must(t, err)
	chain, err := snapshot.ManifestChain(b, "m")
	must(t, err)
	k, err := newGarbageCollector(&jobRunner{t: &Trainer{cfg: Config{Bucket: b}}, job: "m", chain: chain, spec: tidemill.Spec{Model: "m"}})
	must(t, err)
	files := predicttest.RandomVersionFiles(t, "m", 1)
	const anchor = 2
	for n := int64(anchor); n <= 30; n++ {
		files.Version.Number, files.Version.Job, files.Version.Snapshot = n, "m", 10*n
		must(t, snapshot.WriteVersion(t.Context(), b, files))
		must(t, registry.AppendChampion(t.Context(), champions, tidemill.Champion{Model: "m", Seq: n - 1, Version: n, Anchor: anchor, Kind: "gate"}))
		k.parents[10*n] = 10*n - 1 // as if the manifest had been read
		needed, err := k.neededSnapshots(t.Context())
		must(t, err)
		if want := map[int64]bool{10 * anchor: true, 10*anchor - 1: true, 10 * n: true, 10*n - 1: true}; !maps.Equal(needed, want) {
			t.Fatalf("version %d serves: the snapshots %v are needed, want %v", n, needed, want)
		}
	}
	if len(k.snapshotOf) != 2 || len(k.parents) != 2 {
		t.Errorf("the caches hold %d versions and %d snapshots, want 2 each", len(k.snapshotOf), len(k.parents))
	}
}
