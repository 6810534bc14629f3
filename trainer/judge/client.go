package judge

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/judgepb"
)

// NewClient returns a client of the judge at the other end of conn. The caller still owns conn. The client is safe for
// concurrent use. After tidemill.ErrUnavailable, an order may or may not have been carried out.
func NewClient(conn grpc.ClientConnInterface) Service {
	return &grpcClient{judgepb.NewJudgeClient(conn)}
}

type grpcClient struct{ judge judgepb.JudgeClient }

// Versions implements Service.
func (c *grpcClient) Versions(ctx context.Context, model string, evidence bool) ([]VersionStatus, error) {
	m, err := c.judge.Versions(ctx, &judgepb.VersionsRequest{Model: model, Evidence: evidence})
	if err != nil {
		return nil, rpc.Failed("versions", err)
	}
	var out []VersionStatus
	for _, v := range m.GetVersions() {
		out = append(out, decodeVersion(v))
	}
	return out, nil
}

// Explain implements Service.
func (c *grpcClient) Explain(ctx context.Context, model string, version int64) (Explanation, error) {
	m, err := c.judge.Explain(ctx, &judgepb.ExplainRequest{Model: model, Version: version})
	if err != nil {
		return Explanation{}, rpc.Failed("explain", err)
	}
	e := Explanation{VersionStatus: decodeVersion(m.GetVersion()), Champion: decodeChampion(m.GetChampion())}
	for _, d := range m.GetDecisions() {
		e.Decisions = append(e.Decisions, tidemill.Decision{
			Model: e.Model, Version: e.Number, Decision: d.GetDecision(), Provisional: d.GetProvisional(), Withdrawn: d.GetWithdrawn(),
			Reason: d.GetReason(), By: d.GetBy(), At: decodeTime(d.GetAt()), Evidence: decodeChecks(d.GetEvidence()),
		})
	}
	if len(m.GetChoice()) > 0 {
		if err := json.Unmarshal(m.GetChoice(), &e.Choice); err != nil {
			return e, fmt.Errorf("explain: cannot decode the inferred column types: %w: %w", tidemill.ErrCorrupt, err)
		}
	}
	if len(m.GetSpec()) > 0 {
		if err := json.Unmarshal(m.GetSpec(), &e.Spec); err != nil {
			return e, fmt.Errorf("explain: cannot decode the version's job spec: %w: %w", tidemill.ErrCorrupt, err)
		}
	}
	return e, nil
}

// ByHand implements Service.
func (c *grpcClient) ByHand(ctx context.Context, o Order) (tidemill.Champion, error) {
	m := &judgepb.Order{Model: o.Model, Version: o.Version, By: o.By, Why: o.Why}
	call := c.judge.Promote
	switch o.Kind {
	case gate.KindPromote:
	case gate.KindRollback:
		call = c.judge.Rollback
	default:
		return tidemill.Champion{}, tidemill.Invalid("unknown kind of order %q", "use promote or rollback", o.Kind)
	}
	rec, err := call(ctx, m)
	if err != nil {
		return tidemill.Champion{}, rpc.Failed(o.Kind, err)
	}
	return *decodeChampion(rec), nil
}

// Label implements Service.
func (c *grpcClient) Label(ctx context.Context, l Label) (map[string]int64, error) {
	m, err := c.judge.Label(ctx, &judgepb.LabelOrder{Model: l.Model, Name: l.Name, Version: l.Version, By: l.By, Why: l.Why})
	if err != nil {
		return nil, rpc.Failed(VerbLabel, err)
	}
	return m.GetVersions(), nil
}

// Watch implements Service.
func (c *grpcClient) Watch(ctx context.Context, model string, f func(*State) error) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	stream, err := c.judge.Watch(ctx, &judgepb.WatchRequest{Model: model})
	if err != nil {
		return rpc.Failed("watch", err)
	}
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return fmt.Errorf("watch: the node closed the stream: %w", tidemill.ErrUnavailable)
		}
		if err != nil {
			return rpc.Failed("watch", err)
		}
		st := &State{Serves: decodeChampion(m.GetServes()), Trouble: m.GetTrouble()}
		for _, v := range m.GetCandidates() {
			if st.Waits == nil {
				st.Waits = map[int64]string{}
			}
			st.Waits[v.GetVersion()] = v.GetWaits()
		}
		if l := m.GetLive(); l != nil {
			st.Live = &jobs.Reign{Version: l.GetVersion(), Rows: l.GetRows(), Loss: l.GetLoss(), Constant: l.GetConstantLoss()}
		}
		if err := f(st); err != nil {
			return err
		}
	}
}

func decodeVersion(m *judgepb.Version) VersionStatus {
	v := VersionStatus{
		Version: tidemill.Version{
			Model: m.GetModel(), Number: m.GetNumber(), Job: m.GetJob(), Lineage: m.GetLineage(), Snapshot: m.GetSnapshot(), Parent: m.GetParent(), Cut: m.GetCut(),
			SpecHash: m.GetSpecHash(), Watermark: m.GetWatermarkMs(), Examples: m.GetExamples(), Created: decodeTime(m.GetCreated()), Digest: m.GetDigest(), Profile: m.GetProfile(),
		},
		Decision: m.GetDecision(), Provisional: m.GetProvisional(), Withdrawn: m.GetWithdrawn(), Waits: m.GetWaits(), Constant: m.GetConstant(),
		Reason: m.GetReason(), By: m.GetBy(), Evidence: decodeChecks(m.GetEvidence()), Serves: m.GetServes(), Labels: m.GetLabels(),
	}
	v.CopyOf, v.RolledBack, v.Baseline = m.GetCopyOf(), m.GetRolledBack(), m.GetBaseline()
	if q := m.GetRecent(); q != nil {
		v.Recent = &wire.Quality{Rows: q.GetRows(), Loss: q.GetLoss(), Baseline: q.GetBaselineLoss(), Accuracy: q.Accuracy, AUC: q.Auc, Unit: q.GetUnit()}
	}
	if s := m.GetServed(); s != nil {
		v.Served = &tidemill.ServedLoss{
			Loss: s.GetLoss(), Baseline: s.GetBaselineLoss(), Rows: s.GetRows(), Version: s.GetVersion(), Of: s.GetOf(), VersionsLoss: s.GetVersionsLoss(),
			Delay: s.GetDelay(), AtDelay: s.GetAtDelay(), Regression: s.GetRegression(), Name: s.GetName(), Metrics: decodeTaskMetrics(s.GetMetrics()),
			Positives: s.Positives, RatioLow: s.GetRatioLow(), RatioHigh: s.GetRatioHigh(), Withheld: s.GetWithheld(), Accuracy: s.Accuracy,
		}
	}
	for _, o := range m.GetOrigins() {
		v.Origins = append(v.Origins, tidemill.Origin{Topic: o.GetTopic(), Partition: int(o.GetPartition()), First: o.GetFirst(), Round: o.GetRound(), End: o.GetEnd(), Identity: o.GetIdentity()})
	}
	return v
}

func decodeChecks(checks []*judgepb.Check) []tidemill.Check {
	var out []tidemill.Check
	for _, c := range checks {
		out = append(out, tidemill.Check{Name: c.GetName(), Status: c.GetStatus(), Detail: c.GetDetail(), Values: c.GetValues()})
	}
	return out
}

func decodeChampion(m *judgepb.Champion) *tidemill.Champion {
	if m == nil {
		return nil
	}
	return &tidemill.Champion{
		Model: m.GetModel(), Seq: m.GetSeq(), Version: m.GetVersion(), Anchor: m.GetAnchor(), Kind: m.GetKind(), Provisional: m.GetProvisional(), Frozen: m.GetFrozen(),
		Constant: m.GetConstant(), By: m.GetBy(), Why: m.GetWhy(), At: decodeTime(m.GetAt()),
	}
}

func decodeTime(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}

func decodeTaskMetrics(m *judgepb.TaskMetrics) *tidemill.TaskMetrics {
	if m == nil {
		return nil
	}
	out := &tidemill.TaskMetrics{Baseline: m.GetBaseline()}
	for _, v := range m.GetValues() {
		out.Values = append(out.Values, tidemill.TaskMetric{Name: v.GetName(), Title: v.GetTitle(), Rows: v.GetRows(), Value: v.GetValue(), Baseline: v.GetBaseline(), Low: v.GetLow(), High: v.GetHigh()})
	}
	return out
}
