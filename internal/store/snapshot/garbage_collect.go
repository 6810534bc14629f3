package snapshot

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
)

// # Why collection is safe
//
// The leading trainer deletes old snapshots. It may be deposed or paused between deciding and deleting, while a successor also collects and
// a user makes a savepoint.
//
// Manifests stay from the oldest kept snapshot on, because they hold the schedules in between. Three rules make collection safe without a
// clock:
//
//   - Garbage stays garbage. A new manifest refers only to its own blobs and those of the previous snapshot. The newest snapshot and all
//     folders after it are never touched, and numbers are never reused. A decision based on an old view of the chain is therefore still
//     correct.
//   - Write, then check. Only a savepoint can revive an old snapshot. The collector records its intent in the chain collected/, and then
//     lists the savepoints and rereads the snapshot chain. NewSavepoint writes its record and then reads collected/. At least one of them
//     sees the other's write. Either the collector spares the blobs, or the savepoint is refused.
//   - Concurrent collectors collide on the record number, and the loser starts over. The last 16 records are kept, so that a paused
//     collector finds its number taken.
//
// Rejected:
//
//   - Deleting by age, or after a grace period. Clocks differ, and a process can be paused for any time.
//   - Reference counts. Each count would have two writers, and be wrong after a crash.
//   - Relying on the leader's lease. It can expire between the check and the deletion.

// # Garbage collection
//
// A chain has no gaps, so one held snapshot would keep all later manifests. After 1,000 of them it is archived (archive.go): its files are
// copied to names outside the chain. Archiving waits while the disk is nearly full.
//
// Rejected:
//   - Gaps in the chain, or archiving only the manifest. Earlier releases would report damage, or delete the savepoint's blobs.
//   - Pins that expire. A slow reader would lose its data.
//
// Limits. While the last collected/ record is damaged, a savepoint is granted if all its blobs exist. A concurrent collector could still
// remove an older snapshot then. A rebuild or warm start reads all blobs at once and fails if one is missing.

// gcRecord is a record in a job's chain of garbage collections. The last record lists all snapshots collected
// so far.
type gcRecord struct {
	Format int    `json:"format"`
	Job    string `json:"job"`
	GarbageCollectedSet
	By string    `json:"by"`
	At time.Time `json:"at"`
}

const collectionFormat = 1

// GarbageCollector deletes the snapshot files of a job that are no longer needed. Any number of collectors may run at the same
// time, in any processes. A collector that was paused or lost leadership does no harm.
//
// A collector cannot race with NewSavepoint, because both write before they read. The collector records the snapshots
// that it will delete, and then lists the savepoints. NewSavepoint writes its record, and then checks whether the
// snapshot was collected. So at least one of them sees the other and backs off.
type GarbageCollector struct {
	// MayArchive reports whether old held snapshots may be archived now. If it is nil, they always may.
	MayArchive func() bool
	// LimitSize makes Run retain fewer of the newest snapshots if they are large. Their manifests stay.
	LimitSize bool

	bucket *blob.Bucket
	job    string
	by     string
	chain  *Chain
	taken  *Chain
	seen   map[int64]ChainRecord
	// damaged maps the name of each damaged savepoint to the snapshot numbers that existed when the damage was found.
	// The savepoint pins one of those snapshots, but no later one.
	damaged  map[string][]int64
	archiver archiver
}

// NewGarbageCollector returns a collector for a job's snapshots. by identifies the collector in the records that it writes.
func NewGarbageCollector(b *blob.Bucket, job, by string) (*GarbageCollector, error) {
	chain, err := ManifestChain(b, job)
	if err != nil {
		return nil, err
	}
	taken, err := gcChain(b, job)
	if err != nil {
		return nil, err
	}
	return &GarbageCollector{bucket: b, job: job, by: by, chain: chain, taken: taken, seen: map[int64]ChainRecord{}, damaged: map[string][]int64{}, archiver: archiver{chain: chain}}, nil
}

func gcChain(b *blob.Bucket, job string) (*Chain, error) {
	if err := CheckName("job", job); err != nil {
		return nil, err
	}
	return NewChain(b, "jobs/"+job+"/collected/", ".json"), nil
}

// keptCollections is the number of collection records that are retained.
const keptCollections = 16

// ReadGarbageCollectedSet returns the set of a job's snapshots that have been garbage-collected.
func ReadGarbageCollectedSet(ctx context.Context, b *blob.Bucket, job string) (GarbageCollectedSet, error) {
	c, err := gcChain(b, job)
	if err != nil {
		return GarbageCollectedSet{}, err
	}
	_, taken, err := lastGCRecord(ctx, c, job)
	return taken, err
}

// lastGCRecord returns the number and contents of the last record in a chain of collections. It returns the number
// even if the record cannot be decoded.
func lastGCRecord(ctx context.Context, c *Chain, job string) (int64, GarbageCollectedSet, error) {
	all, err := c.recordNumbers(ctx)
	if err != nil || len(all) == 0 {
		return 0, GarbageCollectedSet{}, err
	}
	n := all[len(all)-1]
	data, err := c.Read(ctx, n)
	if errors.Is(err, tidemill.ErrNotFound) { // collectors never remove the last keptCollections records
		err = CorruptError(c.Name(n), "the store lists it, but it does not exist")
	}
	if err != nil {
		return 0, GarbageCollectedSet{}, err
	}
	rec, err := decodeGCRecord(data)
	if err != nil {
		return n, GarbageCollectedSet{}, fmt.Errorf("blob %s: %w", c.Name(n), err)
	}
	if rec.Job != job {
		return n, GarbageCollectedSet{}, CorruptError(c.Name(n), "it belongs to job %q", TruncateText(rec.Job))
	}
	return n, rec.GarbageCollectedSet, nil
}

func decodeGCRecord(data []byte) (*gcRecord, error) {
	rec := new(gcRecord)
	if err := DecodeChecksummed(data, rec); err != nil {
		return nil, err
	}
	if rec.Format != collectionFormat {
		return nil, tidemill.Invalid("garbage collection record has format %d, but this program reads format %d", "use the program that wrote it, or a newer one", rec.Format, collectionFormat)
	}
	for i, n := range rec.Snapshots {
		if n < rec.Below || i > 0 && n <= rec.Snapshots[i-1] {
			return nil, fmt.Errorf("record is %w: the collected snapshot numbers are not in ascending order", tidemill.ErrCorrupt)
		}
	}
	return rec, nil
}

// CheckNotGarbageCollected returns an error that wraps tidemill.ErrNotFound if snapshot n of a job has been collected. If the
// collection record is damaged, it returns nil. The presence of the snapshot's blobs then gives the same answer, except
// for blobs that are being deleted right now, and reading those fails.
func CheckNotGarbageCollected(ctx context.Context, b *blob.Bucket, job string, n int64) error {
	taken, err := ReadGarbageCollectedSet(ctx, b, job)
	if errors.Is(err, tidemill.ErrCorrupt) {
		return nil
	}
	if err != nil {
		return err
	}
	chain, err := ManifestChain(b, job)
	if err != nil {
		return err
	}
	if collected, err := isCollected(ctx, chain, taken, n); err != nil || !collected {
		return err
	}
	return fmt.Errorf("snapshot %d of job %s is no longer kept; use a savepoint or a recent snapshot (train.snapshot.keep sets how many are kept): %w", n, job, tidemill.ErrNotFound)
}

// GCStats counts the items that one run of a GarbageCollector removed.
type GCStats struct {
	Snapshots int // number of snapshots that can no longer be restored
	Records   int // number of manifests and fences removed from the chain
	Blobs     int
	// Trouble describes damage and failures that force the collector to keep more than necessary. It is empty if there are
	// none.
	Trouble string
}

// Run deletes the snapshots that are no longer needed. The argument keep is the number of newest snapshots to retain.
// Run also retains those pinned by savepoints, and those that the callback needed returns. The callback may be nil; it
// is called a second time after the collection has been recorded. The argument at is the timestamp of that record.
// After an error some garbage remains, and a later run removes it.
//
// If the newest manifest cannot be read, its blobs are unknown, so Run deletes nothing and returns tidemill.ErrCorrupt.
func (c *GarbageCollector) Run(ctx context.Context, keep int, needed func(context.Context) (map[int64]bool, error), at time.Time) (GCStats, error) {
	for {
		out, err := c.run(ctx, keep, needed, at)
		if !errors.Is(err, tidemill.ErrExists) {
			return out, err
		}
		// Another collector appended a record in the meantime, so start over.
	}
}

func (c *GarbageCollector) run(ctx context.Context, keep int, needed func(context.Context) (map[int64]bool, error), at time.Time) (GCStats, error) {
	var done GCStats
	records, err := c.summarizeChainRecords(ctx)
	if err != nil || len(records) == 0 {
		return done, err
	}
	for _, r := range slices.Backward(records) {
		if r.Damaged {
			return done, fmt.Errorf("cannot delete old snapshots of job %s: %w", c.job, CorruptError(c.chain.Name(r.Number), "it is the manifest of the newest snapshot"))
		}
		if !r.Fence {
			break
		}
	}
	seq, was, unknown := lastGCRecord(ctx, c.taken, c.job)
	if unknown != nil && (seq == 0 || !errors.Is(unknown, tidemill.ErrCorrupt)) {
		return done, unknown
	}
	var names []string
	if err := List(ctx, c.bucket, c.chain.prefix, func(key string) error { names = append(names, key); return nil }); err != nil {
		return done, err
	}
	if unknown != nil {
		was = reconstructGCRecord(records, names)
	}
	if err := c.archiver.load(ctx, names); err != nil {
		return done, err
	}
	held, err := c.pinnedSnapshots(ctx, needed)
	if err != nil {
		return done, err
	}
	retain := SnapshotsToKeep{Keep: keep, Held: held}
	if c.LimitSize {
		retain.Keep, retain.Manifests = countSnapshotsThatFit(records, was, keep), keep
	}
	old := oldHolds(records, was, names, retain)
	left, stuck := c.archiver.leaveChain(ctx, old, records, len(old) > 0 && (c.MayArchive == nil || c.MayArchive()))
	done.Trouble = c.damageWarning(unknown, stuck)
	retain.Held = maps.Clone(held)
	maps.DeleteFunc(retain.Held, func(n int64, _ bool) bool { return left[n] })
	taken, gone := PlanGarbageCollection(records, was, names, c.chain.prefix, retain)
	first, last := records[0].Number, records[len(records)-1].Number
	gone = c.archiver.withoutRecentOriginals(gone, first, last, held)
	archives := c.archiver.archives()
	taken.Released = releasedArchives(archives, was, held)
	if len(gone) == 0 && first >= taken.Below && unknown == nil && len(archiveGarbage(records, archives, taken, names, c.chain.prefix, held)) == 0 {
		return done, nil
	}
	for _, n := range taken.Snapshots {
		if !was.Has(n) {
			done.Snapshots++
		}
	}
	if done.Snapshots > 0 || taken.Below > was.Below || !slices.Equal(taken.Released, was.Released) || unknown != nil {
		record, err := EncodeChecksummed(&gcRecord{Format: collectionFormat, Job: c.job, GarbageCollectedSet: taken, By: c.by, At: at.Round(0).UTC()})
		if err != nil {
			return done, err
		}
		if err := c.taken.Append(ctx, seq+1, record); err != nil {
			return GCStats{}, err
		}
		seq++
	}
	// List the savepoints again now that the collection is recorded (see GarbageCollector). The chain must be read after the
	// savepoints.
	heldNow, err := c.pinnedSnapshots(ctx, needed)
	if err != nil {
		return GCStats{}, err
	}
	now, err := c.summarizeChainRecords(ctx)
	if err != nil {
		return GCStats{}, err
	}
	for _, r := range now {
		if r.Damaged && r.Number > last {
			return GCStats{}, fmt.Errorf("cannot delete old snapshots of job %s: %w", c.job, CorruptError(c.chain.Name(r.Number), "it is the manifest of the newest snapshot"))
		}
	}
	maps.Copy(held, heldNow)
	gone = BlobsStillDeletable(gone, now, last, heldNow)
	gone = append(gone, archiveGarbage(slices.Concat(records, now), archives, taken, names, c.chain.prefix, held)...)
	below := taken.Below
	for n := range heldNow {
		if n >= first && !left[n] {
			below = min(below, n)
		}
	}
	for _, name := range gone {
		if err := c.deleteBlob(ctx, name); err != nil {
			return done, err
		}
		done.Blobs++
	}
	// Delete the oldest records first, so that an interruption leaves no gap in the chain.
	for _, r := range records {
		if r.Number >= below {
			break
		}
		if err := c.deleteBlob(ctx, c.chain.Name(r.Number)); err != nil {
			return done, err
		}
		delete(c.seen, r.Number)
		done.Records++
	}
	for _, name := range names {
		if n, ok := snapshotOfRowOrderFile(name, c.chain.prefix); ok && n < below && !held[n] {
			if err := c.deleteBlob(ctx, name); err != nil {
				return done, err
			}
			done.Blobs++
		}
	}
	return done, c.deleteOldCollections(ctx, seq)
}

// deleteOldCollections trims the chain of collections, whose last record has the number seq. Only that record matters.
// A few more are retained so that a delayed collector finds its record number in use. A collector that is delayed even
// longer adds a record before them, which readers ignore.
func (c *GarbageCollector) deleteOldCollections(ctx context.Context, seq int64) error {
	old, err := c.taken.recordNumbers(ctx)
	if err != nil {
		return err
	}
	for _, n := range old {
		if n > seq-keptCollections {
			break
		}
		if err := c.deleteBlob(ctx, c.taken.Name(n)); err != nil {
			return err
		}
	}
	return nil
}

// pinnedSnapshots returns the numbers of the snapshots that savepoints pin or that the caller needs.
func (c *GarbageCollector) pinnedSnapshots(ctx context.Context, needed func(context.Context) (map[int64]bool, error)) (map[int64]bool, error) {
	held, unread, err := PinnedSnapshots(ctx, c.bucket, c.job)
	if err != nil {
		return nil, err
	}
	if err := c.trackDamagedSavepoints(ctx, unread); err != nil {
		return nil, err
	}
	for _, numbers := range c.damaged {
		for _, n := range numbers {
			held[n] = true
		}
	}
	if needed == nil {
		return held, nil
	}
	more, err := needed(ctx)
	for n := range more {
		held[n] = true
	}
	return held, err
}

// trackDamagedSavepoints updates c.damaged from the names of the damaged savepoints. A newly found one may pin any snapshot that
// exists now, after the savepoints were listed.
func (c *GarbageCollector) trackDamagedSavepoints(ctx context.Context, unread []string) error {
	maps.DeleteFunc(c.damaged, func(name string, _ []int64) bool { return !slices.Contains(unread, name) })
	for _, name := range unread {
		if c.damaged[name] != nil {
			continue
		}
		numbers, err := ListManifests(ctx, c.chain)
		if err != nil {
			return err
		}
		c.damaged[name] = numbers
	}
	return nil
}

// damageWarning returns a message about the damaged records that hinder collection, or "". Its arguments are the errors from
// reading the last collection record, and from archiving.
func (c *GarbageCollector) damageWarning(unknown, stuck error) string {
	var out []string
	if stuck != nil {
		out = append(out, stuck.Error())
	}
	if unknown != nil {
		out = append(out, "the garbage collection record is damaged, so the deleted snapshots were inferred from missing files: "+unknown.Error())
	}
	for _, name := range slices.Sorted(maps.Keys(c.damaged)) {
		all := c.damaged[name]
		out = append(out, fmt.Sprintf("savepoint %s is damaged: all snapshots up to %d are retained until it is deleted", name, all[len(all)-1]))
	}
	return strings.Join(out, "; ")
}

// summarizeChainRecords returns a summary of each record in the chain. Records never change, so they are cached.
func (c *GarbageCollector) summarizeChainRecords(ctx context.Context) ([]ChainRecord, error) {
	numbers, err := c.chain.List(ctx, 0)
	if err != nil {
		return nil, err
	}
	if len(numbers) > 0 { // another collector may have deleted the oldest records
		maps.DeleteFunc(c.seen, func(n int64, _ ChainRecord) bool { return n < numbers[0] })
	}
	out := make([]ChainRecord, 0, len(numbers))
	for _, n := range numbers {
		r, ok := c.seen[n]
		if !ok {
			m, err := readManifestRecord(ctx, c.chain, n)
			if errors.Is(err, tidemill.ErrNotFound) && len(out) == 0 {
				continue // another collector is removing the oldest records
			}
			switch {
			case errors.Is(err, tidemill.ErrCorrupt):
				r = ChainRecord{Number: n, Damaged: true} // a damaged record is not cached, because it may still be repaired
			case err != nil:
				return nil, err
			default:
				r = ChainRecord{Number: n, Fence: m.Fence != nil, Blobs: m.BlobNames(), Sizes: m.blobSizes()}
				shareNames(r.Blobs, c.seen[n-1].Blobs)
				c.seen[n] = r
			}
		}
		out = append(out, r)
	}
	return out, nil
}

// shareNames replaces each of names by the equal string in earlier, so that both use the same memory. A snapshot lists most
// files of its predecessor again, and a collector caches up to ArchiveAfter such lists.
func shareNames(names, earlier []string) {
	known := make(map[string]string, len(earlier))
	for _, name := range earlier {
		known[name] = name
	}
	for i, name := range names {
		if same, ok := known[name]; ok {
			names[i] = same
		}
	}
}

func (c *GarbageCollector) deleteBlob(ctx context.Context, name string) error {
	if err := c.bucket.Delete(ctx, name); err != nil && gcerrors.Code(err) != gcerrors.NotFound {
		return WrapStoreError("delete", name, err)
	}
	return nil
}

// BlobNames returns the names of the blobs that a restore reads.
func (m *Manifest) BlobNames() []string {
	var out []string
	for _, p := range m.Parts {
		for _, b := range p.Blobs {
			out = append(out, b.Name)
		}
	}
	return out
}

// blobSizes returns the size of each blob, in the order of BlobNames.
func (m *Manifest) blobSizes() []int64 {
	var out []int64
	for _, p := range m.Parts {
		for _, b := range p.Blobs {
			out = append(out, b.Bytes)
		}
	}
	return out
}
