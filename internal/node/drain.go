package node

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// # Graceful shutdown
//
// A rolling upgrade stops every process once, and should not cause rewinds. On SIGTERM or SIGINT, a node marks its session lease as
// leaving. The mark is in the lease and not in gossip, because placement reads only leases.
//
// A leading trainer grants nothing after its last snapshot, so its successor repeats no work.
//
// Rejected:
//   - Waiting without a limit. The supervisor would kill the process at a worse moment.

// A leading trainer reserves 1/restShare of the drain timeout for the last snapshots.
const restShare = 4

// drain shuts the node down gracefully. It hands over the node's shards and partitions, and takes a last snapshot of
// every job if its trainer leads. It returns at the latest after DrainTimeout, or when ctx ends.
func (n *Node) drain(ctx context.Context, s *lease.Session, m tidemill.Member) {
	if n.cfg.DrainTimeout <= 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, n.cfg.DrainTimeout)
	defer cancel()
	limit := n.cfg.DrainTimeout
	if t := n.local.trainer.Load(); t != nil && t.Leads() {
		limit -= limit / restShare
	}
	n.leaveAndAwaitHandover(ctx, s, m, limit)
	if t := n.local.trainer.Load(); t != nil && t.Leads() {
		t.Rest(ctx)
	}
}

// leaveAndAwaitHandover marks member m as leaving, and waits until it owns no shards or partitions. The leading trainer moves them
// to other nodes while training continues. leaveAndAwaitHandover gives up after limit, when ctx ends, or if no other node can take
// over. The rest is then recovered as if the process had died.
func (n *Node) leaveAndAwaitHandover(ctx context.Context, s *lease.Session, m tidemill.Member, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	began, announced := time.Now(), false
	for {
		shards, partitions, err := n.countAssignedWork(ctx, m.ID)
		if err == nil && shards+partitions == 0 {
			if announced {
				n.log.Info("drained: everything is handed over", "took", time.Since(began).Round(time.Millisecond))
			}
			return
		}
		if err == nil && !n.canHandOverWork(ctx, m.ID, shards > 0, partitions > 0) {
			n.log.Info("no other node can take over", "shards", shards, "partitions", partitions)
			return
		}
		if !announced {
			if err := n.updateSessionLease(s, m, true); err != nil {
				n.log.Warn("cannot announce that this node is leaving", "err", err)
				return
			}
			announced = true
			n.log.Info("leaving: handing over shards and partitions", "shards", shards, "partitions", partitions, "at_most", limit)
		}
		retry.Sleep(ctx, 50*time.Millisecond)
		if ctx.Err() != nil {
			n.log.Warn("stopping before the handover is complete; other nodes will recover the rest", "shards", shards, "partitions", partitions)
			return
		}
	}
}

// countAssignedWork counts the shards and partitions that running and paused jobs assign to a member.
func (n *Node) countAssignedWork(ctx context.Context, id string) (shards, partitions int, err error) {
	entries, err := n.records.List(ctx, wire.JobPrefix)
	if err != nil {
		return 0, 0, err
	}
	for _, e := range entries {
		var a tidemill.Assignment
		if json.Unmarshal(e.Value, &a) != nil || a.State != tidemill.JobRunning && a.State != tidemill.JobPaused {
			continue
		}
		own := func(owners []tidemill.Owner) (k int) {
			for _, o := range owners {
				if o.Member == id {
					k++
				}
			}
			return k
		}
		shards, partitions = shards+own(a.Shards), partitions+own(a.Partitions)
	}
	return shards, partitions, nil
}

// canHandOverWork reports whether other nodes remain that can take over the shards and partitions, and a trainer is alive
// to reassign them. It also returns true if the sessions cannot be read.
func (n *Node) canHandOverWork(ctx context.Context, id string, shards, partitions bool) bool {
	entries, err := n.sessions.List(ctx, wire.MemberPrefix)
	if err != nil {
		return true
	}
	leads := false
	for _, e := range entries {
		var s wire.Session
		if json.Unmarshal(e.Value, &s) != nil {
			continue
		}
		leads = leads || slices.Contains(s.Roles, RoleTrainer)
		if strings.TrimPrefix(e.Key, wire.MemberPrefix) == id || s.Leaving {
			continue
		}
		shards = shards && !slices.Contains(s.Roles, RolePS)
		partitions = partitions && !slices.Contains(s.Roles, RoleWorker)
	}
	return leads && !shards && !partitions
}
