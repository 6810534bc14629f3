package snapshot

import (
	"slices"
	"strings"
)

// This file decides which snapshots are archived, and which archives are deleted. It does no I/O.

const (
	// ArchiveAfter is the number of later records after which a held snapshot is archived. Until then, a version can be
	// rebuilt from it.
	ArchiveAfter = 1000
	// originalsStay is the number of further records for which the original blobs outlast the manifest in the chain. A
	// reader may have read that manifest just before it was deleted.
	originalsStay = 100
)

// oldHold is a held record that is old enough to leave the chain.
type oldHold struct {
	number int64
	// restorable is false for a fence, a damaged record and a snapshot whose blobs were collected. They need no archive.
	restorable bool
}

// oldHolds returns the held records that should leave the chain, oldest first. See PlanGarbageCollection for the arguments.
func oldHolds(records []ChainRecord, was GarbageCollectedSet, blobs []string, n SnapshotsToKeep) []oldHold {
	newest := newestSnapshots(records, was, n.Keep)
	var out []oldHold
	var incomplete GarbageCollectedSet
	for _, r := range records {
		if newest[r.Number] || r.Number+ArchiveAfter > records[len(records)-1].Number {
			break
		}
		if !n.Held[r.Number] {
			continue
		}
		if out == nil {
			incomplete = reconstructGCRecord(records, blobs)
		}
		collected := was.Has(r.Number) && incomplete.Has(r.Number)
		out = append(out, oldHold{r.Number, !r.Fence && !r.Damaged && !collected})
	}
	return out
}

// releasedArchives returns the numbers of the archived snapshots that are no longer held. A released one stays released.
func releasedArchives(archives []ChainRecord, was GarbageCollectedSet, held map[int64]bool) (released []int64) {
	for _, a := range archives {
		if !held[a.Number] || slices.Contains(was.Released, a.Number) {
			released = append(released, a.Number)
		}
	}
	return released
}

// archiveGarbage returns the files of archives that may be deleted, the manifests last. blobs has the names under the
// chain's prefix, and was listed after the records were read.
//
// A copy also stays while a restorable record of the chain names its original, because a later archive may share it. So
// a copy that is garbage stays garbage, as an original does.
func archiveGarbage(records, archives []ChainRecord, taken GarbageCollectedSet, blobs []string, prefix string, held map[int64]bool) []string {
	needed := map[string]bool{}
	need := func(r ChainRecord) {
		for _, name := range r.Blobs {
			needed[archivedBlobName(name)] = true
		}
	}
	for _, r := range records {
		if held[r.Number] || !taken.Has(r.Number) {
			need(r)
		}
	}
	var manifests []string
	var unknown int64 // a damaged manifest may name any copy up to its own number
	for _, a := range archives {
		switch {
		case !held[a.Number] && slices.Contains(taken.Released, a.Number):
			manifests = append(manifests, prefix+Number(a.Number)+archivedManifestSuffix)
		case a.Damaged:
			unknown = max(unknown, a.Number)
		default:
			need(a)
		}
	}
	var gone []string
	for _, name := range blobs {
		original, isCopy := strings.CutSuffix(name, archivedBlobSuffix)
		if !isCopy || needed[name] {
			continue
		}
		if n, ok := snapshotNumberOf(original, prefix); ok && n > unknown && n <= records[len(records)-1].Number {
			gone = append(gone, name)
		}
	}
	return append(gone, manifests...)
}
