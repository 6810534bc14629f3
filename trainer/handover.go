package trainer

import (
	"context"
	"errors"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/trainer/core"
)

// settleLimit bounds how long training stands still for the rest of a shard: after that the
// shard stays where it is, and is tried again later.
const settleLimit = time.Second

// copyLimit bounds how long a copy is tried again: a shard whose servers do not reach each other stays where it is until members
// come, go or change.
const copyLimit = 15 * time.Second

// adopt tells a ps to copy a shard, or at a quiet point to fetch the rest of it, and posts how
// it went.
func (r *run) adopt(ctx context.Context, e core.Effect, a tidemill.Assignment) {
	req := &wire.AdoptRequest{
		Job: r.job, Generation: a.Generation, Routes: a.Routes(), Shard: e.Shard,
		Rest: e.Kind == core.SettleShard, Round: e.Round, Cut: e.Cut,
	}
	done, over := core.Event{Kind: core.Copied, Number: e.Number}, ctx.Done()
	if req.Rest {
		done.Kind = core.Settled
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, settleLimit)
		defer cancel()
	}
	err := r.untilAdopted(ctx, e.Member, req)
	if err != nil {
		r.log.Warn("a shard could not be handed over; it stays where it is", "shard", e.Shard, "to", e.Member, "err", err)
		done.Kind = core.Unmoved
	}
	r.post(over, done)
}

func (r *run) untilAdopted(ctx context.Context, member string, req *wire.AdoptRequest) error {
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
			return err // one of them cannot reach the other, and other shards wait
		}
		if !wait.Wait(ctx) {
			return err
		}
	}
}
