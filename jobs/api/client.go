package api

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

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
	"github.com/tidemill/tidemill/trainer/trainerpb"
)

// Client sends job commands to a cluster through any of its nodes. It is safe for concurrent use.
//
// Calls return tidemill.ErrNotReady while no trainer leads. After tidemill.ErrUnavailable, a command may or may not
// have been executed.
type Client struct {
	jobs trainerpb.JobsClient
	by   string
}

// NewClient returns a client that uses conn. The caller keeps ownership of conn. by names the user on whose behalf
// commands are sent. A node without certificates answers if the program can read its data directory.
func NewClient(conn grpc.ClientConnInterface, by string) *Client {
	conn = rpc.WithOwnerToken(conn)
	return &Client{trainerpb.NewJobsClient(conn), by}
}

// call invokes the RPC f, which error messages name op, and copies its response into a T.
func call[T, Q any, A proto.Message](ctx context.Context, op string, f func(context.Context, Q, ...grpc.CallOption) (A, error), m Q) (v T, err error) {
	a, err := f(ctx, m)
	if err != nil {
		return v, rpc.Failed(op, err)
	}
	err = protomap.CopyMessageToStruct(a, &v)
	return v, err
}

// readResponseWithJobStatus is the inverse of fillResponseWithJobStatus. st is the status that all embeds.
func readResponseWithJobStatus(m responseWithJobStatus, all any, st *jobs.Status) error {
	return errors.Join(protomap.CopyMessageToStruct(m, all, "job"), protomap.CopyMessageToStruct(m.GetJob(), st))
}

// Submit validates a job file against its topic and starts the job. The job has the same name as its model.
func (c *Client) Submit(ctx context.Context, s *jobs.Submission) (st jobs.SubmitStatus, err error) {
	m := &trainerpb.SubmitRequest{
		Yaml: s.YAML, File: s.File, UntilEnd: s.UntilEnd, FewVersions: s.FewVersions, From: s.From.Name, Yes: s.From.Yes,
		Graph: s.Graph, Files: s.Files, RivalOf: s.RivalOf, By: c.by,
	}
	a, err := c.jobs.Submit(ctx, m)
	if err != nil {
		return st, rpc.Failed(jobs.VerbSubmit, err)
	}
	err = readResponseWithJobStatus(a, &st, &st.Status)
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
		return "", rpc.Failed(jobs.VerbUpload, err)
	}
	err = stream.Send(&trainerpb.GraphPiece{Graph: graph, File: file, Size: int64(len(data))})
	for rest := data; err == nil && len(rest) > 0; { // if Send fails, CloseAndRecv returns the reason
		n := min(len(rest), upload.PartBytes)
		err = stream.Send(&trainerpb.GraphPiece{Data: rest[:n]})
		rest = rest[n:]
	}
	if _, err := stream.CloseAndRecv(); err != nil {
		return "", rpc.Failed(jobs.VerbUpload, err)
	}
	return graph, nil
}

// Import creates a version from another library's model file. The file must first be sent with Upload.
func (c *Client) Import(ctx context.Context, o *jobs.Import) (jobs.Imported, error) {
	return call[jobs.Imported](ctx, jobs.VerbImport, c.jobs.Import, c.newImportRequest(o))
}

// PreviewImport calls jobs.Service.PreviewImport on the leader.
func (c *Client) PreviewImport(ctx context.Context, o *jobs.Import, rowsOf string) (jobs.ImportPreview, error) {
	m := c.newImportRequest(o)
	m.RowsOf, m.Check = rowsOf, nil
	return call[jobs.ImportPreview](ctx, jobs.VerbImport, c.jobs.PreviewImport, m)
}

func (c *Client) newImportRequest(o *jobs.Import) *trainerpb.ImportRequest {
	return &trainerpb.ImportRequest{
		Model: o.Model, File: o.File, Sum: o.Sum, Columns: o.Columns, Positive: o.Positive, Topic: o.Topic, Label: o.Label, UnseenFrom: o.UnseenFrom, By: c.by,
		Classes: o.Classes, Scale: o.Scale, Categorical: o.Categorical, Codes: o.Codes, Missing: o.Missing, Check: o.Check, NoCheck: o.NoCheck,
	}
}

// List returns the status of all jobs, sorted by name.
func (c *Client) List(ctx context.Context) ([]jobs.Status, error) {
	l, err := call[listResponse](ctx, "jobs", c.jobs.List, &trainerpb.ListRequest{})
	return l.Jobs, err
}

// Get returns a job's status.
func (c *Client) Get(ctx context.Context, job string) (jobs.Status, error) {
	return call[jobs.Status](ctx, "job", c.jobs.Get, &trainerpb.JobRequest{Job: job})
}

// electionTimeout is how long Client.Watch keeps retrying while the cluster elects a leading trainer.
const electionTimeout = 20 * time.Second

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

// Spec returns a job's file with every choice and default written out.
func (c *Client) Spec(ctx context.Context, job string) (yaml string, err error) {
	a, err := c.jobs.Spec(ctx, &trainerpb.JobRequest{Job: job})
	if err != nil {
		return "", rpc.Failed("spec", err)
	}
	return a.GetYaml(), nil
}

// Events returns a job's event history, oldest first.
func (c *Client) Events(ctx context.Context, job string) ([]jobrecord.Event, error) {
	l, err := call[listResponse](ctx, "events", c.jobs.Events, &trainerpb.JobRequest{Job: job})
	return l.Events, err
}

// Incidents returns the newest incidents of a job without a label, the newest first.
func (c *Client) Incidents(ctx context.Context, job string) ([]incident.Incident, error) {
	l, err := call[listResponse](ctx, "incidents", c.jobs.Incidents, &trainerpb.JobRequest{Job: job})
	return l.Incidents, err
}

// Pause stops training and keeps the job's state.
func (c *Client) Pause(ctx context.Context, job string) (jobs.Status, error) {
	return call[jobs.Status](ctx, jobs.VerbPause, c.jobs.Pause, &trainerpb.Order{Job: job, By: c.by})
}

// Resume continues a paused job. budget is the new bad-row budget, such as 1000 or 1%; "" keeps the current one.
func (c *Client) Resume(ctx context.Context, job, budget string) (jobs.Status, error) {
	return call[jobs.Status](ctx, jobs.VerbResume, c.jobs.Resume, &trainerpb.ResumeOrder{Job: job, By: c.by, MaxBadRows: budget})
}

// Finish ends a job after a last snapshot.
func (c *Client) Finish(ctx context.Context, job string) (jobs.Status, error) {
	return call[jobs.Status](ctx, jobs.VerbFinish, c.jobs.Stop, &trainerpb.StopOrder{Job: job, By: c.by})
}

// Cancel ends a job without a last snapshot.
func (c *Client) Cancel(ctx context.Context, job string) (jobs.Status, error) {
	return call[jobs.Status](ctx, jobs.VerbCancel, c.jobs.Stop, &trainerpb.StopOrder{Job: job, By: c.by, Cancel: true})
}

// Delete permanently removes an ended job, or a model with its versions. kind is jobs.DeletesJob or jobs.DeletesModel.
// With dry, it only reports the data that it would remove.
func (c *Client) Delete(ctx context.Context, kind, name string, dry bool) (jobs.Deletion, error) {
	return call[jobs.Deletion](ctx, jobs.VerbDelete, c.jobs.Delete, &trainerpb.DeleteOrder{Kind: kind, Name: name, Dry: dry, By: c.by})
}

// Replay sends a job's dead letters to training again, each at most once. It selects the letters whose cause equals
// reason or whose reason contains it; "" selects all. most limits their number; 0 means no limit.
func (c *Client) Replay(ctx context.Context, job, reason string, most int) (st jobs.ReplayStatus, err error) {
	a, err := c.jobs.Replay(ctx, &trainerpb.ReplayOrder{Job: job, By: c.by, Reason: reason, Limit: int64(most)})
	if err != nil {
		return st, rpc.Failed(jobs.VerbReplayDead, err)
	}
	err = readResponseWithJobStatus(a, &st, &st.Status)
	return st, err
}

// Savepoint takes a snapshot now and keeps it under label until it is deleted. If label is "", the name is snapshot-N.
func (c *Client) Savepoint(ctx context.Context, job, label, why string) (st jobs.SavepointStatus, err error) {
	a, err := c.jobs.Savepoint(ctx, &trainerpb.SavepointOrder{Job: job, By: c.by, Label: label, Why: why})
	if err != nil {
		return st, rpc.Failed(jobs.VerbSavepoint, err)
	}
	err = readResponseWithJobStatus(a, &st, &st.Status)
	return st, err
}

// Savepoints lists a job's savepoints, oldest snapshot first.
func (c *Client) Savepoints(ctx context.Context, job string) ([]snapshot.Savepoint, error) {
	l, err := call[listResponse](ctx, jobs.VerbSavepoints, c.jobs.Savepoints, &trainerpb.JobRequest{Job: job})
	return l.Savepoints, err
}

// DeleteSavepoint deletes the savepoint with the given label, and returns it.
func (c *Client) DeleteSavepoint(ctx context.Context, job, label string) (snapshot.Savepoint, error) {
	return call[snapshot.Savepoint](ctx, jobs.VerbDeleteSavepoint, c.jobs.DeleteSavepoint, &trainerpb.SavepointOrder{Job: job, By: c.by, Label: label})
}

// Members lists the processes of the cluster, sorted by id.
func (c *Client) Members(ctx context.Context) ([]wire.Session, error) {
	l, err := call[listResponse](ctx, "members", c.jobs.Members, &trainerpb.MembersRequest{})
	return l.Members, err
}
