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
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/trainer/core"
)

// members are the processes that are alive, as their leases say. They are safe for concurrent use.
type members struct {
	log *slog.Logger
	// speaks are the protocols of this process: who speaks none of them gets no work. Zero: everybody does.
	speaks tidemill.Protocols

	mu  sync.Mutex
	all map[string]wire.Session // guarded by mu; by id
}

// clear forgets them all.
func (m *members) clear() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.all = map[string]wire.Session{}
}

// set takes the news of a member's lease, and reports whether there is any: mostly it was renewed.
func (m *members) set(e lease.Entry) bool {
	id := strings.TrimPrefix(e.Key, wire.MemberPrefix)
	m.mu.Lock()
	defer m.mu.Unlock()
	was, known := m.all[id]
	if e.Deleted {
		delete(m.all, id)
		return known
	}
	var s wire.Session
	if err := json.Unmarshal(e.Value, &s); err != nil || s.ID != id || known && reflect.DeepEqual(s, was) {
		return false
	}
	if m.speaks.Known() && s.Protocols.Known() {
		if err := m.speaks.Meet("node "+id, s.Protocols); err != nil {
			m.log.Warn("a member gets no work", "err", err)
			return false
		}
	}
	m.all[id] = s
	return true
}

// alive returns who may own partitions and shards.
func (m *members) alive() (workers map[string]int, ps []string, all map[string]tidemill.Member) {
	m.mu.Lock()
	defer m.mu.Unlock()
	workers, all = map[string]int{}, map[string]tidemill.Member{}
	for id, s := range m.all {
		all[id] = s.Member
		if slices.Contains(s.Roles, "worker") {
			workers[id] = max(1, s.Slots)
		}
		if slices.Contains(s.Roles, "ps") {
			ps = append(ps, id)
		}
	}
	slices.Sort(ps)
	return workers, ps, all
}

// profiles returns the numeric profiles that members say they offer.
func (m *members) profiles() map[string][]string {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := map[string][]string{}
	for id, s := range m.all {
		out[id] = s.Profiles
	}
	return out
}

// leavers returns who has said that it will go.
func (m *members) leavers() map[string]bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	ids := map[string]bool{}
	for id, s := range m.all {
		if s.Leaving {
			ids[id] = true
		}
	}
	return ids
}

// unreached returns whom members say that they cannot call, among those alive.
func (m *members) unreached() core.Unreached {
	m.mu.Lock()
	defer m.mu.Unlock()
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

// successor returns a trainer that should lead in place of leader, which does not reach the object store; "": leader stays.
func (m *members) successor(leader string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !slices.Contains(m.all[leader].Unreached, wire.StoreNode) {
		return ""
	}
	for id, s := range m.all {
		if slices.Contains(s.Roles, "trainer") && !s.Leaving && !slices.Contains(s.Unreached, wire.StoreNode) {
			return id
		}
	}
	return ""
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
