package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// Keep selects the backups that Prune keeps. A backup is kept if it satisfies either field.
type Keep struct {
	Last  int       // number of newest complete backups to keep; at least one is always kept
	Since time.Time // backups from this time on are kept; the zero time keeps none
}

// PruneResult counts the backups and files that Prune deleted.
type PruneResult struct {
	Backups int   `json:"backups"`
	Files   int   `json:"files"`
	Bytes   int64 `json:"bytes"`
	Kept    int   `json:"kept"` // number of backups that remain
}

// Prune deletes the oldest backups, and then the files that no remaining backup refers to. It may be interrupted and
// run again.
//
// A new backup may be taken at the same time. It shares files only with the newest intact backup, which is kept. Its
// own files carry a number above those of all existing backups, so Prune ignores them. If another backup commits that
// number first, the running backup fails.
func Prune(ctx context.Context, b *blob.Bucket, keep Keep) (p PruneResult, err error) {
	numbers, err := listBackupNumbers(ctx, b)
	if err != nil {
		return p, err
	}
	sizes, err := fileSizes(ctx, b)
	if err != nil {
		return p, err
	}
	used, complete := map[string]bool{}, 0
	for _, n := range slices.Backward(numbers) {
		c, err := readManifest(ctx, b, n)
		if err != nil && !isCorruptionError(err) {
			return p, err
		}
		// The age of a backup with a damaged record is unknown. It is kept only if an older backup is kept, or if too
		// few complete backups have been found so far.
		if err != nil {
			if complete < max(keep.Last, 1) {
				p.Kept = int(numbers[len(numbers)-1]-n) + 1
			}
			continue
		}
		if complete >= max(keep.Last, 1) && (keep.Since.IsZero() || c.At.Before(keep.Since)) {
			break
		}
		if len(c.missingFiles(sizes)) == 0 {
			complete++
		}
		for name := range c.files() {
			used[name] = true
		}
		p.Kept = int(numbers[len(numbers)-1]-n) + 1
	}
	if complete == 0 {
		return PruneResult{}, fmt.Errorf("every backup here is %w, so nothing was deleted: take a new backup first", tidemill.ErrCorrupt)
	}
	for _, n := range numbers[:len(numbers)-p.Kept] { // delete the oldest first, so that the numbers never have a gap
		if err := deleteBlobIfExists(ctx, b, manifestChain(b).Name(n)); err != nil {
			return p, err
		}
		p.Backups++
	}
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(filesAtOnce)
	for name, size := range sizes {
		if n, ok := backupNumberOfFile(name); ok && n <= numbers[len(numbers)-1] && !used[name] {
			g.Go(func() error { return deleteBlobIfExists(gctx, b, name) })
			p.Files, p.Bytes = p.Files+1, p.Bytes+size
		}
	}
	return p, g.Wait()
}

func deleteBlobIfExists(ctx context.Context, b *blob.Bucket, name string) error {
	err := b.Delete(ctx, name)
	if gcerrors.Code(err) == gcerrors.NotFound || errors.Is(err, tidemill.ErrNotFound) {
		return nil
	}
	return snapshot.WrapStoreError("delete", name, err)
}
