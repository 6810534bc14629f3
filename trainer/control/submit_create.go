package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// create writes the job. If that fails, it releases what it has retained for the job.
func (j *placedJob) create(ctx context.Context) (jobs.SubmitStatus, error) {
	from, err := j.writeFirstState(ctx)
	if err == nil && j.a.Snapshot == 0 { // once a first snapshot is committed, create the job even after a cancellation
		err = ctx.Err()
	}
	ctx, stop := contextIgnoringCancel(ctx)
	defer stop()
	if err == nil {
		err = j.publish(ctx)
	}
	if err != nil {
		j.releaseUnlessCreated(ctx)
		return jobs.SubmitStatus{}, err
	}
	a := &j.a
	st := jobs.SubmitStatus{From: from, Notes: j.notes, Status: jobs.Status{
		Job: a.Job, Model: a.Spec.Model, Topic: a.Spec.Stream.Topic, State: tidemill.JobSubmitted,
		Snapshot: a.Snapshot, Cut: a.Cut, Examples: a.Examples, SnapshotExamples: a.Examples, Choice: a.Spec.Choice,
	}}
	if j.plan != nil {
		st.Carried = j.plan.Items
	}
	return st, nil
}

// writeFirstState retains the job's rows and tables, and writes its first snapshot if it does not start from scratch. It returns the
// origin of a warm start, or nil.
func (j *placedJob) writeFirstState(ctx context.Context) (from *jobs.Ancestor, err error) {
	if err := runUntilFirstError(ctx, j.requestUnknownRows, j.retainUntrainedRows, j.holdTablesOfJob, j.storeGraphWithoutRows); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if j.trained.warmStart != nil {
		return nil, j.writeTrainedGraphSnapshot(ctx)
	}
	return j.writeWarmStartSnapshot(ctx)
}

// publish writes the job's record, at which the trainer takes the job up.
func (j *placedJob) publish(ctx context.Context) error {
	a, created := &j.a, time.Now() // before any event of the trainer
	if err := j.svc.createJobRecord(ctx, *a); err != nil {
		return err
	}
	// The uploaded files may have been garbage-collected before the record referred to them (see snapshot.DeleteUnusedGraphs).
	files := j.files
	if j.graph != nil {
		files = append(files, j.graph)
	}
	for _, data := range files {
		if _, err := snapshot.WriteGraph(ctx, j.svc.cfg.Bucket, data); err != nil {
			return err
		}
	}
	what := fmt.Sprintf("reads topic %s from %v", a.Spec.Stream.Topic, a.Cut)
	jobrecord.LogAndAppendEventAt(ctx, j.svc.log, j.svc.cfg.Bucket, a.Job, jobrecord.Event{At: created, Kind: "submitted", What: what})
	if j.repeats != "" { // so that the job's status can show it later
		jobrecord.RecordRepeats(ctx, j.svc.log, j.svc.cfg.Bucket, a.Job, j.repeats)
	}
	return nil
}

// releaseUnlessCreated releases the rows and tables of a job that was refused. A write that reported an error may still have created it.
func (j *placedJob) releaseUnlessCreated(ctx context.Context) {
	if j.svc.checkNameFree(ctx, j.a.Job) != nil {
		return
	}
	if err := j.topic.Retain(ctx, j.a.Job, nil); err != nil {
		j.svc.log.Warn("the rows of a refused job are still held", "job", j.a.Job, "err", err)
	}
	if err := j.svc.releaseTablesWithoutModel(ctx, j.a.Job); err != nil {
		j.svc.log.Warn("the tables of a refused job are still held", "job", j.a.Job, "err", err)
	}
}

// writeWarmStartSnapshot writes the first snapshot of a warm-started job, derived from its origin's snapshot.
func (j *placedJob) writeWarmStartSnapshot(ctx context.Context) (*jobs.Ancestor, error) {
	if j.plan == nil {
		return nil, nil
	}
	if j.continuesSnapshotStream() {
		if err := j.svc.inheritExtraTopics(ctx, &j.a, j.origin, j.info.Next); err != nil {
			return nil, err
		}
	}
	notes, err := j.backfillMissingWindows(ctx)
	if err != nil {
		return nil, err
	}
	j.notes = append(j.notes, notes...)
	first, err := j.svc.writeFirstSnapshot(ctx, &j.a, j.origin, j.label, j.plan)
	if err != nil {
		return nil, err
	}
	return first.Ancestor, nil
}

// createJobRecord stores the record of a new job. An ended job of the same name is replaced, and the new job becomes another
// lineage of the same model. It returns tidemill.ErrExists if a job of that name has not ended.
func (svc *Service) createJobRecord(ctx context.Context, a tidemill.Assignment) error {
	a.State = tidemill.JobSubmitted
	value, err := json.Marshal(&a)
	if err != nil {
		return err
	}
	key := wire.JobPrefix + a.Job
	revision, err := svc.cfg.Records.Create(ctx, key, value)
	if errors.Is(err, tidemill.ErrExists) {
		e, err := svc.cfg.Records.Get(ctx, key)
		if err != nil {
			return err
		}
		was, err := jobrecord.Decode(e.Value)
		if err != nil {
			return fmt.Errorf("the record of job %q: %w", a.Job, err)
		}
		if !tidemill.JobOver(was.State) || !svc.cfg.Leader.Idle(ctx, a.Job, 0) {
			return errNameTaken(a.Job, was.State)
		}
		// Continue the sequence and generation numbers, so that a process that holds the old record recognizes this one
		// as newer.
		a.Seq, a.Generation = was.Seq, was.Generation
		if value, err = json.Marshal(&a); err != nil {
			return err
		}
		if revision, err = svc.cfg.Records.Update(ctx, key, value, e.Revision); err != nil {
			return err
		}
	} else if err != nil {
		return err
	}
	svc.cfg.Leader.TakeUp(ctx, a.Job, revision)
	return nil
}

// checkNameFree returns nil if a job of this name can be created, that is, if the name is unused or its job has ended.
func (svc *Service) checkNameFree(ctx context.Context, job string) error {
	if p, err := svc.pipeStatus(ctx, job); err == nil {
		return fmt.Errorf("there is a pipe %s, which is %s; choose another model name: %w", job, p.State, tidemill.ErrExists)
	}
	a, err := jobrecord.Read(ctx, svc.cfg.Records, job)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil
	}
	if err == nil && (!tidemill.JobOver(a.State) || !svc.cfg.Leader.Idle(ctx, job, 0)) {
		err = errNameTaken(job, a.State)
	}
	return err
}

func errNameTaken(job, state string) error {
	if tidemill.JobOver(state) {
		return fmt.Errorf("job %[1]q is %[2]s, but its last versions are still being judged; submit it again after: tidemill job %[1]s wait --state %[2]s: %[3]w", job, state, tidemill.ErrExists)
	}
	return fmt.Errorf("job %q is %s; cancel it or choose another model name: %w", job, state, tidemill.ErrExists)
}
