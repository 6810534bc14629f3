package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/jobs"
)

// resumeFailedJob lets a failed job continue from its last snapshot, in the same lineage. If the cause is still there, the job fails again.
func (svc *Service) resumeFailedJob(ctx context.Context, job string, budget tidemill.BadBudget) (jobs.Status, error) {
	svc.awaitEndedJobCleanup(ctx, job)
	if err := svc.resetFailedJobToSubmitted(ctx, job, budget); err != nil {
		return jobs.Status{}, err
	}
	err := svc.waitUntil(ctx, func() (bool, error) {
		now, err := svc.readJobRecord(ctx, job)
		return now.State != tidemill.JobSubmitted, err
	})
	if err != nil && ctx.Err() != nil {
		return jobs.Status{}, fmt.Errorf("job %q is resumed, and waits for nodes to train it: %w", job, tidemill.ErrUnavailable)
	}
	if err != nil {
		return jobs.Status{}, err
	}
	return svc.Status(ctx, job)
}

// resetFailedJobToSubmitted puts the record of a failed job back into state submitted. Workers and parameter servers ignore that state, so they do not act on
// the old owners and generation before the trainer has rewound the job.
func (svc *Service) resetFailedJobToSubmitted(ctx context.Context, job string, budget tidemill.BadBudget) error {
	svc.submits.Lock()
	defer svc.submits.Unlock()
	e, err := svc.cfg.Records.Get(ctx, wire.JobPrefix+job)
	if err != nil {
		return err
	}
	a, err := jobrecord.Decode(e.Value)
	if err != nil {
		return fmt.Errorf("the record of job %q: %w", job, err)
	}
	if a.State != tidemill.JobFailed {
		return nil // a concurrent command has already resumed the job
	}
	if !svc.cfg.Leader.Idle(ctx, job, 0) {
		return fmt.Errorf("the last versions or bad rows of job %q are still being processed; resume it later: %w", job, tidemill.ErrNotReady)
	}
	if err := svc.checkRivalCanResume(ctx, &a); err != nil {
		return err
	}
	if err := svc.retainRowsForResume(ctx, &a); err != nil {
		return err
	}
	reason := a.Reason
	a.State, a.Reason = tidemill.JobSubmitted, ""
	a.Pardon.Resumed++
	if !budget.IsZero() {
		a.Pardon.MaxBadRows = budget
	}
	value, err := json.Marshal(&a)
	if err != nil {
		return err
	}
	revision, err := svc.cfg.Records.Update(ctx, e.Key, value, e.Revision)
	if err != nil {
		return err
	}
	svc.logEvent(ctx, job, tidemill.JobSubmitted, "resumed after it failed: "+reason)
	svc.cfg.Leader.TakeUp(ctx, job, revision)
	return nil
}

// checkRivalCanResume returns an error if a failed rival job cannot resume competing with its model, because jobs submitted
// since the failure have taken its place or conflict with it.
func (svc *Service) checkRivalCanResume(ctx context.Context, a *tidemill.Assignment) error {
	if a.RivalOf == "" {
		return nil
	}
	all, err := jobrecord.ReadAll(ctx, svc.cfg.Records)
	if err != nil {
		return err
	}
	rivals := 0
	for i := range all {
		switch b := &all[i]; {
		case !b.Competes():
		case b.Job == a.RivalOf || b.RivalOf == a.Job:
			return tidemill.Invalid("job %s cannot be a rival of %s again while %s is a rival of %s", "cancel job "+b.Job+" first", a.Job, a.RivalOf, b.Job, b.RivalOf)
		case b.RivalOf == a.RivalOf:
			rivals++
		}
	}
	if rivals >= maxRivals {
		return tidemill.Invalid("model %q has %d other rivals by now", "cancel or delete one of them: tidemill rivals "+a.RivalOf, a.RivalOf, rivals)
	}
	return nil
}

// retainRowsForResume keeps the stream from dropping the rows after a failed job's last snapshot. It returns an error if they are
// already gone.
func (svc *Service) retainRowsForResume(ctx context.Context, a *tidemill.Assignment) error {
	chain, err := snapshot.ManifestChain(svc.cfg.Bucket, a.Job)
	if err != nil {
		return err
	}
	_, last, err := snapshot.LatestRecordNumber(ctx, chain)
	if err != nil {
		return err
	}
	cut, remedy := a.Cut, "submit the job again"
	if last != nil && last.Lineage == a.Lineage {
		cut, remedy = last.Cut, fmt.Sprintf("continue without them: tidemill submit JOB.yaml --from %s/%d", a.Job, last.Number)
	}
	name := a.Spec.Stream.Topic
	topic, err := source.OpenSpecTopic(ctx, svc.cfg.Source, &a.Spec.Stream)
	if err != nil {
		return err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return err
	}
	if a.Identity != "" && info.Identity != a.Identity {
		return tidemill.Invalid("job %s needs the rows of topic %q, which was deleted and made again", remedy, a.Job, name)
	}
	err = topic.Retain(ctx, a.Job, cut.OfTopic(name, name, a.Origins))
	if errors.Is(err, tidemill.ErrNotFound) {
		return tidemill.Invalid("job %s needs rows that topic %q has dropped: %v", remedy, a.Job, name, err)
	}
	return err
}
