package control

import (
	"context"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/jobs"
)

// A submit passes through six steps. Each result includes the one before it, so the receiver of a method shows what it can rely on.
//
//	open    openedJob     the topic, the snapshot of a warm start, and the model of a rival (submit_open.go)
//	infer   inferredJob   a spec in which nothing is left open (submit_infer.go)
//	check   checkedJob    a spec that compiles, with its graph (submit_check.go)
//	place   placedJob     lanes, offsets, cuts and device: the job's record (submit_place.go)
//	advise  notes         what the user may want to change (submit_advise.go)
//	create  SubmitStatus  the only step that writes (submit_create.go)

// SubmitSpec checks a spec against its topic and creates the job, which has the same name as its model. The error lists
// every problem with its location.
func (svc *Service) SubmitSpec(ctx context.Context, doc *spec.Document) (jobs.Status, error) {
	st, err := svc.SubmitFrom(ctx, doc, jobs.From{})
	return st.Status, err
}

// SubmitFrom is like SubmitSpec, but warm-starts the job from a snapshot. If state cannot be carried over, or would be
// dropped without from.Yes, it changes nothing and lists that state in an error that wraps tidemill.ErrInvalid.
func (svc *Service) SubmitFrom(ctx context.Context, doc *spec.Document, from jobs.From) (jobs.SubmitStatus, error) {
	if err := svc.awaitUpgrade(ctx); err != nil {
		return jobs.SubmitStatus{}, err
	}
	return svc.submit(ctx, doc, &jobs.Submission{From: from})
}

// submit implements SubmitFrom. Of sub, it reads From, RivalOf and FewVersions. After an error nothing is changed.
func (svc *Service) submit(ctx context.Context, doc *spec.Document, sub *jobs.Submission) (jobs.SubmitStatus, error) {
	if sub.RivalOf != "" && doc.Spec.Model == sub.RivalOf { // the user submitted an edited copy of the model's own job file
		doc.Change(func(s *tidemill.Spec) { s.Model = sub.RivalOf + rivalSuffix })
	}
	if zerofill.Wanted(doc.Spec) {
		return svc.submitWithZeroRows(ctx, doc, func() (jobs.SubmitStatus, error) { return svc.submitOnTopic(ctx, doc, sub) })
	}
	st, err := svc.submitOnTopic(ctx, doc, sub)
	if err != nil {
		return st, err
	}
	if note := svc.keepPipeForWindows(ctx, doc.Spec); note != "" {
		st.Notes = append(st.Notes, note)
	}
	return st, nil
}

// submitOnTopic creates a job that reads the topic in its spec as it is.
func (svc *Service) submitOnTopic(ctx context.Context, doc *spec.Document, sub *jobs.Submission) (jobs.SubmitStatus, error) {
	svc.awaitEndedJobCleanup(ctx, doc.Spec.Model)
	svc.submits.Lock()
	defer svc.submits.Unlock()
	outdated := doc.Outdated()
	opened, err := svc.open(ctx, doc, &submitOptions{from: sub.From, rivalOf: sub.RivalOf, fewVersions: sub.FewVersions}, nil)
	if err != nil {
		return jobs.SubmitStatus{}, err
	}
	defer opened.topic.Close()
	placed, err := opened.prepare(ctx)
	if err != nil {
		return jobs.SubmitStatus{}, err
	}
	st, err := placed.create(ctx)
	if err != nil {
		return jobs.SubmitStatus{}, err
	}
	st.Notes = append(outdated, st.Notes...)
	for _, n := range svc.inputs.Check(ctx, &placed.a, false).Notices {
		if n.Kind != jobs.NoticeRequests { // the requests are those of an earlier version
			st.Notes = append(st.Notes, n.What)
		}
	}
	return st, nil
}

// prepare runs the steps between open and create. It writes nothing.
func (j *openedJob) prepare(ctx context.Context) (*placedJob, error) {
	inferred, err := j.infer(ctx)
	if err != nil {
		return nil, err
	}
	checked, err := inferred.check(ctx)
	if err != nil {
		return nil, err
	}
	placed, err := checked.place(ctx)
	if err != nil {
		return nil, err
	}
	advice, err := placed.advise(ctx)
	placed.notes = append(placed.notes, advice...)
	return placed, err
}

// runUntilFirstError calls the steps in order, until one fails or ctx ends.
func runUntilFirstError(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// completeWithin is the time limit for the writes that complete or undo a command.
const completeWithin = 30 * time.Second

// contextIgnoringCancel returns a context for the writes that complete or undo a command. Cancelling the command does not interrupt them.
func contextIgnoringCancel(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), completeWithin)
}

// cleanupTimeout is how long a submit waits for an ended job of the same name to have its last version judged and its
// last dead letters written.
const cleanupTimeout = 30 * time.Second

// awaitEndedJobCleanup waits up to cleanupTimeout for the cleanup of an ended job to finish.
func (svc *Service) awaitEndedJobCleanup(ctx context.Context, job string) {
	if a, err := jobrecord.Read(ctx, svc.cfg.Records, job); err == nil && tidemill.JobOver(a.State) {
		svc.cfg.Leader.Idle(ctx, job, cleanupTimeout)
	}
}
