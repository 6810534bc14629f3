package node

import (
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// A member counts as unreached once its connection has been down for longer than a dead member's lease would last. It
// counts as reached again once the connection is stable.
func TestReachCore(t *testing.T) {
	var c reachabilityCore
	now, up := time.Unix(0, 0), true
	wanted := map[string]string{"p": "10.0.0.4:7947"}
	step := func(after time.Duration) bool {
		now = now.Add(after)
		return c.step(now, wanted, func(addr string) bool {
			if addr != "10.0.0.4:7947" {
				t.Errorf("asks for %s", addr)
			}
			return up
		})
	}
	step(0)
	up = false
	if step(time.Second) || step(leaseTTL) {
		t.Fatal("a member that may be dead counts as unreached")
	}
	if !step(time.Second) || !c.peers["p"].unreached {
		t.Fatal("a member is not unreached after 4 s")
	}
	wanted = nil // the node's work was reassigned, so it no longer needs the peer
	if step(time.Minute) || !c.peers["p"].unreached {
		t.Fatal("an unreached member is forgotten with its work, which would come back")
	}
	up = true
	if step(time.Second) || step(reachedAfter-time.Second) || !step(time.Second) {
		t.Fatal("a member counts as reached at the wrong time")
	}
	step(time.Second)
	if len(c.peers) != 0 {
		t.Errorf("still watched: %v", c.peers)
	}
	up, wanted = false, map[string]string{"p": "10.0.0.4:7947"}
	step(time.Second)
	step(unreachedAfter)
	wanted = nil
	if !step(forgetAfter) {
		t.Error("a member that is gone for good is never given up")
	}
}

func TestCalls(t *testing.T) {
	m := func(id string) tidemill.Member { return tidemill.Member{ID: id, Addr: id + ":1"} }
	a := map[string]tidemill.Assignment{"j": {
		Leader: m("t"), Partitions: []tidemill.Owner{{Member: "w"}}, Shards: []tidemill.Owner{{Member: "p"}, {Member: "w"}},
		Members: map[string]tidemill.Member{"w": m("w"), "p": m("p")},
	}}
	for id, want := range map[string][]string{"w": {"p", "t"}, "t": {"p", "w"}, "p": nil} {
		var got []string
		for to, addr := range peerAddressesForJobs(m(id), a) {
			got = append(got, to)
			if addr != to+":1" {
				t.Errorf("%s calls %s at %s", id, to, addr)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("%s calls %v, want %v", id, got, want)
		}
	}
}

// The store counts as unreached only after gossip would have noticed that its node is dead. It is probed at its current
// address.
func TestReachOfTheStore(t *testing.T) {
	var c reachabilityCore
	began := time.Unix(0, 0)
	step := func(at time.Duration, addr string) bool {
		return c.step(began.Add(at), map[string]string{jobs.StoreNode: addr}, func(addr string) bool { return addr == "new" })
	}
	if step(0, "old") || step(unreachedAfter, "old") || !step(storeUnreachedAfter, "old") {
		t.Fatal("the store counts as unreached at the wrong time")
	}
	if step(time.Minute, "new") || !step(time.Minute+reachedAfter, "new") {
		t.Fatal("the store is not reached at its new address")
	}
}

// A replica needs to reach the leader that it follows only while that trainer still leads.
func TestAReplicaWantsOnlyTheLeaderThatLeads(t *testing.T) {
	followed := tidemill.Member{ID: "a", Addr: "a:1"}
	for _, c := range []struct {
		what, leads string
		up, want    bool
	}{
		{"connected", "a", true, true},
		{"cut off", "a", false, true},
		{"died", "", false, false},
		{"replaced", "b", false, false},
	} {
		sessions, err := lease.NewMem(lease.Options{})
		if err == nil && c.leads != "" {
			_, err = sessions.Create(t.Context(), wire.LeaderKey, []byte(`{"id":"`+c.leads+`"}`))
		}
		if err != nil {
			t.Fatal(err)
		}
		var r reachabilityTracker
		r.followed.Store(&followed)
		if got := r.deltaSourceTrainer(t.Context(), sessions, func(string) bool { return c.up }); (got != nil) != c.want {
			t.Errorf("%s: has to reach %v", c.what, got)
		}
	}
}
