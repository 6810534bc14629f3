package node

import (
	"context"
	"net/http"

	"github.com/tidemill/tidemill/internal/node/page"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/diskspace"
	"github.com/tidemill/tidemill/serving"
)

// newWebPage returns the node's web page.
func (n *Node) newWebPage() *page.Page {
	return page.New(page.Config{
		Node: page.NodeInfo{ID: n.cfg.ID, Version: n.cfg.Version, Roles: n.cfg.Roles}, Cluster: clusterQueries{n}, History: qualityServiceProxy{n}, Serving: n.serving,
		Store: n.bucket, Stream: n.source,
		TrainerRefuses: n.checkMayForwardCommands() != nil,
		Leader: func(ctx context.Context) error {
			_, err := jobrecord.Leader(ctx, n.sessions)
			return err
		},
		Expiry: n.certificateExpiry,
		Judging: func(ctx context.Context, model string) (*wire.JudgeStatus, error) {
			return jobrecord.ReadJudgeLeaseState(ctx, n.sessions, model)
		},
		Pipes:     n.listPipes,
		OutageKey: n.lackingRows.key,
		Incidents: clusterQueries{n}.Incidents,
		Topics: func(ctx context.Context) ([]diskspace.TopicUsage, error) {
			parts, err := n.topics.Use(ctx, 0)
			return diskspace.UsageByTopic(parts), err
		},
		Sees: func(r *http.Request) page.ViewerRights {
			rows := func(topic string) bool { return n.mayReadTopic(r.Context(), topic) == nil }
			if n.access != nil { // the route's guard has already checked the right to watch
				return page.ViewerRights{Jobs: true, Predictions: true, Model: n.watchRequestAuthorizer(r), Rows: rows}
			}
			if !n.cfg.Security.TLS() {
				isOwner := rows("")
				return page.ViewerRights{Jobs: true, Predictions: true, Rows: func(string) bool { return isOwner }, MaySignIn: !isOwner}
			}
			return page.ViewerRights{
				Jobs:        n.hasRole(r, operators) == nil,
				Predictions: n.hasRole(r, n.rolesAllowedModelAction(serving.Describe)) == nil,
			}
		},
	})
}
