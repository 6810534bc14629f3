package trainer

import (
	"context"

	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// This file lets a restarted trainer catch up on model versions that its predecessor crashed before making. Two kinds must not be skipped:
// the first version of a job that starts from pretrained weights, and each planned version of a job that trains on a complete file or has ended.

// isTrainedGraph reports whether the snapshot m holds the imported weights of a graph file, before the job has trained any row.
func isTrainedGraph(m *snapshot.Manifest) bool {
	return m.Spec.Architecture.Trained && m.GraphSnapshot() == m.Number
}

// makeMissedVersions makes the required model versions that the previous trainer did not make before it died. It makes them from snapshots
// older than m.
func (o *versionMaker) makeMissedVersions(ctx context.Context, m *snapshot.Manifest) error {
	if first := m.GraphSnapshot(); o.offered == 0 && m.Spec.Architecture.Trained && first != 0 && first != m.Number {
		return o.makeVersionIf(ctx, first, isTrainedGraph)
	}
	noneWillFollow := o.fewVersions || o.r.left.judge != nil
	if noneWillFollow && m.Parent > o.offered && o.isNeededByGate(m) {
		// Make the parent snapshot's version, which in turn makes any older missed ones.
		return o.makeVersionIf(ctx, m.Parent, o.isNeededByGate)
	}
	return nil
}

// makeVersionIf makes a model version from the snapshot with the given number, if wanted accepts its manifest.
func (o *versionMaker) makeVersionIf(ctx context.Context, number int64, wanted func(*snapshot.Manifest) bool) error {
	var m *snapshot.Manifest
	err := retry.DoRead(ctx, o.log, "read an earlier snapshot", func() (err error) {
		m, err = snapshot.ReadManifest(ctx, o.r.chain, number)
		return err
	})
	if err != nil || !wanted(m) {
		return err
	}
	return o.makeVersion(ctx, m)
}
