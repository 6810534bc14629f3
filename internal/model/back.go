package model

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/windowed"
)

// clockRows is the number of rows whose median event time estimates the time at a position in the log.
const clockRows = 255

// WindowBack returns the position from which partition p must be read so that the rows from the given offset on have
// complete windows. The result is not below the argument first. slack is the allowed lateness of rows, in milliseconds.
// The search uses event times, because rows from files may have been appended at any time.
func WindowBack(ctx context.Context, topic source.Topic, p int, first, offset int64, plan *windowed.Plan, slack int64) (int64, error) {
	clock := func(from int64) (int64, bool, error) {
		var times []int64
		for b, err := range source.ScanHead(ctx, topic, p, tidemill.Range{First: from, Next: offset}, clockRows, clockRows) {
			if err != nil {
				return 0, false, err
			}
			times = append(times, plan.Times(nil, b.Rows)...)
		}
		times = slices.DeleteFunc(times, func(t int64) bool { return t == feature.NoTime })
		if len(times) == 0 {
			return 0, false, nil
		}
		slices.Sort(times)
		return times[len(times)/2], true, nil
	}
	if offset <= first {
		return offset, nil
	}
	if !plan.Timed() {
		return max(first, offset-plan.RowsBack()), nil
	}
	now, known, err := clock(max(first, offset-clockRows))
	if err != nil || !known {
		return first, err
	}
	// Both future rows and the rows in their windows may be late, so slack counts twice. A window can also extend up to
	// one tile beyond its length.
	least := now - 2*slack - plan.Longest().Milliseconds()*5/4
	for back := max(4*clockRows, plan.RowsBack()); ; back *= 2 {
		from := max(first, offset-back)
		if from == first {
			return first, nil
		}
		then, known, err := clock(from)
		if err != nil {
			return first, err
		}
		if known && then < least {
			return from, nil
		}
	}
}
