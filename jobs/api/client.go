package api

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/graphfile"
	"github.com/tidemill/tidemill/internal/jobrecord"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/upload"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/link"
	"github.com/tidemill/tidemill/trainer/trainerpb"
)

// Client tells a cluster what to do with jobs, through any of its nodes. It is safe for concurrent use.
//
// Errors: tidemill.ErrNotReady while no trainer leads; after tidemill.ErrUnavailable an order may or may not have been carried out.
type Client struct {
	jobs trainerpb.JobsClient
	old  link.Commander
	by   string
}

// NewClient returns a client of the node at the other end of conn, which stays the caller's. by is who gives the orders.
func NewClient(conn grpc.ClientConnInterface, by string) *Client {
	return &Client{trainerpb.NewJobsClient(conn), link.NewCommander(conn), by}
}

// command is how a node of the first release is told the same.
type command struct {
	job, verb string
	args      map[string]string
	answer    any
}

// call makes a call and has read take its answer.
func call[Q, A any](ctx context.Context, c *Client, f func(context.Context, *Q, ...grpc.CallOption) (*A, error), m *Q, read func(*A) error, old command) error {
	a, err := f(ctx, m)
	if missing(err) {
		return c.command(ctx, old)
	}
	if err != nil {
		return rpc.Failed(old.verb, err)
	}
	return read(a)
}

// missing reports whether a node is of a release that has no such call.
func missing(err error) bool {
	var wire *rpc.Error
	return errors.As(rpc.FromStatus(err), &wire) && wire.Code == codes.Unimplemented
}

func (c *Client) command(ctx context.Context, o command) error {
	args := map[string]string{"by": c.by}
	maps.Copy(args, o.args)
	data, err := c.old.Command(ctx, o.job, o.verb, args)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, o.answer); err != nil {
		return fmt.Errorf("the answer to %s cannot be read; the node may be of another version: %w: %w", o.verb, tidemill.ErrCorrupt, err)
	}
	return nil
}

// Submit checks a job's file whole, against its topic, and starts the job, which is named as its model.
func (c *Client) Submit(ctx context.Context, s *jobs.Submission) (st jobs.SubmitStatus, err error) {
	m := &trainerpb.SubmitRequest{Yaml: s.YAML, File: s.File, UntilEnd: s.UntilEnd, From: s.From.Name, Yes: s.From.Yes, Graph: s.Graph, Files: s.Files, RivalOf: s.RivalOf, By: c.by}
	err = call(ctx, c, c.jobs.Submit, m, func(a *trainerpb.Submitted) error {
		return errors.Join(read(a, &st, "job"), read(a.GetJob(), &st.Status))
	}, command{"", jobs.VerbSubmit, map[string]string{
		"yaml": string(s.YAML), "file": s.File, "until_end": strconv.FormatBool(s.UntilEnd), "from": s.From.Name, "yes": strconv.FormatBool(s.From.Yes), "graph": s.Graph,
		"rival_of": s.RivalOf,
	}, &st})
	return st, err
}

// Upload has the cluster store a graph file, unless it is there, and returns how a submission names it. file is how errors call it.
func (c *Client) Upload(ctx context.Context, data []byte, file string) (graph string, err error) {
	if len(data) > graphfile.MaxBytes {
		return "", &tidemill.InputError{Place: tidemill.Place{File: file}, What: fmt.Sprintf("a graph file of %d bytes", len(data)), Remedy: fmt.Sprintf("it has at most %d", graphfile.MaxBytes)}
	}
	sum := sha256.Sum256(data)
	graph = hex.EncodeToString(sum[:])
	stream, err := c.jobs.Upload(ctx)
	if err != nil {
		return "", rpc.Failed(upload.Verb, err)
	}
	err = stream.Send(&trainerpb.GraphPiece{Graph: graph, File: file, Size: int64(len(data))})
	for rest := data; err == nil && len(rest) > 0; { // what cannot be sent has its reason in the answer
		n := min(len(rest), upload.PartBytes)
		err = stream.Send(&trainerpb.GraphPiece{Data: rest[:n]})
		rest = rest[n:]
	}
	_, err = stream.CloseAndRecv()
	if missing(err) {
		return upload.Send(ctx, func(ctx context.Context, verb string, args map[string]string, answer any) error {
			return c.command(ctx, command{"", verb, args, answer})
		}, data, file)
	}
	if err != nil {
		return "", rpc.Failed(upload.Verb, err)
	}
	return graph, nil
}

// Import makes a version of a file of another library's model, which was sent by Upload.
func (c *Client) Import(ctx context.Context, o *jobs.Import) (out jobs.Imported, err error) {
	if o.Classes != nil || o.Scale != "" || o.Check != nil || o.Categorical != nil || o.Missing != nil { // an older leader would ignore these
		if _, err := c.PreviewImport(ctx, o, ""); err != nil {
			return out, err
		}
	}
	a, err := c.jobs.Import(ctx, c.importRequest(o))
	if missing(err) {
		return out, fmt.Errorf("the node that leads is of an older release, which imports no models: upgrade it: %w", tidemill.ErrInvalid)
	}
	if err != nil {
		return out, rpc.Failed(jobs.VerbImport, err)
	}
	return out, read(a, &out)
}

// PreviewImport calls jobs.Service.PreviewImport on the leader.
func (c *Client) PreviewImport(ctx context.Context, o *jobs.Import, rowsOf string) (out jobs.ImportPreview, err error) {
	m := c.importRequest(o)
	m.RowsOf, m.Check = rowsOf, nil
	a, err := c.jobs.PreviewImport(ctx, m)
	if missing(err) {
		return out, fmt.Errorf("the leading node is of an older release, which does not know these options of import: upgrade it: %w", tidemill.ErrInvalid)
	}
	if err != nil {
		return out, rpc.Failed(jobs.VerbImport, err)
	}
	return out, read(a, &out)
}

func (c *Client) importRequest(o *jobs.Import) *trainerpb.ImportRequest {
	return &trainerpb.ImportRequest{
		Model: o.Model, File: o.File, Sum: o.Sum, Columns: o.Columns, Positive: o.Positive, Topic: o.Topic, Label: o.Label, UnseenFrom: o.UnseenFrom, By: c.by,
		Classes: o.Classes, Scale: o.Scale, Categorical: o.Categorical, Codes: o.Codes, Missing: o.Missing, Check: o.Check, NoCheck: o.NoCheck,
	}
}

// List returns how all jobs stand, by name.
func (c *Client) List(ctx context.Context) ([]jobs.Status, error) {
	var l list
	err := call(ctx, c, c.jobs.List, &trainerpb.ListRequest{}, func(a *trainerpb.JobList) error { return read(a, &l) }, command{"", jobs.VerbJobs, nil, &l.Jobs})
	return l.Jobs, err
}

// Get returns how a job stands.
func (c *Client) Get(ctx context.Context, job string) (jobs.Status, error) {
	return about(ctx, c, c.jobs.Get, &trainerpb.JobRequest{Job: job}, command{job: job, verb: jobs.VerbJob})
}

// about makes a call that is answered with how a job stands.
func about[Q any](ctx context.Context, c *Client, f func(context.Context, *Q, ...grpc.CallOption) (*trainerpb.Job, error), m *Q, old command) (st jobs.Status, err error) {
	old.answer = &st
	err = call(ctx, c, f, m, func(a *trainerpb.Job) error { return read(a, &st) }, old)
	return st, err
}

// How a client goes on watching.
const (
	askOld = 100 * time.Millisecond // a node that has no call for it is asked so often
	leads  = 20 * time.Second       // a cluster may take to elect a trainer
)

// Watch calls f with how a job stands, now and whenever that changes, until f has seen enough or fails, or ctx ends. It goes on while
// another trainer takes the lead.
func (c *Client) Watch(ctx context.Context, job string, f func(jobs.Status) (enough bool, err error)) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	wait, heard := retry.Backoff{First: 20 * time.Millisecond, Most: time.Second}, time.Now()
	for {
		stream, err := c.jobs.Watch(ctx, &trainerpb.JobRequest{Job: job})
		for err == nil {
			var m *trainerpb.Job
			if m, err = stream.Recv(); err != nil {
				break
			}
			heard = time.Now()
			wait.Reset()
			var st jobs.Status
			if err := read(m, &st); err != nil {
				return err
			}
			if enough, err := f(st); enough || err != nil {
				return err
			}
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case missing(err):
			return c.poll(ctx, job, f)
		case errors.Is(err, io.EOF):
			err = fmt.Errorf("the node has ended it: %w", tidemill.ErrUnavailable)
		}
		err = rpc.Failed("watch", err)
		if !errors.Is(err, tidemill.ErrNotReady) || time.Since(heard) > leads {
			return err
		}
		wait.Wait(ctx)
	}
}

// poll is Watch of a node that has no call for it.
func (c *Client) poll(ctx context.Context, job string, f func(jobs.Status) (bool, error)) error {
	for heard := time.Now(); ctx.Err() == nil; retry.Sleep(ctx, askOld) {
		var st jobs.Status
		err := c.command(ctx, command{job, jobs.VerbJob, nil, &st})
		if errors.Is(err, tidemill.ErrNotReady) && time.Since(heard) < leads {
			continue
		}
		enough := false
		if err == nil {
			heard = time.Now()
			enough, err = f(st)
		}
		if enough || err != nil {
			return err
		}
	}
	return ctx.Err()
}

// Spec returns a job's file with every choice and default written out.
func (c *Client) Spec(ctx context.Context, job string) (yaml string, err error) {
	err = call(ctx, c, c.jobs.Spec, &trainerpb.JobRequest{Job: job}, func(a *trainerpb.JobSpec) error {
		yaml = a.GetYaml()
		return nil
	}, command{job, jobs.VerbSpec, nil, &yaml})
	return yaml, err
}

// Events returns what happened to a job, oldest first.
func (c *Client) Events(ctx context.Context, job string) ([]jobrecord.Event, error) {
	var l list
	err := call(ctx, c, c.jobs.Events, &trainerpb.JobRequest{Job: job}, func(a *trainerpb.EventList) error { return read(a, &l) }, command{job, jobs.VerbEvents, nil, &l.Events})
	return l.Events, err
}

// Pause stops training; the state stays.
func (c *Client) Pause(ctx context.Context, job string) (jobs.Status, error) {
	return about(ctx, c, c.jobs.Pause, &trainerpb.Order{Job: job, By: c.by}, command{job: job, verb: jobs.VerbPause})
}

// Resume goes on after a pause; budget is how many rows may be put aside from now on, such as 1000 or 1%, and "" leaves that.
func (c *Client) Resume(ctx context.Context, job, budget string) (jobs.Status, error) {
	return about(ctx, c, c.jobs.Resume, &trainerpb.ResumeOrder{Job: job, By: c.by, MaxBadRows: budget},
		command{job: job, verb: jobs.VerbResume, args: map[string]string{"max_bad_rows": budget}})
}

// Finish ends a job after a last snapshot.
func (c *Client) Finish(ctx context.Context, job string) (jobs.Status, error) {
	return about(ctx, c, c.jobs.Stop, &trainerpb.StopOrder{Job: job, By: c.by}, command{job: job, verb: jobs.VerbFinish})
}

// Cancel ends a job without a last snapshot.
func (c *Client) Cancel(ctx context.Context, job string) (jobs.Status, error) {
	return about(ctx, c, c.jobs.Stop, &trainerpb.StopOrder{Job: job, By: c.by, Cancel: true}, command{job: job, verb: jobs.VerbCancel})
}

// Delete removes a job that is over, or a model with its versions, for good; kind is jobs.DeletesJob or DeletesModel, and dry only
// says what would go.
func (c *Client) Delete(ctx context.Context, kind, name string, dry bool) (d jobs.Deletion, err error) {
	err = call(ctx, c, c.jobs.Delete, &trainerpb.DeleteOrder{Kind: kind, Name: name, Dry: dry, By: c.by}, func(a *trainerpb.Deletion) error { return read(a, &d) },
		command{name, jobs.VerbDelete, map[string]string{"kind": kind, "dry": strconv.FormatBool(dry)}, &d})
	return d, err
}

// Replay has dead letters of a job trained again, each once: those whose cause is reason or whose reason contains it ("": all), at most
// most (0: all).
func (c *Client) Replay(ctx context.Context, job, reason string, most int) (st jobs.ReplayStatus, err error) {
	args := map[string]string{"reason": reason}
	if most > 0 {
		args["limit"] = strconv.Itoa(most)
	}
	err = call(ctx, c, c.jobs.Replay, &trainerpb.ReplayOrder{Job: job, By: c.by, Reason: reason, Limit: int64(most)}, func(a *trainerpb.Replayed) error {
		return errors.Join(read(a, &st, "job"), read(a.GetJob(), &st.Status))
	}, command{job, jobs.VerbReplayDead, args, &st})
	return st, err
}

// Savepoint takes a snapshot now and keeps it as label ("": snapshot-N) until it is deleted.
func (c *Client) Savepoint(ctx context.Context, job, label, why string) (st jobs.SavepointStatus, err error) {
	err = call(ctx, c, c.jobs.Savepoint, &trainerpb.SavepointOrder{Job: job, By: c.by, Label: label, Why: why}, func(a *trainerpb.Savepointed) error {
		return errors.Join(read(a, &st, "job"), read(a.GetJob(), &st.Status))
	}, command{job, jobs.VerbSavepoint, map[string]string{"label": label, "why": why}, &st})
	return st, err
}

// Savepoints lists what is kept of a job, oldest snapshot first.
func (c *Client) Savepoints(ctx context.Context, job string) ([]snapshot.Savepoint, error) {
	var l list
	err := call(ctx, c, c.jobs.Savepoints, &trainerpb.JobRequest{Job: job}, func(a *trainerpb.SavepointList) error { return read(a, &l) }, command{job, jobs.VerbSavepoints, nil, &l.Savepoints})
	return l.Savepoints, err
}

// DeleteSavepoint lets go what a label keeps, and returns that.
func (c *Client) DeleteSavepoint(ctx context.Context, job, label string) (s snapshot.Savepoint, err error) {
	err = call(ctx, c, c.jobs.DeleteSavepoint, &trainerpb.SavepointOrder{Job: job, By: c.by, Label: label}, func(a *trainerpb.SavepointRecord) error { return read(a, &s) },
		command{job, jobs.VerbDeleteSavepoint, map[string]string{"label": label}, &s})
	return s, err
}

// Members lists the processes of the cluster, by id.
func (c *Client) Members(ctx context.Context) ([]wire.Session, error) {
	var l list
	err := call(ctx, c, c.jobs.Members, &trainerpb.MembersRequest{}, func(a *trainerpb.MemberList) error { return read(a, &l) }, command{"", jobs.VerbMembers, nil, &l.Members})
	return l.Members, err
}
