package control

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/internal/net/protomap"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/net/trainerpb"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/jobs/api"
)

// Client adds the commands that only Tidemill's own programs send to those of the public client.
type Client struct {
	*api.Client
	jobs trainerpb.JobsClient
	by   string
}

// NewClient is like api.NewClient.
func NewClient(conn grpc.ClientConnInterface, by string) *Client {
	return &Client{api.NewClient(conn, by), trainerpb.NewJobsClient(rpc.WithOwnerToken(conn)), by}
}

// readResponseWithJobStatus is the inverse of fillResponseWithJobStatus. st is the status that all embeds.
func readResponseWithJobStatus(m responseWithJobStatus, all any, st *jobs.Status) error {
	return errors.Join(protomap.CopyMessageToStruct(m, all, "job"), protomap.CopyMessageToStruct(m.GetJob(), st))
}

// Import creates a version from another library's model file. The file must first be sent with Upload.
func (c *Client) Import(ctx context.Context, o *Import) (Imported, error) {
	return protomap.Call[Imported](ctx, VerbImport, c.jobs.Import, c.newImportRequest(o))
}

// PreviewImport calls Service.PreviewImport on the leader.
func (c *Client) PreviewImport(ctx context.Context, o *Import, rowsOf string) (ImportPreview, error) {
	m := c.newImportRequest(o)
	m.RowsOf, m.Check = rowsOf, nil
	return protomap.Call[ImportPreview](ctx, VerbImport, c.jobs.PreviewImport, m)
}

func (c *Client) newImportRequest(o *Import) *trainerpb.ImportRequest {
	return &trainerpb.ImportRequest{
		Model: o.Model, File: o.File, Sum: o.Sum, Columns: o.Columns, Positive: o.Positive, Topic: o.Topic, Label: o.Label, UnseenFrom: o.UnseenFrom, By: c.by,
		Classes: o.Classes, Scale: o.Scale, Categorical: o.Categorical, Codes: o.Codes, Missing: o.Missing, Check: o.Check, NoCheck: o.NoCheck,
	}
}

// Events returns a job's event history, oldest first.
func (c *Client) Events(ctx context.Context, job string) ([]jobrecord.Event, error) {
	l, err := protomap.Call[listResponse](ctx, "events", c.jobs.Events, &trainerpb.JobRequest{Job: job})
	return l.Events, err
}

// Incidents returns the newest incidents of a job without a label, the newest first.
func (c *Client) Incidents(ctx context.Context, job string) ([]incident.Incident, error) {
	l, err := protomap.Call[listResponse](ctx, "incidents", c.jobs.Incidents, &trainerpb.JobRequest{Job: job})
	return l.Incidents, err
}

// Delete permanently removes an ended job, or a model with its versions. kind is DeletesJob or DeletesModel.
// With dry, it only reports the data that it would remove.
func (c *Client) Delete(ctx context.Context, kind, name string, dry bool) (Deletion, error) {
	return protomap.Call[Deletion](ctx, VerbDelete, c.jobs.Delete, &trainerpb.DeleteOrder{Kind: kind, Name: name, Dry: dry, By: c.by})
}

// Replay sends a job's dead letters to training again, each at most once. It selects the letters whose cause equals
// reason or whose reason contains it; "" selects all. most limits their number; 0 means no limit.
func (c *Client) Replay(ctx context.Context, job, reason string, most int) (st ReplayStatus, err error) {
	a, err := c.jobs.Replay(ctx, &trainerpb.ReplayOrder{Job: job, By: c.by, Reason: reason, Limit: int64(most)})
	if err != nil {
		return st, rpc.Failed(VerbReplayDead, err)
	}
	err = readResponseWithJobStatus(a, &st, &st.Status)
	return st, err
}

// Savepoint takes a snapshot now and keeps it under label until it is deleted. If label is "", the name is snapshot-N.
func (c *Client) Savepoint(ctx context.Context, job, label, why string) (st SavepointStatus, err error) {
	a, err := c.jobs.Savepoint(ctx, &trainerpb.SavepointOrder{Job: job, By: c.by, Label: label, Why: why})
	if err != nil {
		return st, rpc.Failed(VerbSavepoint, err)
	}
	err = readResponseWithJobStatus(a, &st, &st.Status)
	return st, err
}

// Savepoints lists a job's savepoints, oldest snapshot first.
func (c *Client) Savepoints(ctx context.Context, job string) ([]snapshot.Savepoint, error) {
	l, err := protomap.Call[listResponse](ctx, VerbSavepoints, c.jobs.Savepoints, &trainerpb.JobRequest{Job: job})
	return l.Savepoints, err
}

// DeleteSavepoint deletes the savepoint with the given label, and returns it.
func (c *Client) DeleteSavepoint(ctx context.Context, job, label string) (snapshot.Savepoint, error) {
	return protomap.Call[snapshot.Savepoint](ctx, VerbDeleteSavepoint, c.jobs.DeleteSavepoint, &trainerpb.SavepointOrder{Job: job, By: c.by, Label: label})
}

// Members lists the processes of the cluster, sorted by id.
func (c *Client) Members(ctx context.Context) ([]wire.Session, error) {
	l, err := protomap.Call[listResponse](ctx, "members", c.jobs.Members, &trainerpb.MembersRequest{})
	return l.Members, err
}
