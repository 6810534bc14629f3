package trainer

import (
	"context"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// chooseProbes reads the probe rows for all future versions, unless it has them already. The rows lie before cut, so
// the topic may drop them once the snapshot m, which is at that cut, has been processed.
func (o *versionMaker) chooseProbes(ctx context.Context, m *snapshot.Manifest, cut tidemill.Cut) error {
	if o.probes != nil {
		return nil
	}
	if isTrainedGraph(m) { // no row may lie before its cut, so any row will do
		cut = slices.Repeat(tidemill.Cut{math.MaxInt64}, len(cut))
	}
	err := retry.DoRead(ctx, o.log, "read the probe rows", func() (err error) {
		o.probes, err = predict.SampleProbeRows(ctx, o.r.t.cfg.Source, o.r.model.Load(), o.r.initialCut(), cut)
		if err == nil && o.probes == nil { // a warm start has trained no rows of its own yet
			o.probes, err = predict.SampleProbeRows(ctx, o.r.t.cfg.Source, o.r.model.Load(), make(tidemill.Cut, len(cut)), cut)
		}
		return err
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil { // the next snapshot tries again
		o.log.Warn("cannot read probe rows yet, so the version's predictions cannot be checked against the trainer's", "err", err)
	}
	return nil
}

// addProbeRows adds the job's probe rows to a version, along with the version's predictions for them.
func (o *versionMaker) addProbeRows(files *snapshot.VersionFiles) error {
	if o.probes == nil {
		return nil
	}
	m, err := predict.LoadWithCrashIsolation(files, o.r.t.cfg.Isolator)
	if err != nil {
		return nil // the gate rejects a version that does not load
	}
	defer m.Close()
	rows, err := predict.DecodeRows(o.probes)
	if err != nil {
		return err
	}
	defer rows.Release()
	want, err := m.PredictProbes(rows)
	if err != nil {
		return nil
	}
	files.Probes = snapshot.Probes{Rows: o.probes, Expected: want}
	return nil
}
