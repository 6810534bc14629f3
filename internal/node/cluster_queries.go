package node

import (
	"context"

	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
	"github.com/tidemill/tidemill/trainer/judge"
)

// clusterQueries implements page.Cluster. The web page bypasses the gRPC server, so each query applies
// runUnlessStorageOutage itself.
type clusterQueries struct{ n *Node }

// askLeader runs a query through local if this process leads, and otherwise through remote on the leader.
func askLeader[T any](ctx context.Context, n *Node, local func(*control.Service, context.Context) (T, error), remote func(*control.Client, context.Context) (T, error)) (T, error) {
	return runUnlessStorageOutage(ctx, n, func(ctx context.Context) (zero T, _ error) {
		own, conn, err := n.leaderJobService(ctx)
		switch {
		case err != nil:
			return zero, err
		case own != nil:
			return local(own, ctx)
		}
		return remote(control.NewClient(conn, ""), rpc.WithForwardedFlag(ctx))
	})
}

func (q clusterQueries) Jobs(ctx context.Context) ([]jobs.Status, error) {
	return askLeader(ctx, q.n, (*control.Service).Statuses, (*control.Client).List)
}

func (q clusterQueries) Members(ctx context.Context) ([]wire.Session, error) {
	return askLeader(ctx, q.n, (*control.Service).Members, (*control.Client).Members)
}

func (q clusterQueries) Spec(ctx context.Context, job string) (string, error) {
	return askLeader(ctx, q.n,
		func(s *control.Service, ctx context.Context) (string, error) { return s.Spec(ctx, job) },
		func(c *control.Client, ctx context.Context) (string, error) { return c.Spec(ctx, job) })
}

func (q clusterQueries) Incidents(ctx context.Context, job string) ([]incident.Incident, error) {
	return askLeader(ctx, q.n,
		func(s *control.Service, ctx context.Context) ([]incident.Incident, error) {
			return s.Incidents(ctx, job)
		},
		func(c *control.Client, ctx context.Context) ([]incident.Incident, error) {
			return c.Incidents(ctx, job)
		})
}

func (q clusterQueries) Versions(ctx context.Context, model string, evidence bool) ([]judge.VersionStatus, error) {
	return runUnlessStorageOutage(ctx, q.n, func(ctx context.Context) ([]judge.VersionStatus, error) {
		return judgeProxy(q).Versions(ctx, model, evidence)
	})
}
