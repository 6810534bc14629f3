package snapshot

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
)

// archiver is the part of a GarbageCollector that archives snapshots and keeps track of the archives.
type archiver struct {
	chain *Chain
	seen  map[int64]ChainRecord // summary of each archived manifest
	// inChainUntil maps each archived snapshot to the chain's last number when it was first seen, or last seen in the chain.
	inChainUntil map[int64]int64
	// damaged is the snapshot that could not be archived because of damage, and why is the error. The attempt is not
	// repeated, because it reads the whole snapshot.
	damaged int64
	why     error
}

// load sets a.seen to the archived manifests among the names of a listing.
func (a *archiver) load(ctx context.Context, names []string) error {
	seen := map[int64]ChainRecord{}
	for _, name := range names {
		digits, ok := strings.CutSuffix(strings.TrimPrefix(name, a.chain.prefix), archivedManifestSuffix)
		n, valid := ParseRecordNumber(digits)
		if !ok || !valid {
			continue
		}
		r, ok := a.seen[n]
		if !ok || r.Damaged { // a damaged record may have been repaired
			m, err := readManifestRecord(ctx, archivedManifests(a.chain), n)
			switch {
			case errors.Is(err, tidemill.ErrNotFound):
				continue // another collector has deleted the archive
			case errors.Is(err, tidemill.ErrCorrupt):
				r = ChainRecord{Number: n, Damaged: true}
			case err != nil:
				return err
			default:
				r = ChainRecord{Number: n, Blobs: m.BlobNames()}
			}
		}
		seen[n] = r
	}
	a.seen = seen
	return nil
}

// leaveChain returns the old holds whose records may leave the chain. If allowed is set, it archives their snapshots
// first. It stops at the first hold that must stay, and trouble gives the reason.
func (a *archiver) leaveChain(ctx context.Context, old []oldHold, records []ChainRecord, allowed bool) (left map[int64]bool, trouble error) {
	left = map[int64]bool{}
	for _, h := range old {
		archive, archived := a.seen[h.number]
		switch {
		case archive.Damaged && h.restorable:
			return left, CorruptError(archivedManifests(a.chain).Name(h.number), "delete it, and it is written again")
		case archived || !h.restorable:
		case !allowed:
			return left, nil
		default:
			if err := a.archive(ctx, h.number); err != nil {
				return left, fmt.Errorf("snapshot %d cannot be archived, so all later manifests are retained: %w", h.number, err)
			}
			at := slices.IndexFunc(records, func(r ChainRecord) bool { return r.Number == h.number })
			a.seen[h.number] = records[at]
		}
		left[h.number] = true
	}
	return left, nil
}

func (a *archiver) archive(ctx context.Context, n int64) error {
	if n == a.damaged {
		return a.why
	}
	err := archiveSnapshot(ctx, a.chain, n)
	if errors.Is(err, tidemill.ErrCorrupt) {
		a.damaged, a.why = n, err
	}
	return err
}

// archives returns the archived snapshots that load has found or leaveChain has added, in ascending order.
func (a *archiver) archives() []ChainRecord {
	var out []ChainRecord
	for _, n := range slices.Sorted(maps.Keys(a.seen)) {
		out = append(out, a.seen[n])
	}
	return out
}

// withoutRecentOriginals removes from gone the original blobs of the held snapshots that have just left the chain (see
// originalsStay). first and last are the numbers of the chain's records.
func (a *archiver) withoutRecentOriginals(gone []string, first, last int64, held map[int64]bool) []string {
	until, recent := map[int64]int64{}, map[string]bool{}
	for n, r := range a.seen {
		until[n] = a.inChainUntil[n]
		if until[n] == 0 || n >= first {
			until[n] = last
		}
		if held[n] && last < until[n]+originalsStay {
			for _, name := range r.Blobs {
				recent[name] = true
			}
		}
	}
	a.inChainUntil = until
	return slices.DeleteFunc(gone, func(name string) bool { return recent[name] })
}
