package pipe

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// checkpointer periodically saves a pipe's progress, and lets the source drop the rows that the pipe no longer needs.
type checkpointer struct {
	r    *pipeRunner
	from source.Topic

	saved      tidemill.Cut // position of the last checkpoint
	savedAt    time.Time
	released   tidemill.Cut // checkpoint for which the retained rows were last updated
	releasedAt time.Time
	reread     tidemill.Cut // windowSet.neededFrom at that update
	kept       tidemill.Cut // the offsets from which the source retains rows
}

// runIfDue writes a checkpoint and updates the retained rows, if these are due.
func (k *checkpointer) runIfDue(ctx context.Context) error {
	r := k.r
	r.mu.Lock()
	cut, plans, space := r.cut.Clone(), r.windows.plans(), r.spaceUse()
	r.mu.Unlock()
	if time.Since(k.savedAt) >= checkpointEvery && !slices.Equal(cut, k.saved) {
		k.savedAt = time.Now()
		switch err := r.checkpoint(ctx, "", ""); {
		case errors.Is(err, errGone), errors.Is(err, tidemill.ErrNotFound):
			return errGone
		case err != nil:
			r.log.Warn("could not save the pipe's position", "err", err)
			return nil
		}
		k.saved = cut
	}
	reread := r.windows.neededFrom(len(cut))
	if (slices.Equal(k.saved, k.released) && slices.Equal(reread, k.reread)) || k.saved == nil || time.Since(k.releasedAt) < releaseInterval(space) {
		return nil
	}
	k.releasedAt, k.reread = time.Now(), reread
	if err := k.releaseRows(ctx, plans); err != nil {
		r.log.Warn("could not update the rows that the stream retains for the pipe", "err", err)
	}
	return nil
}

// releaseInterval returns how often a pipe updates the rows that it retains. Finding the start of a window reads rows, so a pipe
// that keeps rows for long does so less often.
func releaseInterval(space wire.PipeSpace) time.Duration {
	return min(time.Minute, max(checkpointEvery, time.Duration(space.HoldMillis)*time.Millisecond/10))
}

// releaseRows lets the stream drop the rows that a restart at the last checkpoint would not read.
func (k *checkpointer) releaseRows(ctx context.Context, plans []*windowed.Plan) error {
	r := k.r
	needed, err := r.oldestNeededOffsets(ctx, k.from, r.agreed.resumeCut(k.saved), plans)
	if err == nil && !slices.Equal(needed, k.kept) {
		err = k.from.Retain(ctx, r.rec.Name, needed)
	}
	if err == nil && r.joiner != nil {
		err = r.joiner.retainLabelsForResume(ctx, k.saved)
	}
	if err == nil {
		k.released, k.kept = k.saved, needed
	}
	return err
}

// oldestNeededOffsets returns the oldest offsets that the pipe would need to rebuild its windowed aggregates if it restarted at cut.
// The window lengths of the plans add up: each window extends back from the start of the previous one.
func (r *pipeRunner) oldestNeededOffsets(ctx context.Context, from source.Topic, cut tidemill.Cut, plans []*windowed.Plan) (tidemill.Cut, error) {
	if len(plans) == 0 {
		return cut, nil
	}
	info, err := from.Info(ctx)
	if err != nil {
		return nil, err
	}
	cut = cut.Clone()
	topic := follow.NewJobTopic(from, info, r.rec.Reads.equivalentJobSpec())
	for p := range min(len(cut), len(info.First)) {
		for _, plan := range plans {
			if cut[p], err = topic.OldestNeededOffset(ctx, plan, p, info.First[p], cut[p]); err != nil {
				return nil, err
			}
		}
	}
	r.mu.Lock()
	exact := r.windows.neededFrom(len(cut))
	r.mu.Unlock()
	if exact != nil {
		cut = lowerCut(cut, exact.Max(info.First))
	}
	return cut, nil
}

// spaceUse describes how the pipe uses the stream's space. The caller holds mu.
func (r *pipeRunner) spaceUse() wire.PipeSpace {
	in, plans := &r.rec.Reads, r.windows.plans()
	s := wire.PipeSpace{Target: r.rec.Fills.Topic, Waits: len(plans) > 0 || in.Labels != nil || r.rec.Zeros != nil, EventMillis: r.eventMillis}
	if in.Stream.Kafka == nil {
		s.Source = in.Stream.Topic
	}
	for _, plan := range plans {
		if plan.Timed() {
			s.HoldMillis += follow.BackfillSpan(plan.Longest(), in.Time.MaxOutOfOrder).Milliseconds()
		}
	}
	if l := in.Labels; l != nil {
		s.HoldMillis += (l.Within + in.Time.MaxOutOfOrder).Milliseconds()
		if l.Kafka == nil {
			s.Labels, s.LabelHoldMillis = l.Topic, (l.Within + 2*in.Time.MaxOutOfOrder + labelClockSkew).Milliseconds()
		}
	}
	if r.joiner != nil {
		s.EventMillis = r.joiner.eventClock()
	}
	return s
}
