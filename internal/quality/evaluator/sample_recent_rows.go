package evaluator

import (
	"context"
	"math/bits"
	"math/rand/v2"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

const (
	// The function SampleRecentRows draws its sample from at most recentRows rows. It uses fewer rows if these would hold more
	// than recentValues values in total.
	recentRows, recentValues = 100_000, 8_000_000
	// warmUpRows is the number of earlier rows that are read to fill the windowed aggregates if no snapshot provides
	// them.
	warmUpRows = 1 << 20
	// SampleRows is the size of the sample that SampleRecentRows returns. It is a power of two.
	SampleRows = 64
)

// RoundCutForSampling rounds a version's topic offsets down, so that consecutive versions of a running job get the same sample
// from SampleRecentRows. The offsets move by at most an eighth of the rows that SampleRecentRows draws from.
func RoundCutForSampling(cut tidemill.Cut) tidemill.Cut {
	out := cut.Clone()
	for p, next := range cut {
		if step := min(next, int64(recentRows/len(cut))) / 8; step > 1 {
			out[p] -= next % (1 << (bits.Len64(uint64(step)) - 1))
		}
	}
	return out
}

// SampleRecentRows returns up to SampleRows rows, spread evenly over the newest rows of the job's topic before a cut. If the topic holds too few
// rows before the cut, they come from its end. The rows have their windowed aggregates, and only the columns that features read.
//
// Every prefix of the sample is spread evenly too. The same rows give the same sample. It is nil if the topic has no usable row; otherwise
// the caller releases it.
func (r *Replay) SampleRecentRows(ctx context.Context, features *feature.Plan, cut tidemill.Cut) (arrow.RecordBatch, error) {
	l, err := r.OpenTopic(ctx, r.Spec.Stream.Topic)
	if err != nil {
		return nil, err
	}
	defer l.Topic.Close()
	to := l.ClampCutToStoredRows(cut)
	if to.Rows()-l.Info.First.Rows() < SampleRows {
		to = l.Info.Next
	}
	from := follow.MoveOffsetsBack(l.Info.First, to, int64(min(recentRows, max(2048, recentValues/l.Info.Schema.NumFields()))))
	var (
		kept   []arrow.RecordBatch
		refs   []rows.RowRef
		chance = rand.New(rand.NewPCG(1, 2))
		// Rows are subsampled while they are read, so that long texts take little memory.
		share = min(1, 128*SampleRows/float64(max(1, to.Rows()-from.Rows())))
	)
	defer func() { rows.ReleaseAll(kept) }()
	err = r.ReplayTopic(ctx, l, warmUpRows, from, to, func(batch arrow.RecordBatch) error {
		return visitExceptBadRows(batch, features.Check(batch, false), func(good arrow.RecordBatch) error {
			var chosen []rows.RowRef
			for i := range int32(good.NumRows()) { //nolint:gosec // a batch's row count fits an int32
				if chance.Float64() < share {
					refs = append(refs, rows.RowRef{Batch: int32(len(kept)), Row: int32(len(chosen))}) //nolint:gosec // both counts are at most recentRows
					chosen = append(chosen, rows.RowRef{Row: i})
				}
			}
			if len(chosen) == 0 {
				return nil
			}
			needed := features.Only(good, nil)
			defer needed.Release()
			part, err := rows.GatherFromBatches([]arrow.RecordBatch{needed}, chosen, nil)
			if err == nil {
				kept = append(kept, part)
			}
			return err
		})
	})
	if err != nil || len(refs) == 0 {
		return nil, err
	}
	// Pick one random row from each of SampleRows equal ranges, so that a cycle in the rows cannot match the sample's
	// spacing. The ranges are visited in bit-reversed order.
	var sample []rows.RowRef
	for k := range uint64(SampleRows) {
		stretch := int(bits.Reverse64(k) >> (64 - bits.Len(SampleRows-1))) //nolint:gosec // the result is below SampleRows
		if lo, hi := stretch*len(refs)/SampleRows, (stretch+1)*len(refs)/SampleRows; hi > lo {
			sample = append(sample, refs[lo+chance.IntN(hi-lo)])
		}
	}
	return rows.GatherFromBatches(kept, sample, nil)
}
