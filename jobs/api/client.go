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

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/protomap"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/net/trainerpb"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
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

// Submit validates a job file against its topic and starts the job. The job has the same name as its model.
func (c *Client) Submit(ctx context.Context, s *jobs.Submission) (st jobs.SubmitStatus, err error) {
	m := &trainerpb.SubmitRequest{
		Yaml: s.YAML, File: s.File, UntilEnd: s.UntilEnd, FewVersions: s.FewVersions, From: s.From.Name, Yes: s.From.Yes,
		Graph: s.Graph, Files: s.Files, RivalOf: s.RivalOf, By: c.by,
	}
	a, err := c.jobs.Submit(ctx, m)
	if err != nil {
		return st, rpc.Failed("submit", err)
	}
	err = errors.Join(protomap.CopyMessageToStruct(a, &st, "job"), protomap.CopyMessageToStruct(a.GetJob(), &st.Status))
	return st, err
}

// Upload stores a graph or model file in the cluster, unless it is already there. It returns the file's SHA-256, by
// which a submission refers to it. file is the name used in error messages.
func (c *Client) Upload(ctx context.Context, data []byte, file string) (graph string, err error) {
	sum := sha256.Sum256(data)
	graph = hex.EncodeToString(sum[:])
	stream, err := c.jobs.Upload(ctx)
	if err != nil {
		return "", rpc.Failed("upload", err)
	}
	err = stream.Send(&trainerpb.GraphPiece{Graph: graph, File: file, Size: int64(len(data))})
	for rest := data; err == nil && len(rest) > 0; { // if Send fails, CloseAndRecv returns the reason
		n := min(len(rest), jobs.PartBytes)
		err = stream.Send(&trainerpb.GraphPiece{Data: rest[:n]})
		rest = rest[n:]
	}
	if _, err := stream.CloseAndRecv(); err != nil {
		return "", rpc.Failed("upload", err)
	}
	return graph, nil
}

// List returns the status of all jobs, sorted by name.
func (c *Client) List(ctx context.Context) ([]jobs.Status, error) {
	l, err := protomap.Call[struct{ Jobs []jobs.Status }](ctx, "jobs", c.jobs.List, &trainerpb.ListRequest{})
	return l.Jobs, err
}

// Get returns a job's status.
func (c *Client) Get(ctx context.Context, job string) (jobs.Status, error) {
	return protomap.Call[jobs.Status](ctx, "job", c.jobs.Get, &trainerpb.JobRequest{Job: job})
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

// Pause stops training and keeps the job's state.
func (c *Client) Pause(ctx context.Context, job string) (jobs.Status, error) {
	return protomap.Call[jobs.Status](ctx, "pause", c.jobs.Pause, &trainerpb.Order{Job: job, By: c.by})
}

// Resume continues a paused job. budget is the new bad-row budget, such as 1000 or 1%; "" keeps the current one.
func (c *Client) Resume(ctx context.Context, job, budget string) (jobs.Status, error) {
	return protomap.Call[jobs.Status](ctx, "resume", c.jobs.Resume, &trainerpb.ResumeOrder{Job: job, By: c.by, MaxBadRows: budget})
}

// Finish ends a job after a last snapshot.
func (c *Client) Finish(ctx context.Context, job string) (jobs.Status, error) {
	return protomap.Call[jobs.Status](ctx, "finish", c.jobs.Stop, &trainerpb.StopOrder{Job: job, By: c.by})
}

// Cancel ends a job without a last snapshot.
func (c *Client) Cancel(ctx context.Context, job string) (jobs.Status, error) {
	return protomap.Call[jobs.Status](ctx, "cancel", c.jobs.Stop, &trainerpb.StopOrder{Job: job, By: c.by, Cancel: true})
}
