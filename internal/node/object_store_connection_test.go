package node

import (
	"fmt"
	"testing"

	"github.com/tidemill/tidemill/internal/net/cluster"
)

// A node uses the object store on the node whose stream it is connected to. It never uses the store of a node that runs
// on a copy of that node's data directory.
func TestNextCarrier(t *testing.T) {
	stream := func(id, addr string) cluster.Member {
		return cluster.Member{ID: id, Roles: []string{RoleStream}, Stream: addr}
	}
	last := stream("own", "a:1")
	for _, c := range []struct {
		what, follows, want string
		members             []cluster.Member
	}{
		{"it is there", "a:1", "own", []cluster.Member{stream("copy", "b:1"), last}},
		{"it restarts while a copy runs", "a:1", "own", []cluster.Member{stream("copy", "b:1"), stream("starting", "")}},
		{"it has restarted", "a:1", "again", []cluster.Member{stream("copy", "b:1"), stream("again", "a:1")}},
		{"it has been replaced, and comes back", "b:1", "new", []cluster.Member{last, stream("new", "b:1")}},
		{"the stream is external", "", "next", []cluster.Member{stream("next", "nats:4222")}},
		{"a node with role store takes over", "a:1", "store", []cluster.Member{{ID: "store", Roles: []string{RoleStore}}}},
	} {
		if got := nextStoreHost(c.members, last, c.follows); got.ID != c.want {
			t.Errorf("%s: %s", c.what, got.ID)
		}
	}
}

// When the stream's host is missing, the same few members try to contact it, however many members use its stream.
func TestCallers(t *testing.T) {
	members := []cluster.Member{{ID: "a-stream"}}
	for i := range 9 {
		members = append(members, cluster.Member{ID: fmt.Sprint("w", i), Follows: 1})
	}
	for i, m := range members[1:] {
		if shouldContactStreamHost(members, m.ID) != (i < callers) {
			t.Errorf("%s calls: %v", m.ID, i >= callers)
		}
	}
}

// A starting node waits to be contacted by an existing cluster only if other members can know its gossip address.
func TestMayBeSeed(t *testing.T) {
	for _, c := range []struct {
		cfg  Config
		want bool
	}{
		{Config{Roles: DefaultRoles()}, false},
		{Config{Roles: []string{RoleStream}, Gossip: "127.0.0.1:0"}, false},
		{Config{Roles: []string{RoleStream}}, true},
		{Config{Roles: DefaultRoles(), Host: "10.0.0.5"}, true},
		{Config{Roles: DefaultRoles(), Gossip: "127.0.0.1:7200"}, true},
	} {
		if got := c.cfg.mayHaveKnownGossipAddress(); got != c.want {
			t.Errorf("roles %v, host %q, gossip %q: %v", c.cfg.Roles, c.cfg.Host, c.cfg.Gossip, got)
		}
	}
}
