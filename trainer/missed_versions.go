package trainer

import (
	"context"

	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// This file makes required model versions that the job's previous trainer did not make before it died. Two kinds are required: the first
// version of a job that starts from a trained graph file, and each of the few planned versions of a job that trains on a complete file.

// isTrainedGraph reports whether the snapshot m holds the imported weights of a graph file, before the job has trained any row.
func isTrainedGraph(m *snapshot.Manifest) bool {
	return m.Spec.Architecture.Trained && m.GraphSnapshot() == m.Number
}

// makeMissedVersions turns snapshots older than m into model versions, if these are required and the previous trainer died before making
// them.
func (o *versionMaker) makeMissedVersions(ctx context.Context, m *snapshot.Manifest) error {
	if first := m.GraphSnapshot(); o.offered == 0 && m.Spec.Architecture.Trained && first != 0 && first != m.Number {
		return o.makeVersionIf(ctx, first, isTrainedGraph)
	}
	if o.fewVersions && m.Parent > o.offered && o.isNeededByGate(m) {
		return o.makeVersionIf(ctx, m.Parent, o.isNeededByGate) // makeVersion handles still older snapshots recursively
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
