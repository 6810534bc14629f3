package evaluator

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// CountUnseenOffsets returns the number of offsets of the job's topic that follow a version's training rows.
func (l *OpenedTopic) CountUnseenOffsets(v *tidemill.Version) int64 {
	return l.Info.Next.Rows() - l.firstUnseenOffsets(v).Rows()
}

func (l *OpenedTopic) firstUnseenOffsets(v *tidemill.Version) tidemill.Cut {
	return l.ClampCutToStoredRows(v.Cut.OfTopic(l.Info.Name, l.Info.Name, v.Origins))
}

// UnseenRowLimit bounds the rows of EvaluateUnseenRows.
const UnseenRowLimit = 100_000

// EvaluateUnseenRows is like EvaluateTopic for the job's topic l, but reads a bounded number of rows. Of more it takes the newest. For a
// job with windowed aggregates it takes the oldest ones, because newer rows need all rows before them to be replayed.
func (e *Evaluator) EvaluateUnseenRows(ctx context.Context, l *OpenedTopic) (*Evaluation, error) {
	if l.CountUnseenOffsets(&e.Version) <= UnseenRowLimit {
		return e.EvaluateTopic(ctx, e.Spec.Stream.Topic)
	}
	e.AddNote("these are only a part of the rows that the command reads")
	first := l.firstUnseenOffsets(&e.Version)
	from, to := follow.MoveOffsetsBack(first, l.Info.Next, UnseenRowLimit), l.Info.Next
	if windowed.KeepsStatePerKey(e.Spec) && !LeavesOutRecentRows(e.Spec, &e.Version) {
		from, to = first, follow.MoveOffsetsBack(first, l.Info.Next, max(0, l.CountUnseenOffsets(&e.Version)-UnseenRowLimit))
	}
	e.lenient = true
	e.applyLabelDelay(l.Info.Schema, from.Rows())
	return e.evaluateReplay(ctx, func(f rowset.Visitor) error { return e.ReplayTopic(ctx, l, warmUpRows, from, to, f) })
}
