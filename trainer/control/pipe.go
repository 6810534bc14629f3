package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/route"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/deadletter"
	"github.com/tidemill/tidemill/jobs"
)

// Pipes manages the jobs that have no model and fill topics. Package pipe runs them. The leading trainer accepts the
// same commands for pipes as for training jobs, so users need not distinguish them. Jobs and pipes share one namespace.
type Pipes interface {
	// Submit validates a statement and starts the pipe. It returns the pipe's status and notes for the user. The
	// callback free must return an error if the pipe's name is taken.
	Submit(ctx context.Context, o *wire.PipeOrder, free func(ctx context.Context, name string) error) (wire.PipeStatus, []string, error)
	List(ctx context.Context) ([]wire.PipeStatus, error)
	// Get returns a pipe's status. Like the other methods, it returns tidemill.ErrNotFound if the pipe does not exist.
	Get(ctx context.Context, name string) (wire.PipeStatus, error)
	// Set changes the state of a pipe that has not ended.
	Set(ctx context.Context, name, state, reason string) error
	// WriteUnknownLabels makes a label join write the rows whose label is unknown from now on, as labels.unknown does.
	WriteUnknownLabels(ctx context.Context, name string) error
	// Delete removes the record of an ended pipe. With dry, it only checks that the pipe can be deleted.
	Delete(ctx context.Context, name string, dry bool) error
}

// deletesPipe is the value of Deletion.Kind for a pipe.
const deletesPipe = "pipe"

var errNoPipes = fmt.Errorf("this trainer runs no pipes: %w", tidemill.ErrNotFound)

// pipeStatus returns a pipe's status, or tidemill.ErrNotFound if there is no pipe of this name.
func (svc *Service) pipeStatus(ctx context.Context, name string) (wire.PipeStatus, error) {
	if svc.cfg.Pipes == nil {
		return wire.PipeStatus{}, errNoPipes
	}
	return svc.cfg.Pipes.Get(ctx, name)
}

// listPipes returns the status of all pipes.
func (svc *Service) listPipes(ctx context.Context) ([]wire.PipeStatus, error) {
	if svc.cfg.Pipes == nil {
		return nil, nil
	}
	return svc.cfg.Pipes.List(ctx)
}

// setWindowSourceBeforeJoin makes replicas compute the job's windows from the events before their label join, if pipes fill the
// job's topic. Rows reach that topic only when their labels are settled, possibly days later.
func (j *inferredJob) setWindowSourceBeforeJoin(ctx context.Context) error {
	s := j.doc.Spec
	if !s.Remembers() {
		return nil
	}
	steps, notes, err := j.svc.pipesForReplicaWindows(ctx, s, j.info.Schema)
	if err != nil {
		return j.doc.ErrorAt("columns", err)
	}
	j.notes = append(j.notes, notes...)
	if len(steps) > 0 {
		j.doc.Change(func(s *tidemill.Spec) { s.Stream.Follow, s.Stream.Pipes = steps[0].Topic, steps })
	}
	return nil
}

// pipesForReplicaWindows returns the pipes that replicas apply for the windows of s, and notes for the user. It fails if replicas cannot
// compute the windows.
func (svc *Service) pipesForReplicaWindows(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema) (steps []tidemill.PipeStep, notes []string, err error) {
	pipes, err := svc.listPipes(ctx)
	if err != nil {
		return nil, nil, err
	}
	steps, err = route.FindPipes(s, schema, pipes)
	if err = cmp.Or(err, route.CheckNoLabelLeak(s, pipes)); err != nil {
		return nil, nil, err
	}
	if len(steps) > 0 && s.Stream.Follow == "" {
		notes = append(notes, fmt.Sprintf("rows reach topic %s only once their labels are final, so replicas follow topic %s to keep the windowed aggregates current (stream.follow)", s.Stream.Topic, steps[0].Topic))
	}
	return steps, notes, nil
}

// labelJoinInputTopic returns the input topic of the label join that fills the topic settled, or "" if no label join fills it.
func (svc *Service) labelJoinInputTopic(ctx context.Context, settled string) (string, error) {
	pipes, err := svc.listPipes(ctx)
	for i := range pipes {
		if p := &pipes[i]; p.Into == settled && p.Settles {
			return p.Topic, nil
		}
	}
	return "", err
}

// submitPipe starts a pipe.
func (svc *Service) submitPipe(ctx context.Context, s *jobs.Submission) (jobs.SubmitStatus, error) {
	if s.From.Name != "" {
		return jobs.SubmitStatus{}, tidemill.Invalid("a pipe cannot start from a snapshot", "leave --from out: a pipe that is submitted again continues where it ended")
	}
	if svc.cfg.Pipes == nil {
		return jobs.SubmitStatus{}, errNoPipes
	}
	if err := svc.awaitTables(ctx, s.YAML, s.File); err != nil {
		return jobs.SubmitStatus{}, err
	}
	st, notes, err := svc.startPipe(ctx, &wire.PipeOrder{SQL: s.YAML, File: s.File, UntilEnd: s.UntilEnd})
	if err != nil {
		return jobs.SubmitStatus{}, err
	}
	return jobs.SubmitStatus{Status: statusOfPipe(&st), Notes: notes}, nil
}

// startPipe starts a pipe, unless a job has its name.
func (svc *Service) startPipe(ctx context.Context, o *wire.PipeOrder) (wire.PipeStatus, []string, error) {
	svc.submits.Lock()
	defer svc.submits.Unlock()
	return svc.cfg.Pipes.Submit(ctx, o, func(ctx context.Context, name string) error {
		a, err := jobrecord.Read(ctx, svc.cfg.Records, name)
		if errors.Is(err, tidemill.ErrNotFound) {
			return nil
		}
		if err == nil {
			err = fmt.Errorf("there is a job %[1]s, which is %[2]s; give the pipe a name of its own, WITH (name = '%[1]s-rows'): %[3]w", name, a.State, tidemill.ErrExists)
		}
		return err
	})
}

// statusOfPipe converts a pipe's status into a job Status.
func statusOfPipe(s *wire.PipeStatus) jobs.Status {
	st := jobs.Status{
		Job: s.Name, Topic: s.Topic, State: s.State, Reason: s.Reason, Cut: s.Cut, Examples: s.Read, Trouble: s.Trouble,
		Pipe: &jobs.PipeStatus{Into: s.Into, Labels: s.Labels, Written: s.Written, Versions: s.Versions, Waiting: s.Waiting, OddLabels: s.Odd, NotNumbers: s.NotNumbers, LeftOut: s.LeftOut, Joins: s.Joins},
	}
	if len(s.Skipped) > 0 {
		st.Bad.Counts = s.Skipped
	}
	if n := s.Skipped[tidemill.BadDecode]; n > 0 {
		st.BadRows = n
		st.Bad.Topic, st.Bad.Letters = deadletter.TopicName(s.Name), n
	}
	for _, l := range s.Lag {
		st.Lag, st.Behind, st.Partitions = append(st.Lag, l), append(st.Behind, l.Rows), append(st.Partitions, s.Member)
	}
	return st
}

// addPipeStatuses adds the pipes to a list of job statuses, and sorts the list by name.
func addPipeStatuses(all []jobs.Status, around sharedStatusInputs) []jobs.Status {
	for i := range around.pipes {
		st := statusOfPipe(&around.pipes[i])
		st.Problems = problemsOf(&st, &problemListInputs{sharedStatusInputs: around})
		all = append(all, st)
	}
	slices.SortFunc(all, func(a, b jobs.Status) int { return strings.Compare(a.Job, b.Job) })
	return all
}

// setPipeState sets the state of a pipe, for example to paused, and returns its new status. The result done is false if
// there is no pipe of this name.
func (svc *Service) setPipeState(ctx context.Context, name, state, reason string) (st jobs.Status, done bool, err error) {
	if _, err := svc.pipeStatus(ctx, name); errors.Is(err, tidemill.ErrNotFound) {
		return st, false, nil
	} else if err != nil {
		return st, true, err
	}
	if err := svc.cfg.Pipes.Set(ctx, name, state, reason); err != nil {
		return st, true, err
	}
	now, err := svc.pipeStatus(ctx, name)
	st = statusOfPipe(&now)
	st.Problems = problemsOf(&st, &problemListInputs{})
	return st, true, err
}

// cancelJobLabelJoin cancels the pipe that a job's statement has created to join its labels or tables, and returns a note for the user.
// The pipe keeps running if something else needs its rows. With dry, nothing is cancelled.
func (svc *Service) cancelJobLabelJoin(ctx context.Context, job string, dry bool) (string, error) {
	a, err := svc.readJobRecord(ctx, job)
	if err != nil {
		return "", err
	}
	if pipe, err := svc.zeroRowsPipe(ctx, &a.Spec); pipe != nil && !tidemill.JobOver(pipe.State) {
		return fmt.Sprintf("pipe %[1]s keeps adding the rows of 0 for the models that read it. To end it: tidemill job %[1]s cancel", pipe.Name), err
	}
	name := sql.LabelJoinName(job)
	pipes, err := svc.listPipes(ctx)
	at := slices.IndexFunc(pipes, func(p wire.PipeStatus) bool {
		return p.Name == name && p.Into == a.Spec.Stream.Topic && (p.Labels != "" || len(p.Joins) > 0)
	})
	if at < 0 {
		return "", err
	}
	remove := fmt.Sprintf("tidemill delete job %[1]s, and tidemill delete topic %[1]s", name)
	if tidemill.JobOver(pipes[at].State) {
		return fmt.Sprintf("its pipe %s has ended. To remove the pipe and its rows: %s", name, remove), nil
	}
	reader, err := svc.describeTopicDependent(ctx, &a, pipes)
	switch {
	case err != nil:
		return "", err
	case reader != "":
		return fmt.Sprintf("its pipe %[1]s keeps running, because %[2]s. To end it: tidemill job %[1]s cancel", name, reader), nil
	case !dry:
		err = svc.cfg.Pipes.Set(ctx, name, tidemill.JobCancelled, "its job was deleted")
	}
	return fmt.Sprintf("its pipe %s is cancelled with it. To remove the pipe and its rows: %s", name, remove), err
}

// describeTopicDependent describes a job, pipe or model that still needs the topic of the ended job a. It returns "" if there is none.
func (svc *Service) describeTopicDependent(ctx context.Context, a *tidemill.Assignment, pipes []wire.PipeStatus) (string, error) {
	topic := a.Spec.Stream.Topic
	for i := range pipes {
		if p := &pipes[i]; !tidemill.JobOver(p.State) && (p.Topic == topic || p.Labels == topic) {
			return "pipe " + p.Name + " reads its rows", nil
		}
	}
	all, err := jobrecord.ReadAll(ctx, svc.cfg.Records)
	if err != nil {
		return "", err
	}
	for i := range all {
		if o := &all[i]; !tidemill.JobOver(o.State) && o.Spec.Stream.Topic == topic {
			return "job " + o.Job + " trains on its rows", nil
		}
	}
	champion, err := registry.Serving(ctx, svc.cfg.Bucket, a.Spec.Model)
	if champion != nil && hasWindowOverLabel(&a.Spec) {
		return "model " + a.Spec.Model + " still serves, and reads earlier labels from its rows", nil
	}
	if champion != nil && a.Spec.Remembers() && a.Spec.Stream.Follow == "" {
		return "model " + a.Spec.Model + " still serves, and computes its windows from its rows", nil
	}
	return "", err
}

// deletePipe removes a pipe's record and its event history. The pipe's output topic is kept.
func (svc *Service) deletePipe(ctx context.Context, name string, dry bool) (Deletion, error) {
	d := Deletion{Kind: deletesPipe, Name: name}
	if err := svc.cfg.Pipes.Delete(ctx, name, dry); err != nil || dry {
		return d, err
	}
	var names []string
	if err := walkBlobs(ctx, svc.cfg.Bucket, "jobs/"+name+"/event/", func(name string, _ int64) { names = append(names, name) }); err != nil {
		return d, err
	}
	for _, n := range names {
		if err := svc.cfg.Bucket.Delete(ctx, n); err != nil && !errors.Is(snapshot.WrapStoreError("delete", n, err), tidemill.ErrNotFound) {
			return d, snapshot.WrapStoreError("delete", n, err)
		}
	}
	d.Deleted = true
	return d, nil
}
