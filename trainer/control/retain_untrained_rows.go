package control

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// holdTries is the number of attempts that a submit makes to retain the rows of a topic that keeps dropping them.
const holdTries = 10

// retainUntrainedRows keeps the stream from dropping rows that the job has not trained. A topic with a retention limit may have dropped its oldest rows
// since findStartOffsets. A job that names no offsets and continues no other job then begins at the oldest row that is left.
func (j *placedJob) retainUntrainedRows(ctx context.Context) error {
	if j.plan == nil { // an earlier job of this name may have left its hold, and moving that would count the rows in between as read
		if err := j.topic.Retain(ctx, j.a.Job, nil); err != nil {
			return err
		}
	}
	// Retain already fails for rows that the stream is about to delete, while Info may still list them. So retry with
	// back-off.
	wait := retry.Backoff{First: 10 * time.Millisecond, Most: time.Second}
	for try := 1; ; try++ {
		err := j.topic.Retain(ctx, j.a.Job, j.a.Cut)
		if !errors.Is(err, tidemill.ErrNotFound) || j.offsets || j.plan != nil || try == holdTries || !wait.Wait(ctx) {
			return err
		}
		if err := j.startAfterDroppedRows(ctx); err != nil {
			return err
		}
	}
}

// startAfterDroppedRows advances the job's start offsets past the rows that the topic has dropped. It also advances the job's end
// if that lies among these rows.
func (j *placedJob) startAfterDroppedRows(ctx context.Context) error {
	now, err := j.topic.Info(ctx)
	if err != nil {
		return err
	}
	s := j.doc.Spec
	for _, cut := range []tidemill.Cut{s.Stream.Offsets, s.Train.End, s.Train.Backlog, j.info.Next} {
		for p := range min(len(cut), len(now.First)) {
			cut[p] = max(cut[p], now.First[p])
		}
	}
	return j.writeRecord(ctx)
}

// backfillMissingWindows computes the windowed aggregates that a warm start lacks. It reads rows that no job holds, so it starts again if
// the topic drops some meanwhile.
func (j *placedJob) backfillMissingWindows(ctx context.Context) ([]string, error) {
	info := j.info
	for try := 1; ; try++ {
		notes, err := j.svc.backfillWindows(ctx, &j.a, j.topic, info, j.plan)
		if err == nil || try == holdTries {
			return notes, err
		}
		now, infoErr := j.topic.Info(ctx)
		if infoErr != nil || slices.Equal(now.First, info.First) {
			return nil, err
		}
		info = now
	}
}
