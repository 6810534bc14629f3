package snapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
)

// NewestIntactSnapshot returns the newest snapshot of a job whose checksums and digest all verify. It skips damaged and
// collected snapshots, and returns tidemill.ErrNotFound if none is left. damaged holds the errors of the damaged
// snapshots that it skipped, newest first.
func NewestIntactSnapshot(ctx context.Context, b *blob.Bucket, job string) (m *Manifest, damaged []error, err error) {
	chain, err := ManifestChain(b, job)
	if err != nil {
		return nil, nil, err
	}
	// A gap in the chain is damage too, but the remaining records are still examined.
	numbers, err := chain.recordNumbers(ctx)
	if err == nil {
		numbers, err = withArchivedNumbers(ctx, chain, numbers)
	}
	if err != nil {
		return nil, nil, err
	}
	taken, err := ReadGarbageCollectedSet(ctx, b, job)
	if errors.Is(err, tidemill.ErrCorrupt) {
		damaged, err = append(damaged, err), nil
	}
	if err != nil {
		return nil, damaged, err
	}
	for _, n := range slices.Backward(numbers) {
		m, err := ReadManifest(ctx, chain, n)
		collected := false
		if err == nil {
			collected, err = isCollected(ctx, chain, taken, n)
		}
		if err == nil && (m.Fence != nil || collected) {
			continue
		}
		if err == nil {
			err = VerifyDigest(ctx, b, m)
		}
		switch {
		case err == nil:
			return m, damaged, nil
		case errors.Is(err, tidemill.ErrCorrupt), errors.Is(err, tidemill.ErrInvalid):
			damaged = append(damaged, fmt.Errorf("snapshot %d of job %s: %w", n, job, err))
		case !errors.Is(err, tidemill.ErrNotFound): // ErrNotFound means that the snapshot was collected after the listing
			return nil, damaged, err
		}
	}
	return nil, damaged, fmt.Errorf("job %s has no intact snapshot: %w", job, tidemill.ErrNotFound)
}
