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

// EvaluateUnseenRows evaluates the version on at most about limit rows of the job's topic l that it was not trained on. It takes the newest
// such rows. For a job with windowed aggregates it takes the oldest ones, because newer rows need all rows before them to be replayed.
func (e *Evaluator) EvaluateUnseenRows(ctx context.Context, l *OpenedTopic, limit int64) (*Evaluation, error) {
	first := l.firstUnseenOffsets(&e.Version)
	from, to := follow.MoveOffsetsBack(first, l.Info.Next, limit), l.Info.Next
	if windowed.KeepsStatePerKey(e.Spec) {
		from, to = first, follow.MoveOffsetsBack(first, l.Info.Next, max(0, l.CountUnseenOffsets(&e.Version)-limit))
	}
	e.lenient = true
	return e.evaluateReplay(ctx, func(f rowset.Visitor) error { return e.ReplayTopic(ctx, l, warmUpRows, from, to, f) })
}
