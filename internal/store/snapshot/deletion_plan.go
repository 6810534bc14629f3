package snapshot

import (
	"slices"
	"strings"
)

// This file decides which snapshots of a job may be deleted. It does no I/O: garbage_collect.go reads the store, calls PlanGarbageCollection
// and deletes the files.
//
// A blob that PlanGarbageCollection finds to be garbage stays garbage, however late it is deleted. A later snapshot refers only to
// blobs in its own folder and to blobs that the preceding snapshot refers to. The newest snapshot is always kept, and
// nothing is deleted from folders numbered above the last record. So a later manifest cannot need an old blob unless
// the newest manifest that the collector saw needed it too. The only exception is resuming from an older snapshot. That
// requires a savepoint, and either the collector sees the savepoint or the savepoint's creator sees the collection
// (garbage_collect.go).

// ChainRecord summarizes one record of a job's chain for PlanGarbageCollection.
type ChainRecord struct {
	Number int64
	Fence  bool
	// Damaged is set if the record cannot be read. The snapshot then cannot be restored, and its blobs are unknown.
	Damaged bool
	Blobs   []string // names of the blobs that a restore of this snapshot reads
	Sizes   []int64  // size of each of Blobs in bytes; only countSnapshotsThatFit needs it
}

// GarbageCollectedSet is the set of snapshots that a collector has deleted or is about to delete. It is recorded before any
// deletion, so that no process starts to rely on those snapshots.
type GarbageCollectedSet struct {
	// Below is the number of the oldest record that is kept. All lower numbers are collected.
	Below int64 `json:"below"`
	// Snapshots lists, in ascending order, the collected snapshots numbered Below or higher. Their blobs are deleted,
	// so they cannot be restored. Their manifests are kept, because they record how training continued from an earlier
	// snapshot.
	Snapshots []int64 `json:"snapshots"`
	// Released lists the archived snapshots that are being deleted. Any other archive stays restorable, although the
	// fields above include its number.
	Released []int64 `json:"released,omitempty"`
}

// Has reports whether snapshot n has been collected from the chain.
func (c *GarbageCollectedSet) Has(n int64) bool {
	_, found := slices.BinarySearch(c.Snapshots, n)
	return found || n < c.Below
}

// reconstructGCRecord reconstructs a damaged collection record from the blobs that exist: a snapshot with a missing blob
// must have been collected. A collected snapshot that still has all its blobs is simply collected again later.
func reconstructGCRecord(records []ChainRecord, blobs []string) GarbageCollectedSet {
	there := make(map[string]bool, len(blobs))
	for _, b := range blobs {
		there[b] = true
	}
	c := GarbageCollectedSet{Below: records[0].Number}
	for _, r := range records {
		if slices.ContainsFunc(r.Blobs, func(b string) bool { return !there[b] }) {
			c.Snapshots = append(c.Snapshots, r.Number)
		}
	}
	return c
}

// SnapshotsToKeep specifies the snapshots that a collector must keep.
type SnapshotsToKeep struct {
	// Keep is the number of newest snapshots that stay restorable, at least 1.
	Keep int
	// Held is the set of further snapshots that stay restorable, because a savepoint pins them or a process is reading
	// them.
	Held map[int64]bool
	// Manifests is the number of newest snapshots whose manifests stay, even if it is more than Keep.
	Manifests int
}

// Under a limit on their size, the newest snapshots together use at most keptSizes times the size of the newest one, or
// SmallHistory if that is more.
const keptSizes = 2

// SmallHistory is the size in bytes up to which a job's snapshots, or a model's versions, are retained by their number alone.
const SmallHistory = 24 << 20

// countSnapshotsThatFit returns the number of newest snapshots that fit into the size limit. A shared blob counts once.
// The result is at most keep, and otherwise at least 2, so that a damaged snapshot has a substitute.
func countSnapshotsThatFit(records []ChainRecord, was GarbageCollectedSet, keep int) int {
	newest := newestSnapshots(records, was, keep)
	counted := map[string]bool{}
	var total, limit int64
	fit := 0
	for _, r := range slices.Backward(records) {
		if !newest[r.Number] {
			continue
		}
		for i, name := range r.Blobs {
			if !counted[name] {
				counted[name] = true
				total += r.Sizes[i]
			}
		}
		if fit == 0 {
			limit = max(SmallHistory, keptSizes*total)
		}
		if total > limit {
			return min(keep, max(2, fit))
		}
		fit++
	}
	return keep
}

// PlanGarbageCollection returns the new set of collected snapshots, and the blobs that may be deleted, in their input order. Its
// arguments are the chain's records (ascending and without gaps), the previous set of collected snapshots, and the
// names of all blobs under the chain's prefix.
//
// The last record and the newest snapshot are always kept. A snapshot that was already collected is incomplete and does
// not count toward Keep; if it is held anyway, its remaining blobs stay. Nothing is collected while the newest snapshot
// is damaged, because a running trainer bases its next snapshot on it.
func PlanGarbageCollection(records []ChainRecord, was GarbageCollectedSet, blobs []string, prefix string, n SnapshotsToKeep) (GarbageCollectedSet, []string) {
	if len(records) == 0 {
		return was, nil
	}
	last := records[len(records)-1].Number
	whole := newestSnapshots(records, was, n.Keep)
	if whole == nil {
		return was, nil
	}
	needed := map[string]bool{}
	below := last
	taken := GarbageCollectedSet{}
	for _, r := range slices.Backward(records) {
		if r.Fence || r.Damaged || !whole[r.Number] && !n.Held[r.Number] {
			continue
		}
		below = r.Number
		for _, b := range r.Blobs {
			needed[b] = true
		}
	}
	for number := range newestSnapshots(records, GarbageCollectedSet{}, n.Manifests) {
		below = min(below, number)
	}
	taken.Below = max(below, was.Below)
	for _, r := range records {
		if !r.Fence && r.Number >= taken.Below && !whole[r.Number] && (!n.Held[r.Number] || was.Has(r.Number)) {
			taken.Snapshots = append(taken.Snapshots, r.Number)
		}
	}
	var gone []string
	for _, name := range blobs {
		number, ok := snapshotNumberOf(name, prefix)
		if ok && number <= last && !needed[name] {
			gone = append(gone, name)
		}
	}
	return taken, gone
}

// newestSnapshots returns the numbers of the newest restorable snapshots, at most keep and at least one. It returns nil
// if the newest snapshot is damaged.
func newestSnapshots(records []ChainRecord, was GarbageCollectedSet, keep int) map[int64]bool {
	whole := map[int64]bool{}
	for _, r := range slices.Backward(records) {
		newest := len(whole) == 0
		if r.Damaged && newest {
			return nil
		}
		if !r.Fence && !r.Damaged && (newest || len(whole) < keep && !was.Has(r.Number)) {
			whole[r.Number] = true
		}
	}
	return whole
}

// BlobsStillDeletable returns those of the blobs selected by PlanGarbageCollection that are still safe to delete after the collection was
// recorded. It spares the blobs of held snapshots, and of records that PlanGarbageCollection did not see. The argument last is the
// number of the last record that PlanGarbageCollection saw.
//
// The caller must determine the held snapshots first, and read the records afterwards. A process that resumed from an
// older snapshot before the collection was recorded is then visible: either its savepoint still exists, or it committed
// a snapshot before deleting the savepoint.
func BlobsStillDeletable(gone []string, records []ChainRecord, last int64, held map[int64]bool) []string {
	needed := map[string]bool{}
	for _, r := range records {
		if r.Number > last || held[r.Number] {
			for _, b := range r.Blobs {
				needed[b] = true
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(gone), func(name string) bool { return needed[name] })
}

// snapshotNumberOf returns the number of the snapshot whose folder contains a blob. ok is false for manifests and for any file
// that is not a snapshot's Arrow file.
func snapshotNumberOf(name, prefix string) (number int64, ok bool) {
	rest, ok := strings.CutPrefix(name, prefix)
	if !ok {
		return 0, false
	}
	digits, file, ok := strings.Cut(rest, "/")
	if !ok || file == "manifest.json" || !strings.HasSuffix(file, ".arrow") {
		return 0, false
	}
	return ParseRecordNumber(digits)
}
