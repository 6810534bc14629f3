package relay

import (
	"context"
	"errors"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/delta"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/judge/gate"
)

// readChampion returns a model's champion record, and whether live updates (deltas) may be served on top of that
// version. This requires that the gate chose the version and did not freeze it, that the job does not test each version
// separately, and that no newer version was refused. The argument seen is the number of a known champion record, at
// which the search starts.
func readChampion(ctx context.Context, b *blob.Bucket, model string, seen int64) (*tidemill.Champion, bool, error) {
	rec, err := registry.ServingFrom(ctx, b, model, seen)
	if err != nil || rec == nil {
		return nil, false, err
	}
	if rec.Kind != gate.KindGate || rec.Frozen || len(rec.Constant) > 0 {
		return rec, false, nil
	}
	m, err := snapshot.ReadVersionManifest(ctx, b, model, rec.Version)
	if err != nil {
		return rec, false, err
	}
	if !delta.Wanted(&m.Spec.Gate) {
		return rec, false, nil
	}
	newer, err := registry.VersionsAfter(ctx, b, model, rec.Version)
	for _, n := range newer {
		d, err := registry.ReadDecision(ctx, b, model, n)
		if err == nil && d.Decision != tidemill.Published {
			return rec, false, nil
		}
		if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
			return rec, false, err
		}
	}
	return rec, err == nil, err
}
