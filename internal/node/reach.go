package node

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/jobrecord"
	"github.com/tidemill/tidemill/internal/lease"
	"github.com/tidemill/tidemill/internal/wire"
)

// reach finds out which members this node has to call and cannot, and says so in the session lease: the leading trainer then
// gives the work to others. A member that has died is no matter of it, since its lease ends before.
type reach struct {
	followed atomic.Pointer[tidemill.Member] // the leader that the serving role last asked for deltas; nil: none

	mu   sync.Mutex
	core reachCore // guarded by mu
}

const (
	// unreachedAfter is longer than a session lease of the default length lives on after its process has died.
	unreachedAfter = leaseTTL + time.Second
	// storeUnreachedAfter is longer than gossip goes on naming a node that has died.
	storeUnreachedAfter = forgetsWithin
	// reachedAfter is how long a connection has to stand before a member counts as reached again.
	reachedAfter = 5 * time.Second
	// forgotten is after how long a member that was never reached again is given up.
	forgotten = time.Hour
	reachTick = 500 * time.Millisecond
)

// reachCore decides who is unreached. It has no clock and no connections.
type reachCore struct {
	peers map[string]*peerState // by member id
	lease time.Duration         // the cluster's lease time
}

type peerState struct {
	addr      string
	since     time.Time // when the connection was last made or broken
	up        bool
	unreached bool
	asked     bool // the node has to call it
}

// step takes who has to be called, as addresses by id, and how connections to them and to the unreached stand. It reports whether
// unreached changed.
func (c *reachCore) step(now time.Time, wanted map[string]string, up func(addr string) bool) (changed bool) {
	if c.peers == nil {
		c.peers = map[string]*peerState{}
	}
	for id, addr := range wanted {
		if c.peers[id] == nil {
			c.peers[id] = &peerState{since: now, up: true}
		}
		c.peers[id].addr = addr // the store's may change
	}
	for id, p := range c.peers {
		p.asked = wanted[id] != ""
		if !p.asked && !p.unreached {
			delete(c.peers, id)
			continue
		}
		if is := up(p.addr); is != p.up {
			p.up, p.since = is, now
		}
		lasts, patience := now.Sub(p.since), max(unreachedAfter, c.lease+time.Second)
		if id == wire.StoreNode {
			patience = storeUnreachedAfter
		}
		switch {
		case p.unreached && (p.up && lasts >= reachedAfter || !p.asked && lasts >= forgotten):
			p.unreached, changed = false, true
		case !p.unreached && !p.up && lasts >= patience:
			p.unreached, changed = true, true
		}
	}
	return changed
}

// unreached lists members by id, sorted, and their addresses.
func (r *reach) unreached() (ids, addrs []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(r.core.peers)) {
		if p := r.core.peers[id]; p.unreached {
			ids, addrs = append(ids, id), append(addrs, p.addr)
		}
	}
	return ids, addrs
}

// calls returns whom member m has to call for the jobs of assignments: a worker the parameter servers and the
// leader, the leader the parameter servers.
func calls(m tidemill.Member, assignments map[string]tidemill.Assignment) map[string]string {
	out := map[string]string{}
	for _, a := range assignments {
		trains := slices.ContainsFunc(a.Partitions, func(o tidemill.Owner) bool { return o.Member == m.ID })
		if !trains && a.Leader.ID != m.ID {
			continue
		}
		for _, id := range a.PSes() {
			if addr := a.Members[id].Addr; addr != "" && id != m.ID {
				out[id] = addr
			}
		}
		if trains && a.Leader.Addr != "" && a.Leader.ID != m.ID {
			out[a.Leader.ID] = a.Leader.Addr
		}
	}
	return out
}

// watchReach says in the session of member m whom it cannot call, until ctx ends.
func (n *Node) watchReach(ctx context.Context, s *lease.Session, m tidemill.Member, in <-chan tidemill.Assignment) {
	assignments := map[string]tidemill.Assignment{}
	forJobs := map[string]string{}
	look := func(wanted map[string]string) {
		n.reach.mu.Lock()
		n.reach.core.lease = n.leaseTime.cluster()
		changed := n.reach.core.step(time.Now(), wanted, n.connected)
		n.reach.mu.Unlock()
		if changed {
			n.tellReach(s, m)
		}
	}
	look(nil) // with nobody wanted: the time without a session does not count
	tick := time.NewTicker(reachTick)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case a := <-in:
			if a.State == tidemill.JobRunning || a.State == tidemill.JobPaused {
				assignments[a.Job] = tidemill.Assignment{Leader: a.Leader, Partitions: a.Partitions, Shards: a.Shards, Members: a.Members}
			} else {
				delete(assignments, a.Job)
			}
			forJobs = calls(m, assignments)
		case <-tick.C:
			look(n.wanted(ctx, m, forJobs))
		}
	}
}

// wanted returns whom member m has to reach: those that its jobs' records name, the store, as a replica the leader, and as the leader
// every parameter server. A record names a server only once the leader has reached it to hand it a shard.
func (n *Node) wanted(ctx context.Context, m tidemill.Member, forJobs map[string]string) map[string]string {
	out := maps.Clone(forJobs)
	if t := n.local.trainer.Load(); t != nil {
		maps.Copy(out, t.Servers())
		delete(out, m.ID)
	}
	if addr := n.storeAddress(); addr != "" {
		out[wire.StoreNode] = addr
	}
	// A parameter server that listed the leader would lose its shards, for which it is enough that the leader can call it.
	if !n.cfg.has(RolePS) {
		if leader := n.reach.leader(ctx, n.sessions, n.connected); leader != nil {
			out[leader.ID] = leader.Addr
		}
	}
	return out
}

// leader returns the trainer that the serving role has to reach for deltas, or nil. While the connection is down the lease store is
// asked, so that a leader that has died is not reported.
func (r *reach) leader(ctx context.Context, sessions lease.Store, up func(addr string) bool) *tidemill.Member {
	followed := r.followed.Load()
	if followed == nil || up(followed.Addr) {
		return followed
	}
	ctx, cancel := context.WithTimeout(ctx, leaseTTL)
	defer cancel()
	if now, err := jobrecord.Leader(ctx, sessions); err == nil && now.ID == followed.ID {
		return followed
	}
	r.followed.CompareAndSwap(followed, nil)
	return nil
}

// storeAddress returns where this node has to reach the object store of a living node; "": nowhere. Workers hardly use it.
func (n *Node) storeAddress() string {
	if n.carried == nil || !n.cfg.has(RolePS) && !n.cfg.has(RoleTrainer) && !n.cfg.has(RoleServing) {
		return ""
	}
	return n.carried.living()
}

// tellReach has others know.
func (n *Node) tellReach(s *lease.Session, m tidemill.Member) {
	ids, addrs := n.reach.unreached()
	n.metrics.unreached.Reset()
	for i, id := range ids {
		n.metrics.unreached.WithLabelValues(id, addrs[i]).Set(1)
	}
	if len(ids) > 0 {
		n.log.Warn("cannot connect to nodes that this one works with; is a firewall between them?", "nodes", ids, "addresses", addrs)
	} else {
		n.log.Info("reaches all nodes that it works with again")
	}
	if err := n.renewLease(s, m, false); err != nil {
		n.log.Warn("others do not know whom this node cannot reach", "err", err)
	}
}

// connected reports whether a connection to another node's address stands, and has one made.
func (n *Node) connected(addr string) bool {
	n.mu.Lock()
	var all []*grpc.ClientConn
	for key, c := range n.conns {
		if key.addr == addr {
			all = append(all, c)
		}
	}
	n.mu.Unlock()
	for _, c := range all {
		switch c.GetState() {
		case connectivity.Ready:
			return true
		case connectivity.Idle:
			c.Connect()
		}
	}
	return len(all) == 0 // nobody has called it yet
}
