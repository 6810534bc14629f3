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

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/graphfile"
	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/internal/model/upload"
	"github.com/tidemill/tidemill/internal/net/protomap"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/link"
	"github.com/tidemill/tidemill/trainer/trainerpb"
)

// Client sends job commands to a cluster through any of its nodes. It is safe for concurrent use.
//
// Calls return tidemill.ErrNotReady while no trainer leads. After tidemill.ErrUnavailable, a command may or may not
// have been executed.
type Client struct {
	jobs trainerpb.JobsClient
	old  link.Commander
	by   string
}

// NewClient returns a client that uses conn. The caller keeps ownership of conn. by names the user on whose behalf
// commands are sent. A node without certificates answers if the program can read its data directory.
func NewClient(conn grpc.ClientConnInterface, by string) *Client {
	conn = rpc.WithOwnerToken(conn)
	return &Client{trainerpb.NewJobsClient(conn), link.NewCommander(conn), by}
}

// legacyCommand is the Trainer.Command equivalent of a call, used as a fallback for nodes of the first release.
type legacyCommand struct {
	job, verb string
	args      map[string]string
	answer    any
}

// callWithLegacyFallback invokes the RPC f and passes its response to the callback read. If the node lacks that RPC, call falls back to
// Trainer.Command, with the equivalent command in the argument old.
func callWithLegacyFallback[Q, A any](ctx context.Context, c *Client, f func(context.Context, *Q, ...grpc.CallOption) (*A, error), m *Q, read func(*A) error, old legacyCommand) error {
	a, err := f(ctx, m)
	if rpc.IsUnimplemented(err) {
		return c.sendLegacyCommand(ctx, old)
	}
	if err != nil {
		return rpc.Failed(old.verb, err)
	}
	return read(a)
}

func (c *Client) sendLegacyCommand(ctx context.Context, o legacyCommand) error {
	args := map[string]string{"by": c.by}
	maps.Copy(args, o.args)
	data, err := c.old.Command(ctx, o.job, o.verb, args)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, o.answer); err != nil {
		return fmt.Errorf("the response to %s cannot be read; the node may run another release: %w: %w", o.verb, tidemill.ErrCorrupt, err)
	}
	return nil
}

// Submit validates a job file against its topic and starts the job. The job has the same name as its model.
func (c *Client) Submit(ctx context.Context, s *jobs.Submission) (st jobs.SubmitStatus, err error) {
	m := &trainerpb.SubmitRequest{
		Yaml: s.YAML, File: s.File, UntilEnd: s.UntilEnd, FewVersions: s.FewVersions, From: s.From.Name, Yes: s.From.Yes,
		Graph: s.Graph, Files: s.Files, RivalOf: s.RivalOf, By: c.by,
	}
	err = callWithLegacyFallback(ctx, c, c.jobs.Submit, m, func(a *trainerpb.Submitted) error {
		return errors.Join(protomap.CopyMessageToStruct(a, &st, "job"), protomap.CopyMessageToStruct(a.GetJob(), &st.Status))
	}, legacyCommand{"", jobs.VerbSubmit, map[string]string{
		"yaml": string(s.YAML), "file": s.File, "until_end": strconv.FormatBool(s.UntilEnd), "from": s.From.Name, "yes": strconv.FormatBool(s.From.Yes), "graph": s.Graph,
		"rival_of": s.RivalOf,
	}, &st})
	return st, err
}

// Upload stores a graph or model file in the cluster, unless it is already there. It returns the file's SHA-256, by
// which a submission refers to it. file is the name used in error messages.
func (c *Client) Upload(ctx context.Context, data []byte, file string) (graph string, err error) {
	if len(data) > graphfile.MaxBytes {
		return "", &tidemill.InputError{Place: tidemill.Place{File: file}, What: fmt.Sprintf("the graph file has %d bytes", len(data)), Remedy: fmt.Sprintf("the limit is %d", graphfile.MaxBytes)}
	}
	sum := sha256.Sum256(data)
	graph = hex.EncodeToString(sum[:])
	stream, err := c.jobs.Upload(ctx)
	if err != nil {
		return "", rpc.Failed(upload.Verb, err)
	}
	err = stream.Send(&trainerpb.GraphPiece{Graph: graph, File: file, Size: int64(len(data))})
	for rest := data; err == nil && len(rest) > 0; { // if Send fails, CloseAndRecv returns the reason
		n := min(len(rest), upload.PartBytes)
		err = stream.Send(&trainerpb.GraphPiece{Data: rest[:n]})
		rest = rest[n:]
	}
	_, err = stream.CloseAndRecv()
	if rpc.IsUnimplemented(err) {
		return upload.Send(ctx, func(ctx context.Context, verb string, args map[string]string, answer any) error {
			return c.sendLegacyCommand(ctx, legacyCommand{"", verb, args, answer})
		}, data, file)
	}
	if err != nil {
		return "", rpc.Failed(upload.Verb, err)
	}
	return graph, nil
}

// Import creates a version from another library's model file. The file must first be sent with Upload.
func (c *Client) Import(ctx context.Context, o *jobs.Import) (out jobs.Imported, err error) {
	// an older leader would silently ignore these options, so probe it first
	if o.Classes != nil || o.Scale != "" || o.Check != nil || o.Categorical != nil || o.Missing != nil {
		if _, err := c.PreviewImport(ctx, o, ""); err != nil {
			return out, err
		}
	}
	a, err := c.jobs.Import(ctx, c.newImportRequest(o))
	if rpc.IsUnimplemented(err) {
		return out, fmt.Errorf("the leading node is of an older release, which imports no models: upgrade it: %w", tidemill.ErrInvalid)
	}
	if err != nil {
		return out, rpc.Failed(jobs.VerbImport, err)
	}
	return out, protomap.CopyMessageToStruct(a, &out)
}

// PreviewImport calls jobs.Service.PreviewImport on the leader.
func (c *Client) PreviewImport(ctx context.Context, o *jobs.Import, rowsOf string) (out jobs.ImportPreview, err error) {
	m := c.newImportRequest(o)
	m.RowsOf, m.Check = rowsOf, nil
	a, err := c.jobs.PreviewImport(ctx, m)
	if rpc.IsUnimplemented(err) {
		return out, fmt.Errorf("the leading node is of an older release, which does not know these options of import: upgrade it: %w", tidemill.ErrInvalid)
	}
	if err != nil {
		return out, rpc.Failed(jobs.VerbImport, err)
	}
	return out, protomap.CopyMessageToStruct(a, &out)
}

func (c *Client) newImportRequest(o *jobs.Import) *trainerpb.ImportRequest {
	return &trainerpb.ImportRequest{
		Model: o.Model, File: o.File, Sum: o.Sum, Columns: o.Columns, Positive: o.Positive, Topic: o.Topic, Label: o.Label, UnseenFrom: o.UnseenFrom, By: c.by,
		Classes: o.Classes, Scale: o.Scale, Categorical: o.Categorical, Codes: o.Codes, Missing: o.Missing, Check: o.Check, NoCheck: o.NoCheck,
	}
}

// List returns the status of all jobs, sorted by name.
func (c *Client) List(ctx context.Context) ([]jobs.Status, error) {
	var l listResponse
	err := callWithLegacyFallback(ctx, c, c.jobs.List, &trainerpb.ListRequest{}, func(a *trainerpb.JobList) error { return protomap.CopyMessageToStruct(a, &l) }, legacyCommand{"", jobs.VerbJobs, nil, &l.Jobs})
	return l.Jobs, err
}

// Get returns a job's status.
func (c *Client) Get(ctx context.Context, job string) (jobs.Status, error) {
	return callReturningJobStatus(ctx, c, c.jobs.Get, &trainerpb.JobRequest{Job: job}, legacyCommand{job: job, verb: jobs.VerbJob})
}

// callReturningJobStatus makes a call whose response is a job's status.
func callReturningJobStatus[Q any](ctx context.Context, c *Client, f func(context.Context, *Q, ...grpc.CallOption) (*trainerpb.Job, error), m *Q, old legacyCommand) (st jobs.Status, err error) {
	old.answer = &st
	err = callWithLegacyFallback(ctx, c, f, m, func(a *trainerpb.Job) error { return protomap.CopyMessageToStruct(a, &st) }, old)
	return st, err
}

// Timing of Client.Watch.
const (
	pollInterval    = 100 * time.Millisecond // poll interval for a node that lacks the Watch RPC
	electionTimeout = 20 * time.Second       // how long to keep retrying while the cluster elects a leading trainer
)

// Watch calls f with a job's current status and again after each change, until f returns true or an error, or ctx ends.
// It continues across a change of the leading trainer.
func (c *Client) Watch(ctx context.Context, job string, f func(jobs.Status) (enough bool, err error)) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	wait, lastUpdate := retry.Backoff{First: 20 * time.Millisecond, Most: time.Second}, time.Now()
	for {
		stream, err := c.jobs.Watch(ctx, &trainerpb.JobRequest{Job: job})
		for err == nil {
			var m *trainerpb.Job
			if m, err = stream.Recv(); err != nil {
				break
			}
			lastUpdate = time.Now()
			wait.Reset()
			var st jobs.Status
			if err := protomap.CopyMessageToStruct(m, &st); err != nil {
				return err
			}
			if enough, err := f(st); enough || err != nil {
				return err
			}
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case rpc.IsUnimplemented(err):
			return c.watchByPolling(ctx, job, f)
		case errors.Is(err, io.EOF):
			err = fmt.Errorf("the node closed the stream: %w", tidemill.ErrUnavailable)
		}
		err = rpc.Failed("watch", err)
		if !errors.Is(err, tidemill.ErrNotReady) || time.Since(lastUpdate) > electionTimeout {
			return err
		}
		wait.Wait(ctx)
	}
}

// watchByPolling implements Watch by polling, for a node that lacks the Watch RPC.
func (c *Client) watchByPolling(ctx context.Context, job string, f func(jobs.Status) (bool, error)) error {
	for lastUpdate := time.Now(); ctx.Err() == nil; retry.Sleep(ctx, pollInterval) {
		var st jobs.Status
		err := c.sendLegacyCommand(ctx, legacyCommand{job, jobs.VerbJob, nil, &st})
		if errors.Is(err, tidemill.ErrNotReady) && time.Since(lastUpdate) < electionTimeout {
			continue
		}
		enough := false
		if err == nil {
			lastUpdate = time.Now()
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
	err = callWithLegacyFallback(ctx, c, c.jobs.Spec, &trainerpb.JobRequest{Job: job}, func(a *trainerpb.JobSpec) error {
		yaml = a.GetYaml()
		return nil
	}, legacyCommand{job, jobs.VerbSpec, nil, &yaml})
	return yaml, err
}

// Events returns a job's event history, oldest first.
func (c *Client) Events(ctx context.Context, job string) ([]jobrecord.Event, error) {
	var l listResponse
	err := callWithLegacyFallback(ctx, c, c.jobs.Events, &trainerpb.JobRequest{Job: job}, func(a *trainerpb.EventList) error { return protomap.CopyMessageToStruct(a, &l) }, legacyCommand{job, jobs.VerbEvents, nil, &l.Events})
	return l.Events, err
}

// Incidents returns the newest incidents of a job without a label, the newest first.
func (c *Client) Incidents(ctx context.Context, job string) ([]incident.Incident, error) {
	a, err := c.jobs.Incidents(ctx, &trainerpb.JobRequest{Job: job})
	if err != nil {
		return nil, rpc.Failed("incidents", err)
	}
	var l listResponse
	err = protomap.CopyMessageToStruct(a, &l)
	return l.Incidents, err
}

// Pause stops training and keeps the job's state.
func (c *Client) Pause(ctx context.Context, job string) (jobs.Status, error) {
	return callReturningJobStatus(ctx, c, c.jobs.Pause, &trainerpb.Order{Job: job, By: c.by}, legacyCommand{job: job, verb: jobs.VerbPause})
}

// Resume continues a paused job. budget is the new bad-row budget, such as 1000 or 1%; "" keeps the current one.
func (c *Client) Resume(ctx context.Context, job, budget string) (jobs.Status, error) {
	return callReturningJobStatus(ctx, c, c.jobs.Resume, &trainerpb.ResumeOrder{Job: job, By: c.by, MaxBadRows: budget},
		legacyCommand{job: job, verb: jobs.VerbResume, args: map[string]string{"max_bad_rows": budget}})
}

// Finish ends a job after a last snapshot.
func (c *Client) Finish(ctx context.Context, job string) (jobs.Status, error) {
	return callReturningJobStatus(ctx, c, c.jobs.Stop, &trainerpb.StopOrder{Job: job, By: c.by}, legacyCommand{job: job, verb: jobs.VerbFinish})
}

// Cancel ends a job without a last snapshot.
func (c *Client) Cancel(ctx context.Context, job string) (jobs.Status, error) {
	return callReturningJobStatus(ctx, c, c.jobs.Stop, &trainerpb.StopOrder{Job: job, By: c.by, Cancel: true}, legacyCommand{job: job, verb: jobs.VerbCancel})
}

// Delete permanently removes an ended job, or a model with its versions. kind is jobs.DeletesJob or jobs.DeletesModel.
// With dry, it only reports the data that it would remove.
func (c *Client) Delete(ctx context.Context, kind, name string, dry bool) (d jobs.Deletion, err error) {
	err = callWithLegacyFallback(ctx, c, c.jobs.Delete, &trainerpb.DeleteOrder{Kind: kind, Name: name, Dry: dry, By: c.by}, func(a *trainerpb.Deletion) error { return protomap.CopyMessageToStruct(a, &d) },
		legacyCommand{name, jobs.VerbDelete, map[string]string{"kind": kind, "dry": strconv.FormatBool(dry)}, &d})
	return d, err
}

// Replay sends a job's dead letters to training again, each at most once. It selects the letters whose cause equals
// reason or whose reason contains it; "" selects all. most limits their number; 0 means no limit.
func (c *Client) Replay(ctx context.Context, job, reason string, most int) (st jobs.ReplayStatus, err error) {
	args := map[string]string{"reason": reason}
	if most > 0 {
		args["limit"] = strconv.Itoa(most)
	}
	err = callWithLegacyFallback(ctx, c, c.jobs.Replay, &trainerpb.ReplayOrder{Job: job, By: c.by, Reason: reason, Limit: int64(most)}, func(a *trainerpb.Replayed) error {
		return errors.Join(protomap.CopyMessageToStruct(a, &st, "job"), protomap.CopyMessageToStruct(a.GetJob(), &st.Status))
	}, legacyCommand{job, jobs.VerbReplayDead, args, &st})
	return st, err
}

// Savepoint takes a snapshot now and keeps it under label until it is deleted. If label is "", the name is snapshot-N.
func (c *Client) Savepoint(ctx context.Context, job, label, why string) (st jobs.SavepointStatus, err error) {
	err = callWithLegacyFallback(ctx, c, c.jobs.Savepoint, &trainerpb.SavepointOrder{Job: job, By: c.by, Label: label, Why: why}, func(a *trainerpb.Savepointed) error {
		return errors.Join(protomap.CopyMessageToStruct(a, &st, "job"), protomap.CopyMessageToStruct(a.GetJob(), &st.Status))
	}, legacyCommand{job, jobs.VerbSavepoint, map[string]string{"label": label, "why": why}, &st})
	return st, err
}

// Savepoints lists a job's savepoints, oldest snapshot first.
func (c *Client) Savepoints(ctx context.Context, job string) ([]snapshot.Savepoint, error) {
	var l listResponse
	err := callWithLegacyFallback(ctx, c, c.jobs.Savepoints, &trainerpb.JobRequest{Job: job}, func(a *trainerpb.SavepointList) error { return protomap.CopyMessageToStruct(a, &l) }, legacyCommand{job, jobs.VerbSavepoints, nil, &l.Savepoints})
	return l.Savepoints, err
}

// DeleteSavepoint deletes the savepoint with the given label, and returns it.
func (c *Client) DeleteSavepoint(ctx context.Context, job, label string) (s snapshot.Savepoint, err error) {
	err = callWithLegacyFallback(ctx, c, c.jobs.DeleteSavepoint, &trainerpb.SavepointOrder{Job: job, By: c.by, Label: label}, func(a *trainerpb.SavepointRecord) error { return protomap.CopyMessageToStruct(a, &s) },
		legacyCommand{job, jobs.VerbDeleteSavepoint, map[string]string{"label": label}, &s})
	return s, err
}

// Members lists the processes of the cluster, sorted by id.
func (c *Client) Members(ctx context.Context) ([]wire.Session, error) {
	var l listResponse
	err := callWithLegacyFallback(ctx, c, c.jobs.Members, &trainerpb.MembersRequest{}, func(a *trainerpb.MemberList) error { return protomap.CopyMessageToStruct(a, &l) }, legacyCommand{"", jobs.VerbMembers, nil, &l.Members})
	return l.Members, err
}
