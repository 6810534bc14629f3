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
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/jobs"
)

// reachabilityTracker tracks the members that this node needs to call but cannot reach, and lists them in the session lease. The
// leading trainer then assigns the work to other nodes. Dead members are not listed, because their leases expire first.
type reachabilityTracker struct {
	followed atomic.Pointer[tidemill.Member] // leader from which the serving role last requested deltas; nil if there is none

	mu   sync.Mutex
	core reachabilityCore // state of the tracked peers; guarded by mu
}

const (
	// unreachedAfter is how long a connection must be down before its member counts as unreached. It exceeds the
	// default lease time, so a dead member's lease expires first.
	unreachedAfter = leaseTTL + time.Second
	// storeUnreachedAfter is how long the connection to the object store's host must be down before that host counts as
	// unreached. It gives gossip time to drop a node that has died.
	storeUnreachedAfter = forgetsWithin
	// reachedAfter is how long a connection must stay up before its member counts as reached again.
	reachedAfter = 5 * time.Second
	// forgetAfter is how long an unreached member is still tracked when this node no longer needs it.
	forgetAfter = time.Hour
	reachTick   = 500 * time.Millisecond
)

// reachabilityCore decides which members are unreached. It has no clock and no connections.
type reachabilityCore struct {
	peers map[string]*peerReachability // tracked peers, by member id
	lease time.Duration                // the cluster's lease time
}

type peerReachability struct {
	addr      string
	since     time.Time // when the connection was last made or broken
	up        bool
	unreached bool
	wanted    bool // whether the node currently needs to call this peer
}

// step updates the peers' states. wanted maps the id of each member that the node needs to call to its address, and up
// reports whether a connection is established. step reports whether the set of unreached members changed.
func (c *reachabilityCore) step(now time.Time, wanted map[string]string, up func(addr string) bool) (changed bool) {
	if c.peers == nil {
		c.peers = map[string]*peerReachability{}
	}
	for id, addr := range wanted {
		if c.peers[id] == nil {
			c.peers[id] = &peerReachability{since: now, up: true}
		}
		c.peers[id].addr = addr // update the address, because the store can move to another node
	}
	for id, p := range c.peers {
		p.wanted = wanted[id] != ""
		if !p.wanted && !p.unreached {
			delete(c.peers, id)
			continue
		}
		if is := up(p.addr); is != p.up {
			p.up, p.since = is, now
		}
		lasts, patience := now.Sub(p.since), max(unreachedAfter, c.lease+time.Second)
		if id == jobs.StoreNode {
			patience = storeUnreachedAfter
		}
		switch {
		case p.unreached && (p.up && lasts >= reachedAfter || !p.wanted && lasts >= forgetAfter):
			p.unreached, changed = false, true
		case !p.unreached && !p.up && lasts >= patience:
			p.unreached, changed = true, true
		}
	}
	return changed
}

// unreachedMembers returns the sorted ids of the unreached members, and their addresses.
func (r *reachabilityTracker) unreachedMembers() (ids, addrs []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(r.core.peers)) {
		if p := r.core.peers[id]; p.unreached {
			ids, addrs = append(ids, id), append(addrs, p.addr)
		}
	}
	return ids, addrs
}

// peerAddressesForJobs returns the addresses, by member id, that member m must call for the given jobs. A worker calls the parameter
// servers and the leader. The leader calls the parameter servers.
func peerAddressesForJobs(m tidemill.Member, assignments map[string]tidemill.Assignment) map[string]string {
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

// watchReachability keeps the list of unreached members in m's session lease up to date, until ctx ends.
func (n *Node) watchReachability(ctx context.Context, s *lease.Session, m tidemill.Member, in <-chan tidemill.Assignment) {
	assignments := map[string]tidemill.Assignment{}
	forJobs := map[string]string{}
	update := func(wanted map[string]string) {
		n.reach.mu.Lock()
		n.reach.core.lease = n.leaseTime.clusterTTL()
		changed := n.reach.core.step(time.Now(), wanted, n.isConnectedTo)
		n.reach.mu.Unlock()
		if changed {
			n.reportUnreachedMembers(s, m)
		}
	}
	update(nil) // reset the timers, so that the time without a session does not count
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
			forJobs = peerAddressesForJobs(m, assignments)
		case <-tick.C:
			update(n.peersMemberMustReach(ctx, m, forJobs))
			if leased := n.leasedTroubles.Load(); leased == nil || !leased.equal(n.modelTroubles()) {
				_ = n.updateSessionLease(s, m, false) // the next tick tries again
			}
		}
	}
}

// peersMemberMustReach returns the members that m must be able to reach: those named in its jobs' records, and the store's host. A
// serving replica must also reach the leader. The leader must reach every parameter server, because a job's record
// names a server only after the leader has reached it to assign a shard.
func (n *Node) peersMemberMustReach(ctx context.Context, m tidemill.Member, forJobs map[string]string) map[string]string {
	out := maps.Clone(forJobs)
	if t := n.local.trainer.Load(); t != nil {
		maps.Copy(out, t.Servers())
		delete(out, m.ID)
	}
	if addr := n.storeAddress(); addr != "" {
		out[jobs.StoreNode] = addr
	}
	// Skip this on a node that is also a parameter server. Reporting the leader as unreached would cost it its shards,
	// although shards need only calls in the other direction, from the leader to the server.
	if !n.cfg.hasRole(RolePS) {
		if leader := n.reach.deltaSourceTrainer(ctx, n.sessions, n.isConnectedTo); leader != nil {
			out[leader.ID] = leader.Addr
		}
	}
	return out
}

// deltaSourceTrainer returns the trainer that the serving role must reach for deltas, or nil. While the connection is down it
// checks the lease store, so that a dead leader is not reported as unreached.
func (r *reachabilityTracker) deltaSourceTrainer(ctx context.Context, sessions lease.Store, up func(addr string) bool) *tidemill.Member {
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

// storeAddress returns the address of the live node through which this node must reach the object store, or "" if there
// is none. Pure workers are exempt, because they rarely use the store.
func (n *Node) storeAddress() string {
	if n.storeConn == nil || !n.cfg.hasRole(RolePS) && !n.cfg.hasRole(RoleTrainer) && !n.cfg.hasRole(RoleServing) {
		return ""
	}
	return n.storeConn.liveAddress()
}

// reportUnreachedMembers publishes the unreached members in the metrics, the log and the session lease.
func (n *Node) reportUnreachedMembers(s *lease.Session, m tidemill.Member) {
	ids, addrs := n.reach.unreachedMembers()
	n.metrics.unreached.Reset()
	for i, id := range ids {
		n.metrics.unreached.WithLabelValues(id, addrs[i]).Set(1)
	}
	if len(ids) > 0 {
		n.log.Warn("cannot connect to nodes that this one works with; is a firewall between them?", "nodes", ids, "addresses", addrs)
	} else {
		n.log.Info("can connect to all nodes that this one works with again")
	}
	if err := n.updateSessionLease(s, m, false); err != nil {
		n.log.Warn("could not publish which nodes this one cannot reach", "err", err)
	}
}

// isConnectedTo reports whether a connection to another node's address is established. It starts reconnecting idle
// connections.
func (n *Node) isConnectedTo(addr string) bool {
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
	return len(all) == 0 // an address that was never dialed counts as reachable
}
