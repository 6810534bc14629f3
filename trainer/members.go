package trainer

import (
	"encoding/json"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/lease"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/trainer/core"
)

// members are the processes that are alive, as their leases say. They are safe for concurrent use.
type members struct {
	log *slog.Logger
	// speaks are the protocols of this process: who speaks none of them gets no work. Zero: everybody does.
	speaks tidemill.Protocols

	mu     sync.Mutex
	all    map[string]wire.Session // guarded by mu; by id
	rules  map[string]int          // guarded by mu; by id: the newest edition that the member knows
	leases map[string]wire.Lease   // guarded by mu; by id: the newest lease, whose memory changes without news
	pools  map[need]*pool          // guarded by mu; made from all, and dropped when that changes
}

// clear forgets them all.
func (m *members) clear() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.all, m.rules, m.leases, m.pools = map[string]wire.Session{}, nil, nil, nil
}

// set takes the news of a member's lease, and reports whether there is any: mostly it was renewed.
func (m *members) set(e lease.Entry) bool {
	id := strings.TrimPrefix(e.Key, wire.MemberPrefix)
	m.mu.Lock()
	defer m.mu.Unlock()
	was, known := m.all[id]
	if e.Deleted {
		if known {
			delete(m.all, id)
			delete(m.rules, id)
			delete(m.leases, id)
			m.pools = nil
		}
		return known
	}
	var l wire.Lease
	err := json.Unmarshal(e.Value, &l)
	s := l.Session
	if err != nil || s.ID != id {
		return false
	}
	if known && reflect.DeepEqual(s, was) {
		m.leases[id] = l
		return false
	}
	if m.speaks.Known() && s.Protocols.Known() {
		if err := m.speaks.Meet("node "+id, s.Protocols); err != nil {
			m.log.Warn("a member gets no work", "err", err)
			return false
		}
	}
	if m.rules == nil {
		m.rules, m.leases = map[string]int{}, map[string]wire.Lease{}
	}
	m.all[id], m.rules[id], m.leases[id], m.pools = s, l.Knows(), l, nil
	return true
}

// get returns a member, and whether it is alive.
func (m *members) get(id string) (tidemill.Member, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s, ok := m.all[id]
	return s.Member, ok
}

// readThin reports whether every member that loads versions can read thin ones.
func (m *members) readThin() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.leases {
		if l.VersionFormat < snapshot.ThinFormat && (slices.Contains(l.Roles, "serving") || slices.Contains(l.Roles, "trainer")) {
			return false
		}
	}
	return true
}

// room returns the memory that a parameter server has for a job's tables, and whether it reports its memory.
func (m *members) room(id, job string) (int64, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.leases[id].Room
	if r == nil {
		return 0, false
	}
	return r.Free + r.Tables[job], true
}

// pool is the members that may own the partitions and shards of the jobs with one need. It is shared by these jobs, and nobody changes it.
type pool struct {
	workers  map[string]int // their slots
	ps       []string       // sorted
	profiles map[string][]string
	leaving  map[string]bool
	links    []core.Link // pairs that do not reach each other, for which some members are left out
}

// pool returns the members that can work for leader on a job with need n. The result is the same pointer until the members change.
func (m *members) pool(leader string, n need) *pool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.pools[n]; p != nil {
		return p
	}
	p := &pool{workers: map[string]int{}, profiles: map[string][]string{}, leaving: map[string]bool{}}
	for id, s := range m.all {
		p.profiles[id] = s.Profiles
		if s.Leaving {
			p.leaving[id] = true
			continue
		}
		if m.rules[id] < n.rules { // an older program would compute other bits, without an error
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
	p.ps, p.profiles = able(n, p.workers, p.ps, p.profiles)
	p.workers, p.ps, p.links = core.Within(leader, p.workers, p.ps, m.unreached())
	if m.pools == nil {
		m.pools = map[need]*pool{}
	}
	m.pools[n] = p
	return p
}

// unreached returns whom members say that they cannot call, among those alive. mu is held.
func (m *members) unreached() core.Unreached {
	var u core.Unreached
	for id, s := range m.all {
		for _, to := range s.Unreached {
			if _, ok := m.all[to]; ok && to != id || to == wire.StoreNode {
				if u == nil {
					u = core.Unreached{}
				}
				u[id] = append(u[id], to)
			}
		}
	}
	return u
}

// successor returns a trainer that should lead in place of leader, and what leader is cut off from; "": leader stays.
func (m *members) successor(leader string) (other, lacks string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if lacks = m.cutOff(leader); lacks == "" {
		return "", ""
	}
	for id, s := range m.all {
		if s.MayTakeOver() && m.cutOff(id) == "" {
			return id, lacks
		}
	}
	return "", ""
}

// cutOff names what keeps a trainer from leading any job: it does not reach the object store, or no member of a role that stays;
// "": nothing. mu is held.
func (m *members) cutOff(trainer string) string {
	own := m.all[trainer].Unreached
	if slices.Contains(own, wire.StoreNode) {
		return "the object store"
	}
	for _, role := range []string{"ps", "worker"} {
		all, apart := 0, 0
		for id, s := range m.all {
			if s.Leaving || !slices.Contains(s.Roles, role) {
				continue
			}
			if all++; slices.Contains(own, id) || slices.Contains(s.Unreached, trainer) {
				apart++
			}
		}
		if all > 0 && apart == all {
			return "every node with role " + role
		}
	}
	return ""
}

// servers returns the addresses of the parameter servers, by member id.
func (m *members) servers() map[string]string {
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

// blocked names the members of pairs that do not reach each other.
func (m *members) blocked(links []core.Link) []wire.Blocked {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []wire.Blocked
	for _, l := range links {
		out = append(out, wire.Blocked{From: l.From, To: l.To, FromAddr: m.all[l.From].Addr, ToAddr: m.all[l.To].Addr})
	}
	return out
}
