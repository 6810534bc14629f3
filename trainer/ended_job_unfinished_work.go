package trainer

import (
	"context"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// unfinishedWork is the work on an ended job that a trainer left undone when it died.
type unfinishedWork struct {
	judge *snapshot.Manifest // the last snapshot if some version is missing or undecided; otherwise nil
	dead  *snapshot.Manifest // the last snapshot if its bad rows may be missing from the dead-letter topic; otherwise nil
}

// unfinishedWorkOf returns the remaining work of an ended job, and the zero value for any other job. After an error the
// result may be incomplete.
func unfinishedWorkOf(ctx context.Context, b *blob.Bucket, a *tidemill.Assignment) (left unfinishedWork, err error) {
	if !tidemill.JobOver(a.State) {
		return left, nil
	}
	chain, err := snapshot.ManifestChain(b, a.Job)
	if err != nil {
		return left, err
	}
	_, last, err := snapshot.LatestRecordNumber(ctx, chain)
	if err != nil || last == nil || last.Lineage != a.Lineage {
		return left, err
	}
	if len(last.BadRows) > 0 {
		left.dead = last
	}
	if a.State != tidemill.JobFinished || !canBecomeVersion(last) {
		return left, nil
	}
	done, err := isFullyJudged(ctx, b, a.Spec.Model, last)
	if err == nil && !done {
		left.judge = last
	}
	return left, err
}

// isFullyJudged reports whether a job has made all its versions, and the judge has decided on each. It considers the job's
// history (lineage) that ends with the given snapshot.
func isFullyJudged(ctx context.Context, b *blob.Bucket, model string, last *snapshot.Manifest) (bool, error) {
	numbers, err := registry.ListVersions(ctx, b, model)
	if err != nil || len(numbers) == 0 {
		return false, err
	}
	// Versions are made in snapshot order, but imports and copies may follow the lineage's last one.
	for _, n := range slices.Backward(numbers[max(0, len(numbers)-mostRecovered):]) {
		v, err := registry.ReadVersionMetadata(ctx, b, model, n)
		if err != nil {
			return false, err
		}
		if v.Lineage == last.Lineage {
			if v.Snapshot < last.Number {
				return false, nil
			}
			open, err := findUndecidedVersion(ctx, b, model, last.Lineage)
			return open == 0, err
		}
	}
	return false, nil
}

// findUndecidedVersion returns a version of a lineage that waits for its decision, or 0.
func findUndecidedVersion(ctx context.Context, b *blob.Bucket, model, lineage string) (int64, error) {
	return registry.NewestCandidate(ctx, b, model, func(v *tidemill.Version) bool { return v.Lineage == lineage })
}

// canBecomeVersion reports whether a snapshot includes rows that the job itself has trained, or is a trained graph.
func canBecomeVersion(m *snapshot.Manifest) bool {
	hasOwnRows := m.Examples > 0 && (m.Ancestor == nil || m.Parent != 0)
	return hasOwnRows || isTrainedGraph(m)
}
