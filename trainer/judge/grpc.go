package judge

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/judgepb"
)

// Service is the judge's API. A Judge implements it in process, and NewClient over gRPC.
type Service interface {
	Hand
	// Versions lists a model's versions, oldest first. It returns tidemill.ErrNotFound if there are none.
	Versions(ctx context.Context, model string, evidence bool) ([]VersionStatus, error)
	// Explain returns the status and decisions of a version. Version 0 means the serving version.
	Explain(ctx context.Context, model string, version int64) (Explanation, error)
	// Watch calls f with the state of a model's gate, immediately and after each change, until ctx ends or f fails.
	Watch(ctx context.Context, model string, f func(*State) error) error
	// Label sets or removes a label by which requests can select a version. It returns the model's resulting labels.
	Label(ctx context.Context, l Label) (map[string]int64, error)
	// Follow calls f with a model's deltas until ctx ends or f fails. Only the process that leads the model's job has
	// them.
	Follow(ctx context.Context, model string, f func(*delta.Delta) error) error
}

// maxOrderText is the maximum length of an order's user name and of its reason, in bytes.
const maxOrderText = 1 << 14

// Register serves s over gRPC. r must be a server of internal/net/rpc, which maps errors to status codes and authorizes
// callers.
func Register(r grpc.ServiceRegistrar, s Service) {
	judgepb.RegisterJudgeServer(r, &grpcService{judge: s})
}

// grpcService converts between protobuf messages and the types of Service.
type grpcService struct {
	judgepb.UnimplementedJudgeServer
	judge Service
}

// Versions implements judgepb.JudgeServer.
func (s *grpcService) Versions(ctx context.Context, m *judgepb.VersionsRequest) (*judgepb.VersionsReply, error) {
	if err := snapshot.CheckName("model", m.GetModel()); err != nil {
		return nil, err
	}
	all, err := s.judge.Versions(ctx, m.GetModel(), m.GetEvidence())
	if err != nil {
		return nil, err
	}
	out := &judgepb.VersionsReply{}
	for i := range all {
		out.Versions = append(out.Versions, encodeVersion(&all[i]))
	}
	return out, nil
}

// Explain implements judgepb.JudgeServer.
func (s *grpcService) Explain(ctx context.Context, m *judgepb.ExplainRequest) (*judgepb.Explanation, error) {
	if err := checkModelVersion(m.GetModel(), m.GetVersion()); err != nil {
		return nil, err
	}
	e, err := s.judge.Explain(ctx, m.GetModel(), m.GetVersion())
	if err != nil {
		return nil, err
	}
	out := &judgepb.Explanation{Version: encodeVersion(&e.VersionStatus), Champion: encodeChampion(e.Champion)}
	for i := range e.Decisions {
		d := &e.Decisions[i]
		out.Decisions = append(out.Decisions, &judgepb.Decision{
			Decision: d.Decision, Provisional: d.Provisional, Withdrawn: d.Withdrawn, Reason: d.Reason, By: d.By, At: encodeTime(d.At), Evidence: encodeChecks(d.Evidence),
		})
	}
	if e.Choice != nil {
		if out.Choice, err = json.Marshal(e.Choice); err != nil {
			return nil, err
		}
	}
	if e.Spec != nil {
		out.Spec, err = json.Marshal(e.Spec)
	}
	return out, err
}

// Promote implements judgepb.JudgeServer.
func (s *grpcService) Promote(ctx context.Context, m *judgepb.Order) (*judgepb.Champion, error) {
	return s.handleOperatorOrder(ctx, gate.KindPromote, m)
}

// Rollback implements judgepb.JudgeServer.
func (s *grpcService) Rollback(ctx context.Context, m *judgepb.Order) (*judgepb.Champion, error) {
	return s.handleOperatorOrder(ctx, gate.KindRollback, m)
}

func (s *grpcService) handleOperatorOrder(ctx context.Context, kind string, m *judgepb.Order) (*judgepb.Champion, error) {
	if err := checkModelVersion(m.GetModel(), m.GetVersion()); err != nil {
		return nil, err
	}
	if err := checkUserAndReasonLength(m.GetBy(), m.GetWhy()); err != nil {
		return nil, err
	}
	rec, err := s.judge.ByHand(ctx, Order{Kind: kind, Model: m.GetModel(), Version: m.GetVersion(), By: m.GetBy(), Why: m.GetWhy()})
	if err != nil {
		return nil, err
	}
	return encodeChampion(&rec), nil
}

// Label implements judgepb.JudgeServer.
func (s *grpcService) Label(ctx context.Context, m *judgepb.LabelOrder) (*judgepb.Labels, error) {
	if err := checkModelVersion(m.GetModel(), m.GetVersion()); err != nil {
		return nil, err
	}
	if err := checkUserAndReasonLength(m.GetBy(), m.GetWhy()); err != nil {
		return nil, err
	}
	all, err := s.judge.Label(ctx, Label{Model: m.GetModel(), Name: m.GetName(), Version: m.GetVersion(), By: m.GetBy(), Why: m.GetWhy()})
	if err != nil {
		return nil, err
	}
	return &judgepb.Labels{Versions: all}, nil
}

// Watch implements judgepb.JudgeServer.
func (s *grpcService) Watch(m *judgepb.WatchRequest, stream grpc.ServerStreamingServer[judgepb.Standing]) error {
	if err := snapshot.CheckName("model", m.GetModel()); err != nil {
		return err
	}
	return s.judge.Watch(stream.Context(), m.GetModel(), func(st *State) error {
		out := &judgepb.Standing{Serves: encodeChampion(st.Serves), Trouble: st.Trouble}
		for _, v := range slices.Sorted(maps.Keys(st.Waits)) {
			out.Candidates = append(out.Candidates, &judgepb.Candidate{Version: v, Waits: st.Waits[v]})
		}
		if l := st.Live; l != nil {
			out.Live = &judgepb.Live{Version: l.Version, Rows: l.Rows, Loss: l.Loss, ConstantLoss: l.Constant}
		}
		return stream.Send(out)
	})
}

func checkUserAndReasonLength(by, why string) error {
	if len(by) > maxOrderText || len(why) > maxOrderText {
		return tidemill.Invalid("the order's user name (%d bytes) or reason (%d bytes) is too long", "use at most 16384 bytes for each", len(by), len(why))
	}
	return nil
}

func checkModelVersion(model string, version int64) error {
	if err := snapshot.CheckName("model", model); err != nil {
		return err
	}
	if version < 0 {
		return tidemill.Invalid("invalid version number %d", "versions count from 1", version)
	}
	return nil
}

func encodeVersion(v *VersionStatus) *judgepb.Version {
	m := &judgepb.Version{
		Model: v.Model, Number: v.Number, Job: v.Job, Lineage: v.Lineage, Snapshot: v.Snapshot, Parent: v.Parent, Cut: v.Cut, SpecHash: v.SpecHash,
		WatermarkMs: v.Watermark, Examples: v.Examples, Created: encodeTime(v.Created), Digest: v.Digest, Profile: v.Profile,
		Decision: v.Decision, Provisional: v.Provisional, Withdrawn: v.Withdrawn, Waits: v.Waits, Constant: v.Constant,
		Reason: v.Reason, By: v.By, Evidence: encodeChecks(v.Evidence), Serves: v.Serves, Labels: v.Labels,
	}
	m.CopyOf, m.RolledBack, m.Baseline = v.CopyOf, v.RolledBack, v.Baseline
	if q := v.Recent; q != nil {
		m.Recent = &judgepb.Quality{Rows: q.Rows, Loss: q.Loss, BaselineLoss: q.Baseline, Accuracy: q.Accuracy, Auc: q.AUC, Unit: q.Unit}
	}
	if s := v.Served; s != nil {
		m.Served = &judgepb.ServedLoss{
			Loss: s.Loss, BaselineLoss: s.Baseline, Rows: s.Rows, Version: s.Version, Of: s.Of, VersionsLoss: s.VersionsLoss, Delay: s.Delay, AtDelay: s.AtDelay,
			Regression: s.Regression, Name: s.Name, Metrics: encodeTaskMetrics(s.Metrics),
			Positives: s.Positives, RatioLow: s.RatioLow, RatioHigh: s.RatioHigh, Withheld: s.Withheld, Accuracy: s.Accuracy, Text: s.String(),
		}
	}
	for _, o := range v.Origins {
		m.Origins = append(m.Origins, &judgepb.Origin{Topic: o.Topic, Partition: int32(o.Partition), First: o.First, Round: o.Round, End: o.End, Identity: o.Identity})
	}
	return m
}

func encodeChecks(checks []tidemill.Check) []*judgepb.Check {
	var out []*judgepb.Check
	for _, c := range checks {
		out = append(out, &judgepb.Check{Name: c.Name, Status: c.Status, Detail: c.Detail, Values: c.Values})
	}
	return out
}

func encodeChampion(c *tidemill.Champion) *judgepb.Champion {
	if c == nil {
		return nil
	}
	return &judgepb.Champion{
		Model: c.Model, Seq: c.Seq, Version: c.Version, Anchor: c.Anchor, Kind: c.Kind, Provisional: c.Provisional, Frozen: c.Frozen, Constant: c.Constant,
		By: c.By, Why: c.Why, At: encodeTime(c.At),
	}
}

func encodeTime(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

func encodeTaskMetrics(m *tidemill.TaskMetrics) *judgepb.TaskMetrics {
	if m == nil {
		return nil
	}
	out := &judgepb.TaskMetrics{Baseline: m.Baseline}
	for _, v := range m.Values {
		out.Values = append(out.Values, &judgepb.TaskMetric{Name: v.Name, Title: v.Title, Rows: v.Rows, Value: v.Value, Baseline: v.Baseline, Low: v.Low, High: v.High})
	}
	return out
}
