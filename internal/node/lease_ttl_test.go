package node

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/wire"
)

func leaseStores(t *testing.T) (records, sessions *lease.Mem) {
	t.Helper()
	records, err := lease.NewMem(lease.Options{})
	if err == nil {
		sessions, err = lease.NewMem(lease.Options{TTL: time.Hour})
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { records.Close(); sessions.Close() })
	return records, sessions
}

func TestLeaseTimeIsTheClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		records, sessions := leaseStores(t)
		stream, worker := Config{Roles: DefaultRoles()}, Config{Roles: []string{RoleWorker}}
		outside := Config{ID: "a", Roles: DefaultRoles(), StreamURL: "nats://elsewhere"}
		agree := func(cfg Config, flag, want int) *Node { // flag and want are in seconds; want is 0 if the node must be refused
			t.Helper()
			cfg.Lease = time.Duration(flag) * time.Second
			n := &Node{cfg: cfg, records: records, sessions: sessions, log: slog.New(slog.DiscardHandler)}
			err := n.agreeOnLeaseTTL(t.Context())
			if want == 0 && (!errors.Is(err, tidemill.ErrConflict) || !strings.Contains(err.Error(), "--lease")) || want != 0 && (err != nil || n.leaseTime.ownTTL() != time.Duration(want)*time.Second) {
				t.Fatalf("--lease %v gives %v: %v", cfg.Lease, n.leaseTime.ownTTL(), err)
			}
			return n
		}
		member := func(id string) {
			if _, err := sessions.Create(t.Context(), wire.MemberPrefix+id, nil); err != nil {
				t.Fatal(err)
			}
		}
		agree(worker, 3, 3)
		agree(worker, 10, 0)
		running := agree(worker, 0, 3)
		go func() { _ = running.followLeaseTTLChanges(t.Context()) }()
		agree(stream, 10, 10)
		synctest.Wait()
		if running.leaseTime.ownTTL() != 10*time.Second {
			t.Errorf("a running node keeps a lease of %v", running.leaseTime.ownTTL())
		}
		agree(stream, 0, 10)
		agree(worker, 0, 10)
		agree(worker, 3, 0)
		member("a-1f") // a session lease of an earlier process of the same node
		agree(outside, 20, 20)
		member("a-b-2e")
		agree(outside, 30, 0)
		agree(worker, 20, 20)
	})
}

func TestBadLeaseTimes(t *testing.T) {
	for _, d := range []time.Duration{-time.Second, time.Second, 2500 * time.Millisecond, time.Hour} {
		if _, err := New(Config{DataDir: t.TempDir(), Lease: d}); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("a lease of %v: %v", d, err)
		}
	}
}

// The only member on an external stream has a long lease until a second one joins.
func TestLoneLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, sessions := leaseStores(t)
		var l leaseTTLPolicy
		expect := func(want time.Duration) {
			t.Helper()
			synctest.Wait()
			if l.ownTTL() != want {
				t.Fatalf("a lease of %v, want %v", l.ownTTL(), want)
			}
		}
		expect(leaseTTL)
		go func() { _ = (&deadMemberEvictor{sessions: sessions, own: "a", alone: l.alone.Store}).run(t.Context()) }()
		for _, id := range []string{"a", "b"} {
			expect(loneLease)
			if _, err := sessions.Create(t.Context(), wire.MemberPrefix+id, nil); err != nil {
				t.Fatal(err)
			}
		}
		expect(leaseTTL)
		<-time.After(2 * time.Hour) // wait until the second member's lease has expired
		expect(loneLease)
	})
}
