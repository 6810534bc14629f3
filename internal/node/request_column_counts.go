package node

import (
	"context"
	"errors"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/route"
	"github.com/tidemill/tidemill/internal/quality/skew"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/worker/pipe"
)

// storeWait limits how long the serving role waits for the lease stores, which it can serve without.
const storeWait = 2 * time.Second

// publishServingInputCounts publishes the serving role's counts of input columns until ctx ends.
func (n *Node) publishServingInputCounts(ctx context.Context, s *serving.Server) error {
	s.ReportRequests(ctx, func(model string, r *skew.RequestColumnStats) error {
		ctx, cancel := context.WithTimeout(ctx, storeWait)
		defer cancel()
		err := skew.PublishReplicaReport(ctx, n.sessions, model, n.cfg.ID, r)
		if err != nil {
			n.log.Debug("the counts of a model's requests were not published", "model", model, "err", err)
			retry.Sleep(ctx, storeWait)
		}
		return err
	})
	return nil
}

// listPipes returns the pipes of the cluster. It works on nodes without the trainer role.
func (n *Node) listPipes(ctx context.Context) ([]wire.PipeStatus, error) {
	return pipe.New(pipe.Config{Records: n.records, Sessions: n.sessions}).List(ctx)
}

// specOfJob returns the spec in a job's record. It works on nodes without the trainer role.
func (n *Node) specOfJob(ctx context.Context, job string) (*tidemill.Spec, error) {
	ctx, cancel := context.WithTimeout(ctx, storeWait)
	defer cancel()
	a, err := jobrecord.Read(ctx, n.records, job)
	return &a.Spec, err
}

// specWithUpstreamPipes adds the pipes that fill a job's topic to a spec that does not list them.
func (n *Node) specWithUpstreamPipes(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema) *tidemill.Spec {
	ctx, cancel := context.WithTimeout(ctx, storeWait)
	defer cancel()
	pipes, err := n.listPipes(ctx)
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		n.log.Warn("the pipes cannot be read, so a model's windows may ignore them until its next version", "model", s.Model, "err", err)
	}
	return route.Apply(s, schema, pipes)
}
