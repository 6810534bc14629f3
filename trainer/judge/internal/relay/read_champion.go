package relay

import (
	"context"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// readChampion returns a model's champion record, and whether live updates (deltas) may be served on top of that
// version. The record must allow them, and the job must not test each version separately. The argument seen is the number
// of a known champion record, at which the search starts.
func readChampion(ctx context.Context, b *blob.Bucket, model string, seen int64) (*tidemill.Champion, bool, error) {
	rec, err := registry.CurrentChampionWithHint(ctx, b, model, seen)
	if err != nil || rec == nil {
		return nil, false, err
	}
	if !registry.ChampionAllowsDeltas(rec) {
		return rec, false, nil
	}
	m, err := snapshot.ReadVersionManifest(ctx, b, model, rec.Version)
	if err != nil {
		return rec, false, err
	}
	return rec, delta.GateAllowsLiveUpdates(&m.Spec.Gate), nil
}
