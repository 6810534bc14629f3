package history

import (
	"context"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/net/protomap"
	"github.com/tidemill/tidemill/internal/quality/history/historypb"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// Service reports on the quality of models. A node implements it in process, and NewClient over gRPC.
type Service interface {
	// Judged returns a model's versions, gate decisions and champion changes, starting after the given version number
	// and champion record number. If both numbers are 0, it returns the whole history.
	Judged(ctx context.Context, model string, versionsAfter, changesAfter int64) (*Judged, error)
	// Learned returns a job's progressive validation curve.
	Learned(ctx context.Context, job string) (progress.Curve, error)
	// Matters measures the importance of a recent version's columns. It returns tidemill.ErrNotFound if no version has
	// enough unseen rows.
	Matters(ctx context.Context, model string) (*Matters, error)
	// Curves evaluates a binary model's served predictions, or else a recent version. It returns tidemill.ErrNotFound if there
	// are too few rows.
	Curves(ctx context.Context, model string) (*Evaluation, error)
	// Rivals lists the versions and jobs that are compared on a model's newest rows. If model is "", it lists those of
	// all models.
	Rivals(ctx context.Context, model string) ([]wire.Contender, error)
}

// Register serves s over gRPC. r must be a server of internal/net/rpc, which maps errors to status codes and authorizes
// callers.
func Register(r grpc.ServiceRegistrar, s Service) {
	historypb.RegisterHistoryServer(r, &grpcService{service: s})
}

// grpcService converts between protobuf messages and the types of Service.
type grpcService struct {
	historypb.UnimplementedHistoryServer
	service Service
}

// contenderList is the Go counterpart of historypb.ContenderList.
type contenderList struct {
	Contenders []wire.Contender `json:"contenders"`
}

// Judged implements historypb.HistoryServer.
func (s *grpcService) Judged(ctx context.Context, m *historypb.JudgedRequest) (*historypb.JudgedReply, error) {
	if err := snapshot.CheckName("model", m.GetModel()); err != nil {
		return nil, err
	}
	return protomap.Message[historypb.JudgedReply](s.service.Judged(ctx, m.GetModel(), m.GetVersionsAfter(), m.GetChangesAfter()))
}

// Learned implements historypb.HistoryServer.
func (s *grpcService) Learned(ctx context.Context, m *historypb.JobRequest) (*historypb.LearningCurve, error) {
	if err := snapshot.CheckName("job", m.GetJob()); err != nil {
		return nil, err
	}
	return protomap.Message[historypb.LearningCurve](s.service.Learned(ctx, m.GetJob()))
}

// Matters implements historypb.HistoryServer.
func (s *grpcService) Matters(ctx context.Context, m *historypb.ModelRequest) (*historypb.Importance, error) {
	if err := snapshot.CheckName("model", m.GetModel()); err != nil {
		return nil, err
	}
	return protomap.Message[historypb.Importance](s.service.Matters(ctx, m.GetModel()))
}

// Curves implements historypb.HistoryServer.
func (s *grpcService) Curves(ctx context.Context, m *historypb.ModelRequest) (*historypb.Evaluation, error) {
	if err := snapshot.CheckName("model", m.GetModel()); err != nil {
		return nil, err
	}
	return protomap.Message[historypb.Evaluation](s.service.Curves(ctx, m.GetModel()))
}

// Rivals implements historypb.HistoryServer.
func (s *grpcService) Rivals(ctx context.Context, m *historypb.ModelRequest) (*historypb.ContenderList, error) {
	if m.GetModel() != "" {
		if err := snapshot.CheckName("model", m.GetModel()); err != nil {
			return nil, err
		}
	}
	all, err := s.service.Rivals(ctx, m.GetModel())
	return protomap.Message[historypb.ContenderList](contenderList{all}, err)
}
