package snapshot

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unsafe"

	"gocloud.dev/blob"
	"gocloud.dev/blob/memblob"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
)

// chainHistory is a random history of a chain: the records that PlanGarbageCollection sees, and the blobs that really exist.
type chainHistory struct {
	records []ChainRecord
	taken   GarbageCollectedSet
	blobs   map[string]bool
	base    *ChainRecord // snapshot on which the next snapshot is based
	held    map[int64]bool
}

const pastPrefix = "jobs/j/snapshot/"

func (p *chainHistory) last() int64 {
	if len(p.records) == 0 {
		return 0
	}
	return p.records[len(p.records)-1].Number
}

// attempt writes the blobs of the next snapshot, which also reuses some blobs of the base.
func (p *chainHistory) attempt(rng *rand.Rand, id int) ChainRecord {
	r := ChainRecord{Number: p.last() + 1}
	if p.base != nil {
		for _, b := range p.base.Blobs {
			if rng.IntN(3) > 0 {
				r.Blobs = append(r.Blobs, b)
			}
		}
	}
	for i := range 1 + rng.IntN(3) {
		name := fmt.Sprintf("%s%09d/a%d-%d.arrow", pastPrefix, r.Number, id, i)
		p.blobs[name] = true
		r.Blobs = append(r.Blobs, name)
	}
	return r
}

func (p *chainHistory) record(n int64) *ChainRecord {
	for i := range p.records {
		if p.records[i].Number == n {
			return &p.records[i]
		}
	}
	return nil
}

// plan is the state of a collector that has decided but not yet deleted anything.
type plan struct {
	records []ChainRecord
	was     GarbageCollectedSet
	names   []string // listed blob names; nil once the plan is confirmed
	taken   GarbageCollectedSet
	gone    []string
}

// TestNothingReachableIsTaken runs random histories of commits, failed attempts, fences, rewinds, savepoints and forks.
// Several collectors, including former leaders, pause and resume at any point. Every restorable snapshot must always
// have all its blobs. At the end, one uninterrupted run must remove all garbage.
func TestNothingReachableIsTaken(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(r, "seed"), 8))
		p := &chainHistory{blobs: map[string]bool{}, held: map[int64]bool{}}
		keep := 1 + rng.IntN(4)
		var open []plan         // collections that are decided but not yet recorded
		var recorded []plan     // collections that are recorded but whose blobs are not yet deleted
		var pending ChainRecord // snapshot whose blobs are written but not yet committed
		list := func() (names []string) {
			for b := range p.blobs {
				names = append(names, b)
			}
			slices.Sort(names)
			return names
		}
		held := func() map[int64]bool {
			h := map[int64]bool{}
			for n := range p.held {
				h[n] = true
			}
			return h
		}
		remove := func(c plan) {
			gone := slices.Clone(c.gone)
			rng.Shuffle(len(gone), func(i, k int) { gone[i], gone[k] = gone[k], gone[i] })
			for _, b := range gone[:len(gone)-rng.IntN(len(gone)+1)/2] { // the collector may crash before it has deleted everything
				delete(p.blobs, b)
			}
		}
		decide := func() plan {
			c := plan{records: slices.Clone(p.records), was: p.taken, names: list()}
			c.taken, c.gone = PlanGarbageCollection(c.records, c.was, c.names, pastPrefix, SnapshotsToKeep{Keep: keep, Held: held()})
			return c
		}
		check := func(what string) {
			whole := func(n int64) {
				rec := p.record(n)
				if rec == nil {
					r.Fatalf("%s: record %d is gone", what, n)
				}
				for _, b := range rec.Blobs {
					if !p.blobs[b] {
						r.Fatalf("%s: snapshot %d needs %s, which is gone", what, n, b)
					}
				}
			}
			if p.base != nil {
				whole(p.base.Number)
			}
			for n := range p.held {
				whole(n)
			}
			for _, b := range pending.Blobs {
				if pending.Number == p.last()+1 && !p.blobs[b] {
					r.Fatalf("%s: %s is about to be committed, and gone", what, b)
				}
			}
		}
		for step := range 80 {
			what := "step"
			switch rng.IntN(11) {
			case 0, 1:
				what = "attempt"
				pending = p.attempt(rng, step)
			case 2, 3:
				what = "commit"
				if pending.Number == p.last()+1 {
					p.records = append(p.records, pending)
					rec := pending
					p.base = &rec
				}
			case 4:
				what = "fence" // the job also rewinds to the last manifest before the fence
				p.records = append(p.records, ChainRecord{Number: p.last() + 1, Fence: true})
				pending = ChainRecord{}
			case 5:
				what = "savepoint" // creating a savepoint writes its record first, and then checks whether the snapshot was collected
				if len(p.records) > 0 {
					if rec := p.records[rng.IntN(len(p.records))]; !rec.Fence && !p.taken.Has(rec.Number) {
						p.held[rec.Number] = true
					}
				}
			case 6:
				what = "savepoint deleted"
				for n := range p.held {
					delete(p.held, n)
					break
				}
			case 7:
				what = "fork" // training continues from a savepoint, in a new lineage
				for n := range p.held {
					rec := *p.record(n)
					pending, p.base = ChainRecord{}, &rec
					pending = p.attempt(rng, 1000+step)
					p.records = append(p.records, pending)
					rec = pending
					p.base = &rec
					break
				}
			case 8:
				what = "decide"
				if len(p.records) > 0 {
					open = append(open, decide())
				}
			case 9:
				what = "record"
				if len(open) > 0 {
					c := open[0]
					open = open[1:]
					// Collection records are create-only, so a collector that decided on an outdated collection starts
					// over.
					if c.was.Below == p.taken.Below && slices.Equal(c.was.Snapshots, p.taken.Snapshots) {
						p.taken = c.taken
						// The collector rereads the savepoints and the chain at some later step.
						recorded = append(recorded, c)
					}
				}
			case 10:
				what = "remove"
				if n := len(recorded); n > 0 {
					i := rng.IntN(n)
					if c := &recorded[i]; c.names != nil {
						c.gone, c.names = BlobsStillDeletable(c.gone, p.records, c.records[len(c.records)-1].Number, held()), nil
						break
					}
					remove(recorded[i])
					if rng.IntN(2) == 0 {
						recorded = slices.Delete(recorded, i, i+1)
					}
				}
			}
			check(what)
		}
		// A final run deletes all garbage.
		pending = ChainRecord{}
		c := decide()
		p.taken = c.taken
		for _, b := range c.gone {
			delete(p.blobs, b)
		}
		check("end")
		needed := map[string]bool{}
		kept := 0
		for _, rec := range slices.Backward(p.records) {
			if rec.Fence || !p.held[rec.Number] && p.taken.Has(rec.Number) {
				continue
			}
			kept++
			for _, b := range rec.Blobs {
				needed[b] = true
			}
		}
		if kept > keep+len(p.held) {
			r.Fatalf("%d snapshots are whole, %d are to be kept and %d held", kept, keep, len(p.held))
		}
		for b := range p.blobs {
			if n, ok := snapshotNumberOf(b, pastPrefix); ok && n <= p.last() && !needed[b] {
				r.Fatalf("%s is needed by nobody and still there", b)
			}
		}
	})
}

// TestDecideWhenDamaged checks that nothing is collected while the newest snapshot is damaged, and that an older
// damaged snapshot is skipped.
func TestDecideWhenDamaged(t *testing.T) {
	name := func(n int) string { return fmt.Sprintf("%s%09d/x.arrow", pastPrefix, n) }
	records := func(damaged int64) (out []ChainRecord) {
		for n := range int64(5) {
			r := ChainRecord{Number: n + 1, Blobs: []string{name(int(n) + 1)}}
			if r.Number == damaged {
				r = ChainRecord{Number: n + 1, Damaged: true}
			}
			out = append(out, r)
		}
		return out
	}
	blobs := []string{name(1), name(2), name(3), name(4), name(5)}
	if taken, gone := PlanGarbageCollection(records(5), GarbageCollectedSet{}, blobs, pastPrefix, SnapshotsToKeep{Keep: 2}); len(gone) > 0 || taken.Below != 0 {
		t.Errorf("the newest is damaged, and %v goes", gone)
	}
	taken, gone := PlanGarbageCollection(records(4), GarbageCollectedSet{}, blobs, pastPrefix, SnapshotsToKeep{Keep: 2})
	if taken.Below != 3 || !slices.Equal(gone, []string{name(1), name(2), name(4)}) {
		t.Errorf("below %d, %v", taken.Below, gone)
	}
}

// TestCollectors runs several collectors concurrently on a real chain while snapshots are committed and savepoints are
// created and deleted. Every successfully created savepoint must be restorable, and so must the newest snapshots.
func TestCollectors(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	s := small()
	chain, err := ManifestChain(b, "job")
	must(t, err)
	commit := func(n int64) {
		must(t, CommitManifest(ctx, chain, s.manifest(n, s.write(t, b, n, 2, nil))))
	}
	commit(1)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var wg sync.WaitGroup
	for i := range 2 {
		wg.Go(func() {
			c, err := NewGarbageCollector(b, "job", fmt.Sprint("trainer", i))
			for err == nil && ctx.Err() == nil {
				_, err = c.Run(ctx, 3, nil, time.Unix(1, 0))
			}
			if err != nil && ctx.Err() == nil {
				t.Error(err)
			}
		})
	}
	var granted []int64
	for n := int64(2); n <= 30; n++ {
		commit(n)
		rng := rand.New(rand.NewPCG(uint64(n), 1))
		at := max(1, n-rng.Int64N(6))
		m, err := ReadManifest(ctx, chain, at)
		if err == nil {
			_, err = NewSavepoint(ctx, b, m, fmt.Sprint("keep-", n), "me", "", time.Unix(2, 0))
		}
		switch {
		case err == nil:
			granted = append(granted, n)
			must(t, VerifyDigest(ctx, b, m))
		case !errors.Is(err, tidemill.ErrNotFound):
			t.Fatal(err)
		}
		if len(granted) > 3 {
			must(t, DeleteSavepoint(ctx, b, "job", fmt.Sprint("keep-", granted[0])))
			granted = granted[1:]
		}
		for _, g := range granted {
			sp, err := ReadSavepoint(ctx, b, "job", fmt.Sprint("keep-", g))
			must(t, err)
			m, err := ReadManifest(ctx, chain, sp.Snapshot)
			must(t, err)
			must(t, VerifyDigest(ctx, b, m))
		}
	}
	stop()
	wg.Wait()
	c, err := NewGarbageCollector(b, "job", "last")
	must(t, err)
	if _, err := c.Run(context.Background(), 3, nil, time.Unix(3, 0)); err != nil {
		t.Fatal(err)
	}
	again, err := c.Run(context.Background(), 3, nil, time.Unix(3, 0))
	must(t, err)
	if again != (GCStats{}) {
		t.Errorf("a second run takes %+v", again)
	}
	taken, err := ReadGarbageCollectedSet(context.Background(), b, "job")
	must(t, err)
	whole := 0
	for n := int64(1); n <= 30; n++ {
		if taken.Has(n) {
			if err := CheckNotGarbageCollected(context.Background(), b, "job", n); !errors.Is(err, tidemill.ErrNotFound) {
				t.Errorf("snapshot %d was taken: %v", n, err)
			}
			continue
		}
		whole++
		m, err := ReadManifest(context.Background(), chain, n)
		must(t, err)
		must(t, VerifyDigest(context.Background(), b, m))
	}
	if whole < 3 || whole > 3+len(granted) {
		t.Errorf("%d snapshots are whole", whole)
	}
}

// flipBit flips a bit in the middle of a blob.
func flipBit(t *testing.T, b *blob.Bucket, name string) {
	t.Helper()
	data, err := b.ReadAll(ctx, name)
	must(t, err)
	data[len(data)/2] ^= 1
	must(t, b.WriteAll(ctx, name, data, nil))
}

// collectedJob is a test job whose old snapshots are collected after each commit.
type collectedJob struct {
	t     *testing.T
	b     *blob.Bucket
	chain *Chain
	c     *GarbageCollector
	state state
	last  *Manifest
}

func newCollectedJob(t *testing.T) *collectedJob {
	b := memblob.OpenBucket(nil)
	t.Cleanup(func() { must(t, b.Close()) })
	chain, err := ManifestChain(b, "job")
	must(t, err)
	c, err := NewGarbageCollector(b, "job", "t")
	must(t, err)
	return &collectedJob{t: t, b: b, chain: chain, c: c, state: oneTable(3)}
}

// commitUpTo commits snapshots up to number n. After each commit it collects all but the newest two. It returns the
// result of the last collection.
func (g *collectedJob) commitUpTo(n int64) (done GCStats) {
	g.t.Helper()
	for next := int64(1); next <= n; next++ {
		if g.last != nil && next <= g.last.Number {
			continue
		}
		g.last = g.state.manifest(next, g.state.write(g.t, g.b, next, 1, nil))
		must(g.t, CommitManifest(ctx, g.chain, g.last))
		var err error
		done, err = g.c.Run(ctx, 2, nil, time.Unix(1, 0))
		must(g.t, err)
	}
	return done
}

// whole returns the numbers of the snapshots that can still be restored.
func (g *collectedJob) whole() (out []int64) {
	g.t.Helper()
	for n := int64(1); n <= g.last.Number; n++ {
		m, err := ReadManifest(ctx, g.chain, n)
		if err == nil && VerifyDigest(ctx, g.b, m) == nil {
			out = append(out, n)
		}
	}
	return out
}

// A damaged collection record blocks neither collectors nor new savepoints. Its contents are inferred from the missing
// blobs and written to the next record.
func TestDamagedCollection(t *testing.T) {
	g := newCollectedJob(t)
	g.commitUpTo(1)
	_, err := NewSavepoint(ctx, g.b, g.last, "kept", "me", "", time.Unix(1, 0))
	must(t, err)
	g.commitUpTo(6)
	before, err := ReadGarbageCollectedSet(ctx, g.b, "job")
	must(t, err)
	n, _, err := g.c.taken.Last(ctx)
	must(t, err)
	flipBit(t, g.b, g.c.taken.Name(n))

	for at, want := range map[int64]error{5: nil, 3: tidemill.ErrNotFound} {
		m, err := ReadManifest(ctx, g.chain, at)
		must(t, err)
		if _, err := NewSavepoint(ctx, g.b, m, "late", "me", "", time.Unix(1, 0)); !errors.Is(err, want) {
			t.Errorf("a savepoint of snapshot %d: %v", at, err)
		}
		must(t, DeleteSavepoint(ctx, g.b, "job", "late"))
	}
	done, err := g.c.Run(ctx, 2, nil, time.Unix(1, 0))
	must(t, err)
	if !strings.Contains(done.Trouble, g.c.taken.Name(n)) {
		t.Errorf("trouble: %q", done.Trouble)
	}
	after, err := ReadGarbageCollectedSet(ctx, g.b, "job")
	must(t, err)
	if after.Below != before.Below || !slices.Equal(after.Snapshots, before.Snapshots) {
		t.Errorf("taken %+v, before the damage %+v", after, before)
	}
	if done := g.commitUpTo(8); done.Trouble != "" {
		t.Errorf("trouble: %q", done.Trouble)
	}
	if got := g.whole(); !slices.Equal(got, []int64{1, 7, 8}) {
		t.Errorf("whole are %v", got)
	}
}

// A damaged savepoint may pin any snapshot that existed when the damage was found, so those are all kept. Later
// snapshots are collected normally, and so are the earlier ones once the savepoint is deleted.
func TestCollectorsSpareWhatADamagedSavepointMayKeep(t *testing.T) {
	g := newCollectedJob(t)
	g.commitUpTo(1)
	_, err := NewSavepoint(ctx, g.b, g.last, "kept", "me", "", time.Unix(1, 0))
	must(t, err)
	g.commitUpTo(4)
	flipBit(t, g.b, "jobs/job/savepoint/kept.json")
	if done := g.commitUpTo(9); !strings.Contains(done.Trouble, "savepoint kept is damaged") {
		t.Errorf("trouble: %q", done.Trouble)
	}
	// Snapshot 5 was committed before the damage was found, and snapshot 3 was still restorable at that time.
	if got := g.whole(); !slices.Equal(got, []int64{1, 3, 4, 5, 8, 9}) {
		t.Errorf("whole are %v", got)
	}
	must(t, DeleteSavepoint(ctx, g.b, "job", "kept"))
	if done := g.commitUpTo(10); done.Trouble != "" {
		t.Errorf("trouble: %q", done.Trouble)
	}
	if got := g.whole(); !slices.Equal(got, []int64{9, 10}) {
		t.Errorf("whole are %v", got)
	}
}

func FuzzDecodeCollection(f *testing.F) {
	good, err := EncodeChecksummed(&gcRecord{Format: collectionFormat, Job: "job", GarbageCollectedSet: GarbageCollectedSet{Below: 3, Snapshots: []int64{4, 7}}, By: "t", At: time.Unix(1, 0).UTC()})
	must(f, err)
	f.Add(good)
	f.Fuzz(func(t *testing.T, data []byte) {
		rec, err := decodeGCRecord(data)
		if err != nil && !errors.Is(err, tidemill.ErrCorrupt) && !errors.Is(err, tidemill.ErrInvalid) {
			t.Fatal(err)
		}
		if err == nil && rec.Has(rec.Below) && !slices.Contains(rec.Snapshots, rec.Below) {
			t.Fatal("the first record that stays was taken")
		}
	})
}

// A collector caches only the records that exist, also if another collector has deleted the others.
func TestCollectorForgetsDeletedRecords(t *testing.T) {
	g := newCollectedJob(t)
	other, err := NewGarbageCollector(g.b, "job", "other")
	must(t, err)
	for n := int64(1); n <= 20; n++ {
		g.commitUpTo(n)
		_, err := other.Run(ctx, 2, nil, time.Unix(1, 0))
		must(t, err)
	}
	if len(g.c.seen) != 2 || len(other.seen) != 2 {
		t.Errorf("the collectors cache %d and %d records, want 2", len(g.c.seen), len(other.seen))
	}
}

// A collector holds a file's name once, however many snapshots list the file.
func TestCollectorSharesNames(t *testing.T) {
	g := newCollectedJob(t)
	g.commitUpTo(1)
	for n := int64(2); n <= 5; n++ {
		must(t, CommitManifest(ctx, g.chain, g.state.manifest(n, g.last.Parts)))
	}
	records, err := g.c.summarizeChainRecords(ctx)
	must(t, err)
	copies := map[*byte]bool{}
	for _, r := range records {
		for _, name := range r.Blobs {
			copies[unsafe.StringData(name)] = true
		}
	}
	if want := len(g.last.BlobNames()); len(records) != 5 || len(copies) != want {
		t.Errorf("%d records hold %d strings for %d files", len(records), len(copies), want)
	}
}
