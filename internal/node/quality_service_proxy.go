package node

import (
	"context"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/trainer/judge"
)

// qualityServiceProxy implements history.Service for gRPC callers and for the web page. Any judge can answer the calls about a
// model, but only the leader has a job's learning curve. Calls that this node cannot answer are forwarded to the leader.
// The web page bypasses the gRPC server, so the proxy applies runUnlessStorageOutage itself.
type qualityServiceProxy struct{ n *Node }

var errLeaderChanged = fmt.Errorf("the leader has just changed: %w", tidemill.ErrNotReady)

// callLocalJudgeOrLeader runs a call on this node's judge through local. If the node has no judge, it runs remote on the leader.
func callLocalJudgeOrLeader[T any](ctx context.Context, n *Node, local func(context.Context, *judge.Judge) (T, error), remote func(context.Context, history.Service) (T, error)) (T, error) {
	return runUnlessStorageOutage(ctx, n, func(ctx context.Context) (zero T, _ error) {
		if j := n.local.judge.Load(); j != nil {
			return local(ctx, j)
		}
		own, conn, err := n.leaderJobService(ctx)
		switch {
		case err != nil:
			return zero, err
		case own != nil || rpc.IsForwarded(ctx): // a leader lacks its judge only while its session begins or ends
			return zero, errLeaderChanged
		}
		return remote(rpc.WithForwardedFlag(ctx), history.NewClient(conn))
	})
}

func (s qualityServiceProxy) Judged(ctx context.Context, model string, versionsAfter, changesAfter int64) (*history.Judged, error) {
	return callLocalJudgeOrLeader(ctx, s.n,
		func(ctx context.Context, j *judge.Judge) (*history.Judged, error) {
			return j.History(ctx, model, versionsAfter, changesAfter)
		},
		func(ctx context.Context, h history.Service) (*history.Judged, error) {
			return h.Judged(ctx, model, versionsAfter, changesAfter)
		})
}

func (s qualityServiceProxy) Matters(ctx context.Context, model string) (*history.Matters, error) {
	return callLocalJudgeOrLeader(ctx, s.n,
		func(ctx context.Context, j *judge.Judge) (*history.Matters, error) {
			return j.Importance(ctx, model)
		},
		func(ctx context.Context, h history.Service) (*history.Matters, error) {
			return h.Matters(ctx, model)
		})
}

func (s qualityServiceProxy) Curves(ctx context.Context, model string) (*history.Evaluation, error) {
	return callLocalJudgeOrLeader(ctx, s.n,
		func(ctx context.Context, j *judge.Judge) (*history.Evaluation, error) {
			return j.Curves(ctx, model)
		},
		func(ctx context.Context, h history.Service) (*history.Evaluation, error) {
			return h.Curves(ctx, model)
		})
}

func (s qualityServiceProxy) Rivals(ctx context.Context, model string) ([]wire.Contender, error) {
	return callLocalJudgeOrLeader(ctx, s.n,
		func(ctx context.Context, j *judge.Judge) ([]wire.Contender, error) { return j.Contenders(ctx, model) },
		func(ctx context.Context, h history.Service) ([]wire.Contender, error) { return h.Rivals(ctx, model) })
}

func (s qualityServiceProxy) Learned(ctx context.Context, job string) (progress.Curve, error) {
	return runUnlessStorageOutage(ctx, s.n, func(ctx context.Context) (progress.Curve, error) {
		own, conn, err := s.n.leaderJobService(ctx)
		switch {
		case err != nil:
			return progress.Curve{}, err
		case own != nil:
			return own.LearningCurve(ctx, job)
		case rpc.IsForwarded(ctx):
			return progress.Curve{}, errLeaderChanged
		}
		return history.NewClient(conn).Learned(rpc.WithForwardedFlag(ctx), job)
	})
}
