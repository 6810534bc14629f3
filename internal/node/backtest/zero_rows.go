package backtest

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/zerofill"
)

// addZeroRows adds the rows of 0 to the history if a contender has series.missing, and reports whether there are any. All
// contenders are then trained and scored on them.
func (r *backtestRun) addZeroRows(ctx context.Context, entries []preparedContender) (added bool, err error) {
	var (
		def   zerofill.Definition
		owner string
	)
	for _, e := range entries {
		own := zerofill.DefinitionOf(e.spec)
		switch {
		case !zerofill.Wanted(e.spec):
		case owner == "":
			def, owner = own, e.name
		case !def.Equal(&own):
			return false, tidemill.Invalid("%s and %s have series.missing, and differ in their series, time or condition", "backtest them separately", owner, e.name)
		}
	}
	if owner == "" {
		return false, nil
	}
	if r.join != nil {
		return false, tidemill.Invalid("%s has series.missing, which does not work with a label join", "backtest it on rows that have their labels", owner)
	}
	sparse := r.history
	src := &Source{Name: sparse.source.Name, read: func(ctx context.Context, write func(arrow.RecordBatch) error) error {
		f, err := zerofill.New(def, write)
		if err != nil {
			return err
		}
		defer f.Release()
		now := time.Now().UnixMilli()
		if err := r.scanFirstRows(ctx, sparse.rows, func(rec arrow.RecordBatch, _ []int64) error { return f.Add(rec, now) }); err != nil {
			return err
		}
		if err := f.End(); err != nil {
			return err
		}
		return f.CheckOrder(sparse.source.Name)
	}}
	clock := sparse.clock
	clock.Time, clock.Columns = def.Time, def.Columns
	filled, err := readPastRows(ctx, src, clock, true, func(rows int64) { r.cfg.Progress(rows, 0) })
	if err != nil {
		return false, err
	}
	r.history = filled
	sparse.close()
	if filled.rows == sparse.rows {
		return false, nil
	}
	r.note("%d rows of 0 were added, because %s has series.missing: zero; all predictors are trained and scored on them", filled.rows-sparse.rows, owner)
	return true, nil
}
