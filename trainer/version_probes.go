package trainer

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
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

// addProbeRows adds the job's probe rows to a version, along with the version's predictions for them. It waits while the
// scoring process is not ready, because the gate publishes no version without probe rows. It gives up with the
// scorer's error once later snapshots than m pile up.
func (o *versionMaker) addProbeRows(ctx context.Context, m *snapshot.Manifest, files *snapshot.VersionFiles) error {
	if o.probes == nil {
		return nil
	}
	rows, err := predict.DecodeRows(o.probes)
	if err != nil {
		return err
	}
	defer rows.Release()
	var givenUp error
	err = o.r.retry(ctx, "predict a version's probe rows", func() error {
		probes, err := o.predictProbeRows(files, rows)
		switch {
		case err == nil:
			files.Probes = probes
		case !wire.IsTransient(err): // the gate rejects a version that does not load
		case o.shouldSkipQueuedSnapshot(m) || o.queueLength() > mostQueued:
			givenUp = err
		default:
			return err
		}
		return nil
	})
	return cmp.Or(err, givenUp)
}

// predictProbeRows returns the probe rows that a version can predict, with its predictions.
func (o *versionMaker) predictProbeRows(files *snapshot.VersionFiles, rows arrow.RecordBatch) (probes snapshot.Probes, err error) {
	m, err := predict.LoadWithCrashIsolation(files, o.r.t.cfg.Isolator)
	if err != nil {
		return probes, err
	}
	defer m.Close()
	probes.Rows = o.probes
	fewer, err := m.DropNonFiniteRows(rows)
	if fewer != nil {
		defer fewer.Release()
		rows = fewer
		probes.Rows, err = predict.EncodeRows(fewer)
	}
	if err == nil {
		probes.Expected, err = m.PredictProbes(rows)
	}
	return probes, err
}
