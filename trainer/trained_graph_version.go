package trainer

import (
	"context"

	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// This file makes the first version of a job that starts from a trained model in its graph file.

// isTrainedGraph reports whether m holds the trained model of a graph file, before the job has trained any row.
func isTrainedGraph(m *snapshot.Manifest) bool {
	return m.Spec.Architecture.Trained && m.GraphSnapshot() == m.Number
}

// makeMissedTrainedGraphVersion makes the version of the job's trained graph, if the job has no version although it has
// reached the later snapshot m. That happens if the previous leader died before it had made that version.
func (o *versionMaker) makeMissedTrainedGraphVersion(ctx context.Context, m *snapshot.Manifest) error {
	number := m.GraphSnapshot()
	if o.offered != 0 || !m.Spec.Architecture.Trained || number == 0 || number == m.Number {
		return nil
	}
	var first *snapshot.Manifest
	err := retry.DoRead(ctx, o.log, "read the first snapshot", func() (err error) {
		first, err = snapshot.ReadManifest(ctx, o.r.chain, number)
		return err
	})
	if err != nil {
		return err
	}
	return o.makeVersion(ctx, first)
}
