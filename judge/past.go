package judge

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/windowed"
)

// This file is about columns that remember. The judge makes them as the worker does: from what the job remembered at a cut, and the
// rows after it. With each version's own memory the younger one would win by its age.

// wholeRows is how many rows before those that are wanted are read of a partition where no snapshot says what was remembered.
const wholeRows = 1 << 20

// windowsAt returns where reading has to begin for the rows from a cut on to have their columns, and what is remembered there. first is
// where the topic begins.
func (r *run) windowsAt(ctx context.Context, from, first tidemill.Cut) (tidemill.Cut, []*windowed.Pages, error) {
	if r.memory == nil {
		return from, nil, nil
	}
	return r.windowsOf(ctx, r.trained, r.memory, false, from, first)
}

// windowsOf is windowsAt for the columns of any job. With merged the first pages are those of all partitions.
func (r *run) windowsOf(ctx context.Context, job string, memory *windowed.Plan, merged bool, from, first tidemill.Cut) (tidemill.Cut, []*windowed.Pages, error) {
	start := from.Clone()
	past, err := model.ReadPast(ctx, r.j.cfg.Bucket, job, memory, merged, from)
	if err != nil {
		return nil, nil, err
	}
	pages := make([]*windowed.Pages, len(start))
	for p := range start {
		if start[p] = max(0, from[p]-wholeRows); past != nil && p < len(past.Cut) {
			start[p] = past.Cut[p]
		}
		if past != nil && p < len(past.Pages) {
			pages[p] = past.Pages[p]
		} else if p == 0 || !merged {
			pages[p] = memory.Pages(1 << 26)
		}
		if start[p] < first[p] {
			r.log.Warn("rows that columns remember have been dropped", "partition", p, "from", start[p], "to", first[p])
			start[p] = first[p]
		}
	}
	return start, pages, nil
}

// remember gives a piece that was read its columns.
func (r *run) remember(b tidemill.Batch) (tidemill.Batch, error) {
	if r.past == nil { // it has none, or they came with it
		return b, nil
	}
	return r.memory.Follow(r.plan, r.past[b.Partition], b)
}
