package jobs

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/jobs/api"
	"github.com/tidemill/tidemill/trainer"
)

// Client calls the API for jobs, and returns the types of package trainer.
//
// Deprecated: Use api.Client.
type Client struct{ *api.Client }

// NewClient returns a client of the node at the other end of conn. by names the sender of its orders.
//
// Deprecated: Use api.NewClient.
func NewClient(conn grpc.ClientConnInterface, by string) *Client {
	return &Client{api.NewClient(conn, by)}
}

// Submit checks a job file and starts the job.
func (c *Client) Submit(ctx context.Context, s *jobs.Submission) (trainer.SubmitStatus, error) {
	st, err := c.Client.Submit(ctx, s)
	return trainer.SubmitStatus{JobStatus: st.Status, From: st.From, Carried: st.Carried, Notes: st.Notes}, err
}

// Savepoint takes a snapshot and keeps it under a label.
func (c *Client) Savepoint(ctx context.Context, job, label, why string) (trainer.SavepointStatus, error) {
	st, err := c.Client.Savepoint(ctx, job, label, why)
	return trainer.SavepointStatus{JobStatus: st.Status, Savepoint: st.Savepoint}, err
}

// Replay trains a job's dead letters again.
func (c *Client) Replay(ctx context.Context, job, reason string, most int) (trainer.ReplayStatus, error) {
	st, err := c.Client.Replay(ctx, job, reason, most)
	return trainer.ReplayStatus{
		JobStatus: st.Status, Letters: st.Letters, Replayed: st.Replayed, Before: st.Before, Undecoded: st.Undecoded, Left: st.Left,
		Topic: st.Topic, Partition: st.Partition,
	}, err
}

// Order describes a call that may have changed something.
//
// Deprecated: Use api.Order.
type Order = api.Order

// Server configures a relay of the API.
//
// Deprecated: Use api.Server.
type Server struct {
	// Lead returns a connection to a node of the cluster. A Trainer no longer answers the API, so the first result is ignored.
	Lead func(ctx context.Context) (*trainer.Trainer, grpc.ClientConnInterface, error)
	// Done is called after each call that may have changed something.
	Done func(ctx context.Context, o api.Order, took time.Duration, err error)
}

// Register offers the API over gRPC, and forwards each call to the connection that s.Lead returns.
//
// Deprecated: Use api.Register.
func Register(r grpc.ServiceRegistrar, s Server) {
	api.Register(r, api.Server{Done: s.Done, Lead: func(ctx context.Context) (*jobs.Service, grpc.ClientConnInterface, error) {
		_, conn, err := s.Lead(ctx)
		if err == nil && conn == nil {
			err = tidemill.Invalid("Server.Lead returned no connection", "return a connection to a node, or use package jobs/api")
		}
		return nil, conn, err
	}})
}
