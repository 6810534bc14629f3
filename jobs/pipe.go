package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/jobrecord"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/internal/wire"
)

// Pipes are the jobs without a model: they fill topics. Package pipe runs them; the trainer that leads answers for them as for its own
// jobs, so that people need not know the difference. A name is that of a job or of a pipe.
type Pipes interface {
	// Submit checks a statement and starts the pipe; free refuses a name that is taken. It returns what there is to say.
	Submit(ctx context.Context, o *wire.PipeOrder, free func(ctx context.Context, name string) error) (wire.PipeStatus, []string, error)
	List(ctx context.Context) ([]wire.PipeStatus, error)
	// Get returns how a pipe stands, or tidemill.ErrNotFound; so do the others.
	Get(ctx context.Context, name string) (wire.PipeStatus, error)
	// Set puts a pipe that is not over into another state.
	Set(ctx context.Context, name, state, reason string) error
	// Delete forgets a pipe that is over; dry only says whether it would.
	Delete(ctx context.Context, name string, dry bool) error
}

// PipeStatus is what Status says of a pipe alone.
type PipeStatus struct {
	Into    string `json:"into"`             // the topic that it fills
	Labels  string `json:"labels,omitempty"` // topic in which the rows' labels come later
	Written int64  `json:"written"`          // rows that it added there, about
	// Versions that score at present, by model; 0: a constant answers.
	Versions map[string]int64 `json:"versions,omitempty"`
	// Waiting counts the rows whose labels may still come. OddLabels changed nothing: they came early, outside their row's time, late when
	// it was settled, or lone without a row.
	Waiting   int64            `json:"waiting,omitempty"`
	OddLabels map[string]int64 `json:"odd_labels,omitempty"`
	// NotNumbers counts by column, about, the values that are missing because what was computed is no number, or could not be read.
	NotNumbers map[string]int64 `json:"not_numbers,omitempty"`
	// LeftOut counts, about, the rows that were not written, by reason: outage, young, ahead, late, untimed or repeat.
	LeftOut map[string]int64 `json:"left_out,omitempty"`
}

// deletesPipe is the kind of a Deletion of a pipe.
const deletesPipe = "pipe"

var errNoPipes = fmt.Errorf("this trainer runs no pipes: %w", tidemill.ErrNotFound)

// pipe returns how a pipe stands. tidemill.ErrNotFound: there is none of this name.
func (svc *Service) pipe(ctx context.Context, name string) (wire.PipeStatus, error) {
	if svc.cfg.Pipes == nil {
		return wire.PipeStatus{}, errNoPipes
	}
	return svc.cfg.Pipes.Get(ctx, name)
}

// events has a job whose columns remember, and whose topic is one of settled labels, follow the events where they happen: in its own
// topic they are days old. It returns what there is to say.
func (svc *Service) events(ctx context.Context, doc *spec.Document) (string, error) {
	s := doc.Spec
	if svc.cfg.Pipes == nil || !s.Remembers() || s.Stream.Follow != "" || s.Stream.Kafka != nil {
		return "", nil
	}
	topic, err := svc.happen(ctx, s.Stream.Topic)
	if err != nil || topic == "" {
		return "", err
	}
	doc.Change(func(s *tidemill.Spec) { s.Stream.Follow = topic })
	return fmt.Sprintf("topic %s has its rows once their labels are settled: replicas follow topic %s for the columns that remember (stream.follow)", s.Stream.Topic, topic), nil
}

// happen returns the topic whose rows another one has once their labels are settled; "": it is none such.
func (svc *Service) happen(ctx context.Context, settled string) (string, error) {
	if svc.cfg.Pipes == nil {
		return "", nil
	}
	pipes, err := svc.cfg.Pipes.List(ctx)
	for i := range pipes {
		if p := &pipes[i]; p.Into == settled && p.Settles {
			return p.Topic, nil
		}
	}
	return "", err
}

// submitPipe starts a pipe.
func (svc *Service) submitPipe(ctx context.Context, s *Submission) (SubmitStatus, error) {
	if s.From.Name != "" {
		return SubmitStatus{}, tidemill.Invalid("a pipe starts from no snapshot", "leave --from out: submitted again, a pipe goes on where it ended")
	}
	if svc.cfg.Pipes == nil {
		return SubmitStatus{}, errNoPipes
	}
	svc.submits.Lock()
	defer svc.submits.Unlock()
	st, notes, err := svc.cfg.Pipes.Submit(ctx, &wire.PipeOrder{SQL: s.YAML, File: s.File, UntilEnd: s.UntilEnd}, func(ctx context.Context, name string) error {
		a, err := jobrecord.Read(ctx, svc.cfg.Records, name)
		if errors.Is(err, tidemill.ErrNotFound) {
			return nil
		}
		if err == nil {
			err = fmt.Errorf("there is a job %[1]s, which is %[2]s; give the pipe a name of its own, WITH (name = '%[1]s-rows'): %[3]w", name, a.State, tidemill.ErrExists)
		}
		return err
	})
	if err != nil {
		return SubmitStatus{}, err
	}
	return SubmitStatus{Status: ofPipe(&st), Notes: notes}, nil
}

// ofPipe is how a pipe stands in the words of jobs.
func ofPipe(s *wire.PipeStatus) Status {
	st := Status{
		Job: s.Name, Topic: s.Topic, State: s.State, Reason: s.Reason, Cut: s.Cut, Examples: s.Read, Trouble: s.Trouble,
		Pipe: &PipeStatus{Into: s.Into, Labels: s.Labels, Written: s.Written, Versions: s.Versions, Waiting: s.Waiting, OddLabels: s.Odd, NotNumbers: s.NotNumbers, LeftOut: s.LeftOut},
	}
	for _, l := range s.Lag {
		st.Lag, st.Behind, st.Partitions = append(st.Lag, l), append(st.Behind, l.Rows), append(st.Partitions, s.Member)
	}
	return st
}

// withPipes adds the pipes to a list of jobs, by name.
func (svc *Service) withPipes(ctx context.Context, jobs []Status) ([]Status, error) {
	if svc.cfg.Pipes == nil {
		return jobs, nil
	}
	pipes, err := svc.cfg.Pipes.List(ctx)
	if err != nil {
		return nil, err
	}
	for i := range pipes {
		jobs = append(jobs, ofPipe(&pipes[i]))
	}
	slices.SortFunc(jobs, func(a, b Status) int { return strings.Compare(a.Job, b.Job) })
	return jobs, nil
}

// controlPipe tells a pipe what control tells a job. done is false where there is no pipe of this name.
func (svc *Service) controlPipe(ctx context.Context, name, state, reason string) (st Status, done bool, err error) {
	if _, err := svc.pipe(ctx, name); errors.Is(err, tidemill.ErrNotFound) {
		return st, false, nil
	} else if err != nil {
		return st, true, err
	}
	if err := svc.cfg.Pipes.Set(ctx, name, state, reason); err != nil {
		return st, true, err
	}
	now, err := svc.pipe(ctx, name)
	return ofPipe(&now), true, err
}

// deletePipe forgets a pipe with what happened to it. The topic that it has filled stays.
func (svc *Service) deletePipe(ctx context.Context, name string, dry bool) (Deletion, error) {
	d := Deletion{Kind: deletesPipe, Name: name}
	if err := svc.cfg.Pipes.Delete(ctx, name, dry); err != nil || dry {
		return d, err
	}
	var names []string
	if err := sizes(ctx, svc.cfg.Bucket, "jobs/"+name+"/event/", func(name string, _ int64) { names = append(names, name) }); err != nil {
		return d, err
	}
	for _, n := range names {
		if err := svc.cfg.Bucket.Delete(ctx, n); err != nil && !errors.Is(snapshot.StoreError("delete", n, err), tidemill.ErrNotFound) {
			return d, snapshot.StoreError("delete", n, err)
		}
	}
	d.Deleted = true
	return d, nil
}
