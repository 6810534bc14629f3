package control

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/internal/model/upload"
	"github.com/tidemill/tidemill/internal/net/protomap"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/net/trainerpb"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// maxTextBytes limits the length of the user name and of the reason in an order.
const maxTextBytes = 1 << 14

// Server holds the callbacks that the gRPC service needs from its node.
type Server struct {
	// Lead returns this process's job service if its trainer leads, and otherwise a connection to the leader.
	Lead func(ctx context.Context) (*Service, grpc.ClientConnInterface, error)
}

// Register registers the API with r. r must be a server from internal/net/rpc, which maps errors to status codes and
// authorizes callers.
func Register(r grpc.ServiceRegistrar, s Server) {
	trainerpb.RegisterJobsServer(r, &grpcService{Server: s})
}

// grpcService implements trainerpb.JobsServer by passing each call to the leading trainer.
type grpcService struct {
	trainerpb.UnimplementedJobsServer
	Server
}

// leader returns either the local service, if this trainer leads, or a client of the leader. If a forwarded call
// reaches a non-leader, the leader has just changed, and the call fails instead of being forwarded again.
func (s *grpcService) leader(ctx context.Context) (context.Context, *Service, trainerpb.JobsClient, error) {
	t, conn, err := s.Lead(ctx)
	switch {
	case err != nil:
		return ctx, nil, nil, err
	case t != nil:
		return ctx, t, nil, nil
	case rpc.IsForwarded(ctx):
		return ctx, nil, nil, fmt.Errorf("the leader has just changed: %w", tidemill.ErrNotReady)
	}
	return rpc.WithForwardedFlag(ctx), nil, trainerpb.NewJobsClient(conn), nil
}

// queryLeader runs a read-only call on the leading trainer. If this process leads, queryLeader calls the function `here`; otherwise
// it forwards the call with the RPC `there`. If the leader is unreachable, it returns tidemill.ErrNotReady so that the
// caller can retry.
func queryLeader[Q, A any](ctx context.Context, s *grpcService, m *Q, there func(trainerpb.JobsClient, context.Context, *Q, ...grpc.CallOption) (*A, error), here func(*Service) (*A, error)) (*A, error) {
	out, t, to, err := s.leader(ctx)
	if err != nil {
		return nil, err
	}
	if t != nil {
		return here(t)
	}
	a, err := there(to, out, m)
	if errors.Is(err, tidemill.ErrUnavailable) && ctx.Err() == nil {
		err = errLeaderUnreachable(err)
	}
	return a, err
}

// errLeaderUnreachable returns the retryable error for a query that the leader did not answer. Another trainer will
// lead soon.
func errLeaderUnreachable(err error) error {
	return fmt.Errorf("the leading trainer has not answered (%v): %w", err, tidemill.ErrNotReady)
}

// runMutationOnLeader runs a call that changes state on the leading trainer, either in this process or by forwarding it. Its errors
// are not marked as retryable. by and why are the order's user name and reason.
func runMutationOnLeader[Q, A any](ctx context.Context, s *grpcService, by, why string, m *Q, there func(trainerpb.JobsClient, context.Context, *Q, ...grpc.CallOption) (*A, error), here func(*Service) (*A, error)) (*A, error) {
	if len(by) > maxTextBytes || len(why) > maxTextBytes {
		return nil, tidemill.Invalid("the user name has %d bytes, and the reason has %d", "use at most 16384 for each", len(by), len(why))
	}
	out, t, to, err := s.leader(ctx)
	if err != nil {
		return nil, err
	}
	if t != nil {
		return here(t)
	}
	return there(to, out, m)
}

func checkJobName(name string) error { return snapshot.CheckName("job", name) }

// Submit implements trainerpb.JobsServer.
func (s *grpcService) Submit(ctx context.Context, m *trainerpb.SubmitRequest) (*trainerpb.Submitted, error) {
	if err := upload.CheckJobFileSize(m.GetYaml()); err != nil { // check before forwarding the request to the leader
		return nil, err
	}
	return runMutationOnLeader(ctx, s, m.GetBy(), "", m, trainerpb.JobsClient.Submit, func(t *Service) (*trainerpb.Submitted, error) {
		st, err := t.Accept(ctx, &jobs.Submission{
			YAML: m.GetYaml(), File: m.GetFile(), UntilEnd: m.GetUntilEnd(), Graph: m.GetGraph(), Files: m.GetFiles(), From: jobs.From{Name: m.GetFrom(), Yes: m.GetYes()},
			RivalOf: m.GetRivalOf(), FewVersions: m.GetFewVersions(),
		})
		if err != nil {
			return nil, err
		}
		return fillResponseWithJobStatus(&trainerpb.Submitted{Job: new(trainerpb.Job)}, st, st.Status)
	})
}

// responseWithJobStatus is a response message that embeds a job's status.
type responseWithJobStatus interface {
	proto.Message
	GetJob() *trainerpb.Job
}

// fillResponseWithJobStatus fills a response message that embeds a job's status. It copies st to the message's job field, and
// takes the other fields from the Go response struct in the second argument.
func fillResponseWithJobStatus[M responseWithJobStatus](m M, all any, st jobs.Status) (M, error) {
	if err := protomap.Fill(m.GetJob(), st); err != nil {
		return m, err
	}
	return m, protomap.Fill(m, all, "job")
}

// Import implements trainerpb.JobsServer.
func (s *grpcService) Import(ctx context.Context, m *trainerpb.ImportRequest) (*trainerpb.Imported, error) {
	return runMutationOnLeader(ctx, s, m.GetBy(), "", m, trainerpb.JobsClient.Import, func(svc *Service) (*trainerpb.Imported, error) {
		return protomap.Message[trainerpb.Imported](svc.Import(ctx, decodeImport(m)))
	})
}

// PreviewImport implements trainerpb.JobsServer.
func (s *grpcService) PreviewImport(ctx context.Context, m *trainerpb.ImportRequest) (*trainerpb.ImportPreview, error) {
	return queryLeader(ctx, s, m, trainerpb.JobsClient.PreviewImport, func(svc *Service) (*trainerpb.ImportPreview, error) {
		p, err := svc.PreviewImport(ctx, decodeImport(m), m.GetRowsOf())
		out, err := protomap.Message[trainerpb.ImportPreview](ImportPreview{Topic: p.Topic, Joins: p.Joins}, err)
		if err == nil {
			out.Rows = p.Rows
		}
		return out, err
	})
}

func decodeImport(m *trainerpb.ImportRequest) *Import {
	return &Import{
		Model: m.GetModel(), File: m.GetFile(), Sum: m.GetSum(), Columns: m.GetColumns(), Positive: m.GetPositive(),
		Topic: m.GetTopic(), Label: m.GetLabel(), UnseenFrom: m.GetUnseenFrom(), By: m.GetBy(),
		Classes: m.GetClasses(), Scale: m.GetScale(), Check: m.GetCheck(), NoCheck: m.GetNoCheck(),
		ImportSpec: tidemill.ImportSpec{Categorical: m.GetCategorical(), Codes: m.GetCodes(), Missing: m.Missing},
	}
}

// Needs implements trainerpb.JobsServer. It needs no leader.
func (s *grpcService) Needs(_ context.Context, m *trainerpb.NeedsRequest) (*trainerpb.Needed, error) {
	return protomap.Message[trainerpb.Needed](NeedsOf(m.GetYaml(), m.GetFile()))
}

// Upload implements trainerpb.JobsServer.
func (s *grpcService) Upload(stream grpc.ClientStreamingServer[trainerpb.GraphPiece, trainerpb.Uploaded]) error {
	first, err := stream.Recv()
	if errors.Is(err, io.EOF) {
		return tidemill.Invalid("an upload without a file", "name the graph in the first message")
	}
	if err != nil {
		return err
	}
	ctx, t, to, err := s.leader(stream.Context())
	if err != nil {
		return err
	}
	next := func() ([]byte, error) {
		p, err := stream.Recv()
		return p.GetData(), err
	}
	if t == nil {
		return forwardUpload(ctx, to, first, next, stream)
	}
	if err := t.Uploads().Take(ctx, first.GetGraph(), first.GetFile(), first.GetSize(), next); err != nil {
		return err
	}
	return stream.SendAndClose(&trainerpb.Uploaded{Graph: first.GetGraph()})
}

// forwardUpload forwards an uploaded file to the leader.
func forwardUpload(ctx context.Context, to trainerpb.JobsClient, first *trainerpb.GraphPiece, next func() ([]byte, error), back grpc.ClientStreamingServer[trainerpb.GraphPiece, trainerpb.Uploaded]) error {
	up, err := to.Upload(ctx)
	if err != nil {
		return err
	}
	for m := first; ; {
		if err := up.Send(m); err != nil {
			break // CloseAndRecv returns the reason
		}
		data, err := next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		m = &trainerpb.GraphPiece{Data: data}
	}
	done, err := up.CloseAndRecv()
	if err != nil {
		return err
	}
	return back.SendAndClose(done)
}

// List implements trainerpb.JobsServer.
func (s *grpcService) List(ctx context.Context, m *trainerpb.ListRequest) (*trainerpb.JobList, error) {
	return queryLeader(ctx, s, m, trainerpb.JobsClient.List, func(t *Service) (*trainerpb.JobList, error) {
		all, err := t.Statuses(ctx)
		return protomap.Message[trainerpb.JobList](listResponse{Jobs: all}, err)
	})
}

// listResponse is the Go counterpart of the response messages that contain a list.
type listResponse struct {
	Jobs       []jobs.Status        `json:"jobs,omitempty"`
	Events     []jobrecord.Event    `json:"events,omitempty"`
	Savepoints []snapshot.Savepoint `json:"savepoints,omitempty"`
	Incidents  []incident.Incident  `json:"incidents,omitempty"`
	Members    []wire.Session       `json:"members,omitempty"`
}

// Get implements trainerpb.JobsServer.
func (s *grpcService) Get(ctx context.Context, m *trainerpb.JobRequest) (*trainerpb.Job, error) {
	if err := checkJobName(m.GetJob()); err != nil {
		return nil, err
	}
	return queryLeader(ctx, s, m, trainerpb.JobsClient.Get, func(t *Service) (*trainerpb.Job, error) {
		return protomap.Message[trainerpb.Job](t.Status(ctx, m.GetJob()))
	})
}

// Watch implements trainerpb.JobsServer.
func (s *grpcService) Watch(m *trainerpb.JobRequest, stream grpc.ServerStreamingServer[trainerpb.Job]) error {
	if err := checkJobName(m.GetJob()); err != nil {
		return err
	}
	ctx, t, to, err := s.leader(stream.Context())
	if err != nil {
		return err
	}
	if t != nil {
		return t.Watch(ctx, m.GetJob(), func(st *jobs.Status) error {
			j := new(trainerpb.Job)
			if err := protomap.Fill(j, st); err != nil {
				return err
			}
			return stream.Send(j)
		})
	}
	from, err := to.Watch(ctx, m)
	for err == nil {
		var j *trainerpb.Job
		if j, err = from.Recv(); err == nil {
			err = stream.Send(j)
		}
	}
	if (errors.Is(err, io.EOF) || errors.Is(err, tidemill.ErrUnavailable)) && ctx.Err() == nil {
		err = errLeaderUnreachable(err)
	}
	return err
}

// Spec implements trainerpb.JobsServer.
func (s *grpcService) Spec(ctx context.Context, m *trainerpb.JobRequest) (*trainerpb.JobSpec, error) {
	if err := checkJobName(m.GetJob()); err != nil {
		return nil, err
	}
	return queryLeader(ctx, s, m, trainerpb.JobsClient.Spec, func(t *Service) (*trainerpb.JobSpec, error) {
		yaml, err := t.Spec(ctx, m.GetJob())
		return &trainerpb.JobSpec{Yaml: yaml}, err
	})
}

// Events implements trainerpb.JobsServer.
func (s *grpcService) Events(ctx context.Context, m *trainerpb.JobRequest) (*trainerpb.EventList, error) {
	if err := checkJobName(m.GetJob()); err != nil {
		return nil, err
	}
	return queryLeader(ctx, s, m, trainerpb.JobsClient.Events, func(t *Service) (*trainerpb.EventList, error) {
		all, err := t.Events(ctx, m.GetJob())
		return protomap.Message[trainerpb.EventList](listResponse{Events: all}, err)
	})
}

// Incidents implements trainerpb.JobsServer.
func (s *grpcService) Incidents(ctx context.Context, m *trainerpb.JobRequest) (*trainerpb.IncidentList, error) {
	if err := checkJobName(m.GetJob()); err != nil {
		return nil, err
	}
	return queryLeader(ctx, s, m, trainerpb.JobsClient.Incidents, func(t *Service) (*trainerpb.IncidentList, error) {
		all, err := t.Incidents(ctx, m.GetJob())
		return protomap.Message[trainerpb.IncidentList](listResponse{Incidents: all}, err)
	})
}

// Pause implements trainerpb.JobsServer.
func (s *grpcService) Pause(ctx context.Context, m *trainerpb.Order) (*trainerpb.Job, error) {
	if err := checkJobName(m.GetJob()); err != nil {
		return nil, err
	}
	return runMutationOnLeader(ctx, s, m.GetBy(), "", m, trainerpb.JobsClient.Pause, func(t *Service) (*trainerpb.Job, error) {
		return protomap.Message[trainerpb.Job](t.Pause(ctx, m.GetJob(), m.GetBy()))
	})
}

// Resume implements trainerpb.JobsServer.
func (s *grpcService) Resume(ctx context.Context, m *trainerpb.ResumeOrder) (*trainerpb.Job, error) {
	if err := checkJobName(m.GetJob()); err != nil {
		return nil, err
	}
	return runMutationOnLeader(ctx, s, m.GetBy(), "", m, trainerpb.JobsClient.Resume, func(t *Service) (*trainerpb.Job, error) {
		return protomap.Message[trainerpb.Job](t.Resume(ctx, m.GetJob(), m.GetMaxBadRows()))
	})
}

// Stop implements trainerpb.JobsServer.
func (s *grpcService) Stop(ctx context.Context, m *trainerpb.StopOrder) (*trainerpb.Job, error) {
	if err := checkJobName(m.GetJob()); err != nil {
		return nil, err
	}
	return runMutationOnLeader(ctx, s, m.GetBy(), "", m, trainerpb.JobsClient.Stop, func(t *Service) (*trainerpb.Job, error) {
		return protomap.Message[trainerpb.Job](t.End(ctx, m.GetJob(), m.GetBy(), m.GetCancel()))
	})
}

// Delete implements trainerpb.JobsServer.
func (s *grpcService) Delete(ctx context.Context, m *trainerpb.DeleteOrder) (*trainerpb.Deletion, error) {
	if err := checkJobName(m.GetName()); err != nil {
		return nil, err
	}
	return runMutationOnLeader(ctx, s, m.GetBy(), "", m, trainerpb.JobsClient.Delete, func(t *Service) (*trainerpb.Deletion, error) {
		return protomap.Message[trainerpb.Deletion](t.Delete(ctx, m.GetKind(), m.GetName(), m.GetDry(), m.GetBy()))
	})
}

// Replay implements trainerpb.JobsServer.
func (s *grpcService) Replay(ctx context.Context, m *trainerpb.ReplayOrder) (*trainerpb.Replayed, error) {
	if err := checkJobName(m.GetJob()); err != nil {
		return nil, err
	}
	return runMutationOnLeader(ctx, s, m.GetBy(), m.GetReason(), m, trainerpb.JobsClient.Replay, func(t *Service) (*trainerpb.Replayed, error) {
		st, err := t.ReplayDead(ctx, m.GetJob(), m.GetReason(), int(m.GetLimit()))
		if err != nil {
			return nil, err
		}
		return fillResponseWithJobStatus(&trainerpb.Replayed{Job: new(trainerpb.Job)}, st, st.Status)
	})
}

// Savepoint implements trainerpb.JobsServer.
func (s *grpcService) Savepoint(ctx context.Context, m *trainerpb.SavepointOrder) (*trainerpb.Savepointed, error) {
	if err := checkJobName(m.GetJob()); err != nil {
		return nil, err
	}
	return runMutationOnLeader(ctx, s, m.GetBy(), m.GetWhy(), m, trainerpb.JobsClient.Savepoint, func(t *Service) (*trainerpb.Savepointed, error) {
		st, err := t.Savepoint(ctx, m.GetJob(), m.GetLabel(), m.GetBy(), m.GetWhy())
		if err != nil {
			return nil, err
		}
		return fillResponseWithJobStatus(&trainerpb.Savepointed{Job: new(trainerpb.Job)}, st, st.Status)
	})
}

// Savepoints implements trainerpb.JobsServer.
func (s *grpcService) Savepoints(ctx context.Context, m *trainerpb.JobRequest) (*trainerpb.SavepointList, error) {
	if err := checkJobName(m.GetJob()); err != nil {
		return nil, err
	}
	return queryLeader(ctx, s, m, trainerpb.JobsClient.Savepoints, func(t *Service) (*trainerpb.SavepointList, error) {
		all, err := t.Savepoints(ctx, m.GetJob())
		return protomap.Message[trainerpb.SavepointList](listResponse{Savepoints: all}, err)
	})
}

// DeleteSavepoint implements trainerpb.JobsServer.
func (s *grpcService) DeleteSavepoint(ctx context.Context, m *trainerpb.SavepointOrder) (*trainerpb.SavepointRecord, error) {
	if err := checkJobName(m.GetJob()); err != nil {
		return nil, err
	}
	return runMutationOnLeader(ctx, s, m.GetBy(), m.GetWhy(), m, trainerpb.JobsClient.DeleteSavepoint, func(t *Service) (*trainerpb.SavepointRecord, error) {
		return protomap.Message[trainerpb.SavepointRecord](t.DeleteSavepoint(ctx, m.GetJob(), m.GetLabel()))
	})
}

// Members implements trainerpb.JobsServer.
func (s *grpcService) Members(ctx context.Context, m *trainerpb.MembersRequest) (*trainerpb.MemberList, error) {
	return queryLeader(ctx, s, m, trainerpb.JobsClient.Members, func(t *Service) (*trainerpb.MemberList, error) {
		all, err := t.Members(ctx)
		return protomap.Message[trainerpb.MemberList](listResponse{Members: all}, err)
	})
}
