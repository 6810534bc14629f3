package trainer

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/rules/numerics"
	"github.com/tidemill/tidemill/internal/store/upgrade"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/core"
)

// members tracks the processes that hold a session lease. It is safe for concurrent use.
type members struct {
	// speaks is this process's range of protocol versions. A member of another release gets no work. The zero value accepts all members.
	speaks tidemill.Protocols

	mu  sync.Mutex
	all map[string]wire.Session // each member's session, by ID; guarded by mu
	// each member's newest lease, by ID; changes of its memory figures do not count as member changes; guarded by mu
	leases map[string]wire.SessionLeaseValue
	pools  map[requiredCapabilities]*eligibleMembers // cache of the computed pools, cleared when the member list changes; guarded by mu
}

// clear removes all members.
func (m *members) clear() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.all, m.leases, m.pools = map[string]wire.Session{}, nil, nil
}

// applyLeaseChange applies a change of a member's lease, and reports whether the member list has changed. Most changes are only
// renewals.
func (m *members) applyLeaseChange(e lease.Entry) bool {
	id := strings.TrimPrefix(e.Key, wire.MemberPrefix)
	m.mu.Lock()
	defer m.mu.Unlock()
	was, known := m.all[id]
	if e.Deleted {
		if known {
			delete(m.all, id)
			delete(m.leases, id)
			m.pools = nil
		}
		return known
	}
	var l wire.SessionLeaseValue
	err := json.Unmarshal(e.Value, &l)
	s := l.Session
	if err != nil || s.ID != id {
		return false
	}
	if known && reflect.DeepEqual(s, was) {
		m.leases[id] = l
		return false
	}
	if m.leases == nil {
		m.leases = map[string]wire.SessionLeaseValue{}
	}
	m.all[id], m.leases[id], m.pools = s, l, nil
	return true
}

// get returns a member, and whether it is alive.
func (m *members) get(id string) (tidemill.Member, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s, ok := m.all[id]
	return s.Member, ok
}

// isLeaving reports whether a member is alive and shutting down.
func (m *members) isLeaving(id string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.all[id].Leaving
}

// availableTableMemory returns the bytes that a parameter server has available for a job's tables, and whether it reports its
// memory.
func (m *members) availableTableMemory(id, job string) (int64, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.leases[id].Room
	if r == nil {
		return 0, false
	}
	return r.Free + r.Tables[job], true
}

// coresOf returns the number of lanes that the given workers can compute at once.
func (m *members) coresOf(workers map[string]int) (sum int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id := range workers {
		l := m.leases[id]
		sum += l.WorkerCores()
	}
	return sum
}

// eligibleMembers lists the members that may own a job's partitions and shards. Jobs that require the same capabilities share one
// pool, so it must not be modified.
type eligibleMembers struct {
	workers  map[string]int // number of slots, by worker ID
	ps       []string       // IDs of the parameter servers, sorted
	profiles map[string][]string
	leaving  map[string]bool
	links    []core.Link // pairs of members that cannot reach each other, and so caused members to be excluded from the pool
}

// gpuProfileOf returns the GPU profile of the first of the owners that has one, or "". p may be nil.
func (p *eligibleMembers) gpuProfileOf(owners []tidemill.Owner) string {
	if p == nil {
		return ""
	}
	for _, o := range owners {
		if at := slices.IndexFunc(p.profiles[o.Member], numerics.OnGPU); at >= 0 {
			return p.profiles[o.Member][at]
		}
	}
	return ""
}

// eligibleFor returns the members that can work for leader on a job with need n. The result is the same pointer until the members change.
func (m *members) eligibleFor(leader string, n requiredCapabilities) *eligibleMembers {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.pools[n]; p != nil {
		return p
	}
	p := &eligibleMembers{workers: map[string]int{}, profiles: map[string][]string{}, leaving: map[string]bool{}}
	for id, s := range m.all {
		p.profiles[id] = s.Profiles
		if s.Leaving {
			p.leaving[id] = true
			continue
		}
		if !upgrade.SameRelease(m.speaks, s.Protocols) { // it would silently compute different results
			continue
		}
		if slices.Contains(s.Roles, "worker") {
			p.workers[id] = max(1, s.Slots)
		}
		if slices.Contains(s.Roles, "ps") {
			p.ps = append(p.ps, id)
		}
	}
	slices.Sort(p.ps)
	p.ps, p.profiles = capableMembers(n, p.workers, p.ps, p.profiles)
	if able, _ := engine.CapabilitiesOf(n.engine); able.OwnGPU {
		for _, id := range p.ps { // these servers have the engine, which they need to read the job's graph
			p.profiles[id] = append(p.profiles[id], tidemill.Holding)
		}
	}
	p.workers, p.ps, p.links = core.Within(leader, p.workers, p.ps, m.unreachablePeers())
	if m.pools == nil {
		m.pools = map[requiredCapabilities]*eligibleMembers{}
	}
	m.pools[n] = p
	return p
}

// unreachablePeers returns, for each member, the live members that it reports as unreachable. The caller holds mu.
func (m *members) unreachablePeers() core.Unreached {
	var u core.Unreached
	for id, s := range m.all {
		for _, to := range s.Unreached {
			if _, ok := m.all[to]; ok && to != id || to == jobs.StoreNode {
				if u == nil {
					u = core.Unreached{}
				}
				u[id] = append(u[id], to)
			}
		}
	}
	return u
}

// betterLeader returns a trainer that should replace leader, and a description of the services that leader cannot reach.
// It returns "" if leader should stay.
func (m *members) betterLeader(leader string) (other, lacks string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if lacks = m.unreachableService(leader); lacks == "" {
		return "", ""
	}
	for id, s := range m.all {
		if s.MayTakeOver() && m.unreachableService(id) == "" {
			return id, lacks
		}
	}
	return "", ""
}

// unreachableService describes the service that a trainer cannot reach and without which it can lead no job: the object store, or
// all remaining members of a role. It returns "" if there is none. The caller holds mu.
func (m *members) unreachableService(trainer string) string {
	own := m.all[trainer].Unreached
	if slices.Contains(own, jobs.StoreNode) {
		return "the object store"
	}
	for _, role := range []string{"ps", "worker"} {
		all, apart := 0, 0
		for id, s := range m.all {
			if s.Leaving || !slices.Contains(s.Roles, role) {
				continue
			}
			all++
			if slices.Contains(own, id) || slices.Contains(s.Unreached, trainer) {
				apart++
			}
		}
		if all > 0 && apart == all {
			return "every node with role " + role
		}
	}
	return ""
}

// psAddresses returns the addresses of the parameter servers, by member id.
func (m *members) psAddresses() map[string]string {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := map[string]string{}
	for id, s := range m.all {
		if slices.Contains(s.Roles, "ps") {
			out[id] = s.Addr
		}
	}
	return out
}

// blockedConnections returns the given pairs of members that cannot reach each other, with their addresses added.
func (m *members) blockedConnections(links []core.Link) []jobs.Blocked {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []jobs.Blocked
	for _, l := range links {
		out = append(out, jobs.Blocked{From: l.From, To: l.To, FromAddr: m.all[l.From].Addr, ToAddr: m.all[l.To].Addr})
	}
	return out
}
