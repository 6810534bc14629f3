package trainer

import (
	"context"
	"errors"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/core"
)

// settleLimit bounds the pause in training while the last changes of a moving shard are transferred. After that the
// shard stays with its owner, and the move is retried later. The limit is longer if the owner is leaving, because a failed
// handover then costs a rewind.
const (
	settleLimit        = time.Second
	leavingSettleLimit = 10 * time.Second
)

// copyLimit bounds the retries of a shard's copy. If the two servers cannot reach each other, the shard stays with its
// owner until the members change.
const copyLimit = 15 * time.Second

// requestShardCopy asks a parameter server to copy a shard or, while training is paused, to fetch the shard's last changes. It
// posts the result to the core.
func (r *jobRunner) requestShardCopy(ctx context.Context, e core.Effect, a tidemill.Assignment) {
	req := &wire.AdoptRequest{
		Job: r.job, Generation: a.Generation, Routes: a.Routes(), Shard: e.Shard,
		Rest: e.Kind == core.SettleShard, Round: e.Round, Cut: e.Cut,
	}
	done, over := core.Event{Kind: core.Copied, Number: e.Number}, ctx.Done()
	if req.Rest {
		done.Kind = core.Settled
		limit := settleLimit
		if r.t.members.isLeaving(a.Shards[e.Shard].Member) {
			limit = leavingSettleLimit
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	err := r.retryUntilShardAdopted(ctx, e.Member, req)
	if err != nil {
		r.log.Warn("cannot move a shard; it stays with its current server", "shard", e.Shard, "to", e.Member, "err", err)
		done.Kind = core.Unmoved
	}
	r.postEvent(over, done)
}

func (r *jobRunner) retryUntilShardAdopted(ctx context.Context, member string, req *wire.AdoptRequest) error {
	began := time.Now()
	for wait := (retry.Backoff{First: 5 * time.Millisecond, Most: 200 * time.Millisecond}); ; {
		m, ok := r.t.members.get(member)
		if !ok {
			return tidemill.ErrUnavailable
		}
		ps, err := r.t.cfg.PS(ctx, m)
		if err == nil {
			err = ps.Adopt(ctx, req)
		}
		if err == nil || !errors.Is(err, tidemill.ErrUnavailable) && !errors.Is(err, tidemill.ErrNotReady) {
			return err
		}
		if time.Since(began) > copyLimit {
			return err // one server cannot reach the other, and other shards are waiting to move
		}
		if !wait.Wait(ctx) {
			return err
		}
	}
}
