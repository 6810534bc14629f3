package rows

import (
	"cmp"
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// runRows is the number of rows in which LabelRuns looks for runs.
const runRows = 500_000

// MeasureEqualLabelRuns measures the runs of equal labels in the last rows before a cut.
func (r *Reader) MeasureEqualLabelRuns(ctx context.Context, end tidemill.Cut) (gate.LabelRuns, error) {
	type placed struct{ at, label float32 } // at is the row's position in its partition's range, from 0 to 1
	var (
		all []placed
		in  engine.Inputs
	)
	ranges := make([]tidemill.Range, r.Parts)
	for p, first := range follow.MoveOffsetsBack(r.PadCutToPartitionCount(nil), r.PadCutToPartitionCount(end), runRows) {
		ranges[p] = tidemill.Range{First: first, Next: PartitionOffsetInCut(end, p)}
	}
	err := r.Scan(ctx, ranges, func(b tidemill.Batch) error {
		b = r.KeepUsableRows(b)
		defer b.Rows.Release()
		if err := r.plan.Labels(&in, b.Rows); err != nil {
			return err
		}
		rng := ranges[b.Partition]
		for i, label := range in.Labels[:b.Rows.NumRows()] {
			if len(in.Weights) == 0 || in.Weights[i] > 0 {
				all = append(all, placed{float32(b.Offset(i)+1-rng.First) / float32(rng.Next-rng.First), label})
			}
		}
		return nil
	})
	if err != nil {
		return gate.LabelRuns{}, err
	}

	// Interleaving the partitions evenly comes close to the order in which their rows arrived.
	slices.SortStableFunc(all, func(a, b placed) int { return cmp.Compare(a.at, b.at) })
	var runs gate.LabelRuns
	for i, row := range all {
		if i > 0 && row.label != all[i-1].label {
			runs = gate.LabelRuns{Longest: max(runs.Longest, runs.Run)}
		}
		runs.Run++
	}
	return runs, nil
}
