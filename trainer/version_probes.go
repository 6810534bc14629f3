package trainer

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/snapshot"
)

// choose reads the probe rows of all versions to come, unless there are some. They lie before cut, and the topic
// may drop them once the snapshot at cut is dealt with.
func (o *offerer) choose(ctx context.Context, cut tidemill.Cut) error {
	if o.probes != nil {
		return nil
	}
	err := retry.Read(ctx, o.log, "read rows to compare answers on", func() (err error) {
		o.probes, err = predict.FirstRows(ctx, o.r.t.cfg.Source, o.r.model.Load(), o.r.start(), cut)
		if err == nil && o.probes == nil { // a warm start has trained no rows of its own yet
			o.probes, err = predict.FirstRows(ctx, o.r.t.cfg.Source, o.r.model.Load(), make(tidemill.Cut, len(cut)), cut)
		}
		return err
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil { // the next snapshot may have some
		o.log.Warn("there are no rows yet to compare answers on", "err", err)
	}
	return nil
}

// probe gives a version its probe rows, those of the versions before it, and its answers.
func (o *offerer) probe(files *snapshot.VersionFiles) error {
	if o.probes == nil {
		return nil
	}
	m, err := predict.LoadIn(files, o.r.t.cfg.Isolator)
	if err != nil {
		return nil // the gate will find the same
	}
	defer m.Close()
	rows, err := predict.DecodeRows(o.probes)
	if err != nil {
		return err
	}
	defer rows.Release()
	want, err := m.NewScorer().Predict(nil, rows)
	if err != nil {
		return nil
	}
	files.Probes = snapshot.Probes{Rows: o.probes, Expected: want}
	return nil
}
