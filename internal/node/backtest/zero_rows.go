package backtest

import (
	"context"
	"path/filepath"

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
		default:
			def.Kept = append(def.Kept, own.Kept...)
		}
	}
	if owner == "" {
		return false, nil
	}
	if r.join != nil {
		return false, tidemill.Invalid("%s has series.missing, which does not work with a label join", "backtest it on rows that have their labels", owner)
	}
	sparse := r.history
	src := sparse.Set(filepath.Base(sparse.source.Name)).WithZeroRows(def, r.cfg.Tables, r.report.AddNote)
	clock := sparse.clock
	clock.Time, clock.Columns = def.Time, def.Columns
	filled, err := readPastRows(ctx, src, clock, timeNeeded, func(rows int64) { r.cfg.Progress(rows, 0) })
	if err != nil {
		return false, err
	}
	r.history = filled
	sparse.Close()
	if def.Sum {
		if filled.Rows() == 0 {
			return false, tidemill.Invalid("%s has no complete step of %s", "use a longer history", src.Name, def.Step)
		}
		r.schema = filled.Schema()
		return true, nil
	}
	return filled.Rows() > sparse.Rows(), nil
}
