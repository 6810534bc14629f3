package trainer

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/diskspace"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// garbageCollector deletes a job's snapshots and its model's versions once they are no longer needed. snapshot.PlanGarbageCollection and
// registry.ChooseVersionsToRetire hold the retention rules; the collector adds the items that this process is using.
type garbageCollector struct {
	r    *jobRunner
	log  *slog.Logger
	kick chan struct{} // requests a collection; capacity 1
	over chan struct{} // closed once the job makes no more snapshots

	mu sync.Mutex
	// offering holds the numbers of the snapshots that may still become versions.
	offering map[int64]bool

	large  atomic.Bool  // the job has had a version of at least snapshot.LargeTables bytes
	shared atomic.Int64 // number of the version whose table files the next version will reuse; 0 if there is none

	// The following fields belong to the goroutine that executes garbageCollector.run.
	files      *registry.FileListCache
	collector  *snapshot.GarbageCollector
	trouble    string          // the warning of the collector's last run, so that it is logged only once
	parents    map[int64]int64 // cache of the parent of each snapshot in use
	snapshotOf map[int64]int64 // cache of the snapshot of each version that may serve; 0 for a version of another job
}

func newGarbageCollector(r *jobRunner) (*garbageCollector, error) {
	c, err := snapshot.NewGarbageCollector(r.t.cfg.Bucket, r.job, r.t.cfg.Member.ID)
	if err != nil {
		return nil, err
	}
	// An archive is a copy, for which a nearly full disk may have no space.
	c.MayArchive = func() bool { return !diskspace.IsNearlyFull(r.t.cfg.Bucket) }
	c.LimitSize = !r.spec.Former.RetainByCount && r.spec.Train.Snapshot.Keep == tidemill.DefaultKeep
	return &garbageCollector{
		r: r, log: r.log, kick: make(chan struct{}, 1), over: make(chan struct{}), offering: map[int64]bool{},
		collector: c, files: registry.NewFileListCache(r.t.cfg.Bucket, r.spec.Model), parents: map[int64]int64{}, snapshotOf: map[int64]int64{},
	}, nil
}

// protectSnapshot protects snapshot n from deletion, because it may become a version.
func (k *garbageCollector) protectSnapshot(n int64) {
	k.mu.Lock()
	k.offering[n] = true
	k.mu.Unlock()
}

// unprotectSnapshot ends the protection of a snapshot that has become a version or never will, and requests a collection.
func (k *garbageCollector) unprotectSnapshot(n int64) {
	k.mu.Lock()
	delete(k.offering, n)
	k.mu.Unlock()
	trySignal(k.kick)
}

// collectionsPerSecond limits the collections of all jobs together. One collection makes some twenty calls to the store, however little it
// removes. With many jobs, each therefore waits for its turn and then removes the garbage of several snapshots at once.
const collectionsPerSecond = 10

func newGCRateLimiter() *rate.Limiter {
	return rate.NewLimiter(collectionsPerSecond, 2*collectionsPerSecond)
}

// finish signals that the job makes no more snapshots.
func (k *garbageCollector) finish() { close(k.over) }

// collectAfterDecisions deletes the snapshots and versions that were held only until the job's last versions had their
// decisions. It must be called after run has returned.
func (k *garbageCollector) collectAfterDecisions(ctx context.Context) {
	if !k.r.spec.Former.RetainByCount {
		k.collect(ctx)
	}
}

// run collects garbage whenever requested, until ctx ends. After finish it does any pending collection, and returns.
func (k *garbageCollector) run(ctx context.Context) {
	var rested time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.over:
			if len(k.kick) > 0 {
				k.collect(ctx)
			}
			return
		case <-k.kick:
			k.awaitTurn(ctx, rested)
			began := time.Now()
			k.collect(ctx)
			rested = time.Now().Add(min(longestRest, restPerWork*time.Since(began)))
		}
	}
}

// After a collection a job rests restPerWork times as long, up to longestRest. A short job makes many snapshots a second, and a
// collection after each would take a seventh of its time.
const restPerWork, longestRest = 20, time.Second

// awaitTurn waits for the trainer's limit on collections and for the end of the rest, unless the store is short of space or the job is over.
func (k *garbageCollector) awaitTurn(ctx context.Context, rested time.Time) {
	if diskspace.IsNearlyFull(k.r.t.cfg.Bucket) {
		return
	}
	turn := time.NewTimer(max(k.r.t.collections.Reserve().Delay(), time.Until(rested)))
	defer turn.Stop()
	select {
	case <-turn.C:
	case <-k.over:
	case <-ctx.Done():
	}
	select {
	case <-k.kick: // the coming collection also serves this request
	default:
	}
}

// collect deletes the current garbage. Failed deletions are retried after the next snapshot.
func (k *garbageCollector) collect(ctx context.Context) {
	keep := k.r.spec.Train.Snapshot.Keep
	if keep == 0 { // the job was submitted before Keep had a default
		keep = tidemill.DefaultKeep
	}
	done, err := k.collector.Run(ctx, keep, k.neededSnapshots, time.Now())
	if err == nil && done.Trouble != k.trouble {
		if k.trouble = done.Trouble; k.trouble != "" {
			k.log.Warn("more snapshots are kept than the retention setting requires", "why", k.trouble)
		}
	}
	if err == nil && done.Snapshots+done.Records+done.Blobs > 0 {
		k.log.Debug("deleted old snapshots", "snapshots", done.Snapshots, "records", done.Records, "blobs", done.Blobs)
	}
	if err == nil {
		err = k.removeOldVersions(ctx, keep)
	}
	if err != nil && ctx.Err() == nil {
		k.log.Warn("cannot delete old snapshots or versions", "err", err)
	}
}

// neededSnapshots returns the snapshots that this process needs: the one that the generation started from, those that may become
// versions, and those of the versions in use. For the latter it adds the parent snapshots, from which the versions can
// be rebuilt.
func (k *garbageCollector) neededSnapshots(ctx context.Context) (map[int64]bool, error) {
	out := map[int64]bool{}
	k.r.t.mu.Lock()
	out[k.r.asg.Snapshot] = true
	k.r.t.mu.Unlock()
	k.mu.Lock()
	for n := range k.offering {
		out[n] = true
	}
	k.mu.Unlock()
	tested, err := k.snapshotsInUse(ctx)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(k.parents, func(n, _ int64) bool { return !slices.Contains(tested, n) })
	for _, n := range tested {
		out[n] = true
		parent, ok := k.parents[n]
		if !ok {
			m, err := snapshot.ReadManifest(ctx, k.r.chain, n)
			if errors.Is(err, tidemill.ErrNotFound) || errors.Is(err, tidemill.ErrCorrupt) {
				continue
			}
			if err != nil {
				return nil, err
			}
			parent = m.Parent
			k.parents[n] = parent
		}
		out[parent] = true
	}
	delete(out, 0)
	return out, nil
}

// snapshotsInUse returns the snapshots of those versions of the job that are serving, are the gate's rollback target
// (the anchor), or can still be published.
func (k *garbageCollector) snapshotsInUse(ctx context.Context) ([]int64, error) {
	b, model := k.r.t.cfg.Bucket, k.r.spec.Model
	versions, err := registry.VersionsThatMayServe(ctx, b, model)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(k.snapshotOf, func(n, _ int64) bool { return !slices.Contains(versions, n) })
	var out []int64
	for _, n := range versions {
		of, known := k.snapshotOf[n]
		if !known {
			v, err := registry.ReadVersionMetadata(ctx, b, model, n)
			if err != nil && !retry.IsDataLoss(err) {
				return nil, err
			}
			if err == nil && v.Job == k.r.job {
				of = v.Snapshot
			}
			k.snapshotOf[n] = of
		}
		if of != 0 {
			out = append(out, of)
		}
	}
	if n := len(out); n < 2 || out[n-1]-out[0] <= mostRecords {
		return out, nil
	}
	serves, err := registry.Serving(ctx, b, model)
	if err == nil && serves != nil && k.snapshotOf[serves.Version] != out[0] {
		out = out[1:]
	}
	return out, err
}

// mostRecords is the number of snapshots for which the gate's rollback target (the anchor version) can be rebuilt from
// the topic. That version may be days old. Beyond the limit its snapshot is no longer held, but its files stay. The
// hold ends before the snapshot would be archived.
const mostRecords = snapshot.ArchiveAfter * 9 / 10

// longHistory is the size in bytes up to which versions are retained by their number alone, if a job keeps more snapshots than
// the default.
const longHistory = 1 << 30

// removeOldVersions removes the files of versions that are no longer retained. It retains fewer if they are large, or if the store's disk is nearly full.
func (k *garbageCollector) removeOldVersions(ctx context.Context, keep int) (err error) {
	b, model := k.r.t.cfg.Bucket, k.r.spec.Model
	most, crowded := max(keep, tidemill.KeepVersions), diskspace.IsNearlyFull(b)
	if crowded {
		most = keep
	}
	// Small versions cannot reach longHistory, and share no table files (layers).
	large := k.large.Load()
	switch {
	case k.r.spec.Former.RetainByCount:
	case keep <= tidemill.DefaultKeep:
		most, err = k.files.CountVersionsThatFit(ctx, most, snapshot.SmallHistory)
	case large:
		most, err = k.files.CountVersionsThatFit(ctx, most, longHistory)
	}
	if err != nil {
		return err
	}
	gone, err := registry.RetirableVersions(ctx, b, model, most, max(2, k.r.spec.Serve.Keep))
	if err != nil {
		return err
	}
	gone = slices.DeleteFunc(gone, func(n int64) bool { return n == k.shared.Load() })
	if len(gone) > 0 && crowded && most < tidemill.KeepVersions {
		k.log.Warn("the object store is low on disk space: deleting the files of old versions", "model", model, "versions", len(gone), "newest_that_stay", most)
	}
	if err := registry.RetireVersions(ctx, b, model, gone, k.r.t.cfg.Member.ID, time.Now()); err != nil {
		return err
	}
	if large || len(gone) > 0 { // an earlier job may have left table files that versions shared (layers)
		if err := k.files.DeleteUnusedLayers(ctx); err != nil {
			return err
		}
	}
	return registry.Compact(ctx, b, model, k.r.t.cfg.Member.ID, time.Now())
}
