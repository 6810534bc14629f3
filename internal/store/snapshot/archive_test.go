package snapshot

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

// longJob is a test job with many snapshots. Most of them name the blobs of their predecessor, which is cheap.
type longJob struct {
	*collectedJob
	needed map[int64]bool // the snapshots that the trainer holds, as for a version chosen by hand
}

func newLongJob(t *testing.T) *longJob {
	return &longJob{newCollectedJob(t), map[int64]bool{}}
}

// runUpTo commits snapshots up to number n. It writes new blobs for the first and every 50th, and collects after every
// 100th and the last. It returns the result of the last collection.
func (g *longJob) runUpTo(n int64) (done GCStats) {
	g.t.Helper()
	next := int64(1)
	if g.last != nil {
		next = g.last.Number + 1
	}
	for ; next <= n; next++ {
		if next == 1 || next%50 == 0 {
			g.last = g.state.manifest(next, g.state.write(g.t, g.b, next, 1, nil))
		}
		m := *g.last
		m.Number, m.Parent = next, next-1
		g.last = &m
		must(g.t, CommitManifest(ctx, g.chain, g.last))
		if next%100 == 0 || next == n {
			done = g.collect()
		}
	}
	return done
}

func (g *longJob) collect() GCStats {
	g.t.Helper()
	done, err := g.c.Run(ctx, 2, func(context.Context) (map[int64]bool, error) { return maps.Clone(g.needed), nil }, time.Unix(1, 0))
	must(g.t, err)
	return done
}

func (g *longJob) savepoint(name string) {
	g.t.Helper()
	_, err := NewSavepoint(ctx, g.b, g.last, name, "me", "", time.Unix(1, 0))
	must(g.t, err)
}

// checkRestorable fails the test unless each of the snapshots can be restored and pinned.
func (g *longJob) checkRestorable(numbers ...int64) {
	g.t.Helper()
	for _, n := range numbers {
		m, err := ReadManifest(ctx, g.chain, n)
		must(g.t, err)
		must(g.t, VerifyDigest(ctx, g.b, m))
		_, err = NewSavepoint(ctx, g.b, m, "reader", "me", "", time.Unix(1, 0))
		must(g.t, err)
		must(g.t, DeleteSavepoint(ctx, g.b, "job", "reader"))
	}
}

// usage returns the number and total size of the store's files whose names contain part.
func (g *longJob) usage(part string) (files, bytes int) {
	for name, data := range contents(g.t, g.b) {
		if strings.Contains(name, part) {
			files++
			bytes += len(data)
		}
	}
	return files, bytes
}

// With a savepoint and another hold, the store levels off. Both snapshots stay restorable until they are released.
func TestStoreLevelsOffBehindHeldSnapshots(t *testing.T) {
	g := newLongJob(t)
	g.runUpTo(2)
	g.savepoint("kept")
	g.runUpTo(60)
	g.needed[60] = true
	g.runUpTo(2000)
	files, bytes := g.usage("")
	for n := int64(2500); n <= 5000; n += 500 {
		g.runUpTo(n)
		if f, b := g.usage(""); f > files || b > bytes+bytes/50 || f > 40 {
			t.Fatalf("after %d snapshots the store has %d files of %d bytes; after 2,000 it had %d of %d", n, f, b, files, bytes)
		}
		g.checkRestorable(2, 60, n)
	}
	numbers, err := ListManifests(ctx, g.chain)
	must(t, err)
	if !slices.Equal(numbers, []int64{2, 60, 4999, 5000}) {
		t.Errorf("the manifests are %v", numbers)
	}
	must(t, DeleteSavepoint(ctx, g.b, "job", "kept"))
	g.collect()
	g.checkRestorable(60)
	if err := CheckNotGarbageCollected(ctx, g.b, "job", 2); !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("the released snapshot: %v", err)
	}
	clear(g.needed)
	g.collect()
	if files, _ := g.usage("archived"); files > 0 {
		t.Errorf("%d files of archives are left", files)
	}
}

// Archives share their copies, and a manifest that was read just before it left the chain stays usable for a while.
func TestArchivesShareCopies(t *testing.T) {
	g := newLongJob(t)
	g.runUpTo(1)
	g.savepoint("first")
	read := g.last
	g.runUpTo(2)
	g.savepoint("second")
	g.runUpTo(2 + ArchiveAfter)
	if copies, _ := g.usage(archivedBlobSuffix); copies != len(read.BlobNames()) {
		t.Errorf("%d copies of %d blobs", copies, len(read.BlobNames()))
	}
	g.runUpTo(1 + ArchiveAfter + originalsStay)
	must(t, VerifyDigest(ctx, g.b, read))
	must(t, DeleteSavepoint(ctx, g.b, "job", "first"))
	g.runUpTo(2 + ArchiveAfter + originalsStay)
	if err := VerifyDigest(ctx, g.b, read); err == nil {
		t.Error("the original blobs stay")
	}
	g.checkRestorable(2)
}

// A collector of an earlier release sees a chain without gaps, and deletes no file of an archive.
func TestEarlierCollectorsSpareArchives(t *testing.T) {
	g := newLongJob(t)
	g.runUpTo(1)
	g.savepoint("kept")
	g.runUpTo(1 + ArchiveAfter)
	records, err := g.c.summarizeChainRecords(ctx)
	must(t, err)
	names := slices.Sorted(maps.Keys(contents(t, g.b)))
	_, gone := PlanGarbageCollection(records, GarbageCollectedSet{}, names, g.chain.prefix, SnapshotsToKeep{Keep: 1, Held: map[int64]bool{1: true}})
	if len(records) != 2 || len(gone) == 0 {
		t.Fatalf("%d records, and %v go", len(records), gone)
	}
	for _, name := range gone {
		must(t, g.b.Delete(ctx, name))
	}
	g.checkRestorable(1)

	flipBit(t, g.b, g.last.BlobNames()[0]) // the archive is then the only intact snapshot
	if m, _, err := NewestIntactSnapshot(ctx, g.b, "job"); err != nil || m.Number != 1 {
		t.Errorf("the newest intact snapshot is %+v: %v", m, err)
	}
}

// A snapshot leaves the chain only once it has an intact archive.
func TestSnapshotWithoutArchiveStaysInTheChain(t *testing.T) {
	g := newLongJob(t)
	g.runUpTo(1)
	g.savepoint("kept")
	original := g.last.BlobNames()[0]
	stays := func(why string) {
		t.Helper()
		done := g.collect()
		if _, err := readManifestRecord(ctx, g.chain, 1); err != nil || !strings.Contains(done.Trouble, why) {
			t.Fatalf("the manifest: %v; trouble: %q, want %q", err, done.Trouble, why)
		}
	}
	restart := func() {
		g.c.archiver = archiver{chain: g.chain}
	}
	g.c.MayArchive = func() bool { return false }
	g.runUpTo(1 + ArchiveAfter)
	stays("")
	g.c.MayArchive = nil

	flipBit(t, g.b, original)
	stays(original)
	flipBit(t, g.b, original)

	restart()
	must(t, Create(ctx, g.b, archivedBlobName(original), []byte("damaged")))
	stays(archivedBlobName(original))
	must(t, g.b.Delete(ctx, archivedBlobName(original)))

	restart()
	g.collect()
	if _, err := readManifestRecord(ctx, g.chain, 1); !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("after the repair, the manifest in the chain: %v", err)
	}
	g.checkRestorable(1)
}

// Damage to a savepoint's record or to an archived manifest costs no file of the archive.
func TestDamageSparesArchives(t *testing.T) {
	g := newLongJob(t)
	g.runUpTo(1)
	g.savepoint("kept")
	g.runUpTo(1 + ArchiveAfter + originalsStay)
	for _, name := range []string{"jobs/job/savepoint/kept.json", archivedManifests(g.chain).Name(1)} {
		flipBit(t, g.b, name)
		g.c.archiver = archiver{chain: g.chain}
		g.runUpTo(g.last.Number + 10)
		flipBit(t, g.b, name)
		g.checkRestorable(1)
	}
}

// A savepoint that is written while a collector releases the archive is either refused or keeps it.
func TestSavepointRacesWithRelease(t *testing.T) {
	g := newLongJob(t)
	g.runUpTo(1)
	g.needed[1] = true
	g.runUpTo(1 + ArchiveAfter)
	m, err := ReadManifest(ctx, g.chain, 1)
	must(t, err)
	calls := 0
	_, err = g.c.Run(ctx, 2, func(context.Context) (map[int64]bool, error) {
		calls++
		_, err := NewSavepoint(ctx, g.b, m, fmt.Sprint("call-", calls), "me", "", time.Unix(1, 0))
		if recorded := calls == 2; recorded != errors.Is(err, tidemill.ErrNotFound) {
			t.Errorf("savepoint %d: %v", calls, err)
		}
		return nil, nil
	}, time.Unix(1, 0))
	must(t, err)
	g.runUpTo(g.last.Number + 2*originalsStay)
	must(t, VerifyDigest(ctx, g.b, m))
}

func TestSnapshotsThatFit(t *testing.T) {
	for _, c := range []struct {
		name        string
		shared, own int64
		want        int
	}{
		{"small snapshots", 0, 1 << 20, 10},
		{"SmallHistory in all", 0, SmallHistory / 6, 6},
		{"large snapshots", 0, 1 << 30, 2},
		{"large snapshots with few changes", 1 << 30, 1 << 24, 10},
	} {
		var records []ChainRecord
		for n := int64(1); n <= 12; n++ {
			records = append(records, ChainRecord{Number: n, Blobs: []string{"base", Number(n)}, Sizes: []int64{c.shared, c.own}})
		}
		keep := countSnapshotsThatFit(records, GarbageCollectedSet{}, 10)
		taken, _ := PlanGarbageCollection(records, GarbageCollectedSet{}, nil, pastPrefix, SnapshotsToKeep{Keep: keep, Manifests: 10})
		if keep != c.want || taken.Below != 3 || len(taken.Snapshots) != 10-keep {
			t.Errorf("%s: %d fit, want %d; collected are %+v", c.name, keep, c.want, taken)
		}
	}
}
