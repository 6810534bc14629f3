package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidemill/tidemill/internal/net/cluster"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// This file decides whether topics may begin to store compact messages and folded schemas, which earlier releases cannot read.

const (
	// rejoinWait is the time that running nodes need to renew their leases after the stream has restarted.
	rejoinWait = 5 * time.Second
	// olderNodesEvery is the interval at which a node with role stream or trainer looks for older nodes.
	olderNodesEvery = 5 * time.Second
	// refusalLasts is how long a negative answer is reused.
	refusalLasts = time.Second
)

// compactPolicy tells a node's stream whether all nodes can read the newest format of topics.
type compactPolicy struct {
	n      *Node
	asking sync.Mutex // held while the leases are read, so that concurrent appends do not all read them

	mu         sync.Mutex
	nc         *nats.Conn // guarded by mu; nil until the node's stores are open
	reconnects uint64     // guarded by mu; number of reconnects of nc when it was last looked at
	notBefore  time.Time  // guarded by mu; the answer is no until this time
}

// start enables the policy. No other node can be expected back in a cluster that this process has just created.
func (p *compactPolicy) start(nc *nats.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.nc, p.reconnects = nc, nc.Stats().Reconnects
	if !p.n.fresh {
		p.notBefore = time.Now().Add(rejoinWait)
	}
}

// run records the older nodes until ctx ends, so that they are known while they restart.
func (p *compactPolicy) run(ctx context.Context) error {
	for retry.Sleep(ctx, olderNodesEvery) {
		p.allNodesRead(ctx)
	}
	return nil
}

// allNodesRead reports whether every node can read the newest format of topics. It returns false if that is not certain.
func (p *compactPolicy) allNodesRead(ctx context.Context) bool {
	if !p.mayAsk() || !p.asking.TryLock() {
		return false
	}
	defer p.asking.Unlock()
	ctx, cancel := context.WithTimeout(ctx, refusalLasts)
	defer cancel()
	leases, err := jobrecord.SessionLeases(ctx, p.n.sessions)
	var older jobrecord.OlderNodes
	if err == nil {
		mayStore := p.n.cfg.hasRole(RoleStream) || p.n.cfg.hasRole(RoleTrainer)
		older, err = jobrecord.FindOlderNodes(ctx, p.n.records, leases, time.Now(), mayStore)
	}
	if err == nil && len(older) == 0 && p.allMembersHaveLeases(leases) && p.mayAsk() {
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refuseFor(refusalLasts)
	return false
}

// mayAsk reports whether the leases can be trusted to be complete, and have not just been found to include an older node.
func (p *compactPolicy) mayAsk() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.nc == nil {
		return false
	}
	if now := p.nc.Stats().Reconnects; now != p.reconnects {
		p.reconnects = now
		p.refuseFor(rejoinWait)
	}
	return !time.Now().Before(p.notBefore)
}

// refuseFor makes the answer no for at least the given time. The caller holds mu.
func (p *compactPolicy) refuseFor(d time.Duration) {
	if until := time.Now().Add(d); until.After(p.notBefore) {
		p.notBefore = until
	}
}

// allMembersHaveLeases reports whether the release of every node in the gossip is known.
func (p *compactPolicy) allMembersHaveLeases(leases []wire.SessionLeaseValue) bool {
	if p.n.cluster == nil {
		return true
	}
	return !slices.ContainsFunc(p.n.cluster.Members(), func(m cluster.Member) bool {
		return !slices.ContainsFunc(leases, func(l wire.SessionLeaseValue) bool { return l.Addr == m.RPC })
	})
}
