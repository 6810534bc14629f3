package node

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// sessionStore is a lease store whose leases outlast the test.
func sessionStore(t *testing.T) *lease.Mem {
	t.Helper()
	s, err := lease.NewMem(lease.Options{TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func put(t *testing.T, s lease.Store, key string, v any) {
	t.Helper()
	value, err := json.Marshal(v)
	if err == nil {
		_, err = s.Create(t.Context(), key, value)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func has(t *testing.T, s lease.Store, key string) bool {
	t.Helper()
	_, err := s.Get(t.Context(), key)
	if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
		t.Fatal(err)
	}
	return err == nil
}

// watchLog is a log handler that signals the test whenever deadMemberEvictor starts watching a member.
type watchLog chan struct{}

func (s watchLog) Enabled(context.Context, slog.Level) bool { return true }
func (s watchLog) WithAttrs([]slog.Attr) slog.Handler       { return s }
func (s watchLog) WithGroup(string) slog.Handler            { return s }
func (s watchLog) Handle(_ context.Context, r slog.Record) error {
	if r.Message == watchingMessage {
		s <- struct{}{}
	}
	return nil
}

// A process whose connection breaks and cannot be reopened loses its leases immediately. A process that was never
// reached keeps its lease, and so do all others.
func TestDeathWatch(t *testing.T) {
	sessions := sessionStore(t)
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := rpc.NewServer(rpc.ServerConfig{})
	served := make(chan error, 1)
	go func() { served <- srv.Serve(lis) }()
	session := func(id, addr string) tidemill.Member {
		m := tidemill.Member{ID: id, Addr: addr}
		put(t, sessions, wire.MemberPrefix+id, wire.Session{Member: m, Roles: []string{RoleTrainer}})
		return m
	}
	dies := session("dies", lis.Addr().String())
	put(t, sessions, wire.LeaderKey, dies)
	session("unreachable", "127.0.0.1:1")
	session("own", lis.Addr().String())

	stands := make(watchLog, 10)
	v := &deadMemberEvictor{sessions: sessions, own: "own", log: slog.New(stands), dial: func(addr, _ string) (*grpc.ClientConn, error) {
		return rpc.Dial(addr, rpc.ClientConfig{})
	}}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- v.run(ctx) }()
	select {
	case <-stands:
	case <-time.After(patience):
		t.Fatal("no connection to the member")
	}
	srv.Stop()
	<-served
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	late := time.After(patience)
	for has(t, sessions, wire.MemberPrefix+"dies") || has(t, sessions, wire.LeaderKey) {
		select {
		case <-tick.C:
		case <-late:
			t.Fatal("the leases of a dead process are still held")
		}
	}
	if !has(t, sessions, wire.MemberPrefix+"unreachable") || !has(t, sessions, wire.MemberPrefix+"own") {
		t.Error("the leases of others are gone")
	}
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// A lease is deleted only at the revision that was read. A holder that renews in the meantime keeps it, and another
// holder's lease is not touched.
func TestDropLease(t *testing.T) {
	sessions := sessionStore(t)
	put(t, sessions, wire.LeaderKey, tidemill.Member{ID: "a"})
	if gone, err := deleteLeaseIf(t.Context(), sessions, wire.LeaderKey, leaderLeaseMatcher("b")); gone || err != nil {
		t.Errorf("another's lease: %v, %v", gone, err)
	}
	renews := func(value []byte) bool {
		e, err := sessions.Get(t.Context(), wire.LeaderKey)
		if err == nil {
			_, err = sessions.Update(t.Context(), wire.LeaderKey, value, e.Revision)
		}
		return err == nil
	}
	if gone, err := deleteLeaseIf(t.Context(), sessions, wire.LeaderKey, renews); gone || err != nil {
		t.Errorf("a lease that was renewed meanwhile: %v, %v", gone, err)
	}
	if gone, err := deleteLeaseIf(t.Context(), sessions, wire.LeaderKey, leaderLeaseMatcher("a")); !gone || err != nil || has(t, sessions, wire.LeaderKey) {
		t.Errorf("a dead holder's lease: %v, %v", gone, err)
	}
	if gone, err := deleteLeaseIf(t.Context(), sessions, wire.LeaderKey, leaderLeaseMatcher("a")); !gone || err != nil {
		t.Errorf("a lease that is gone: %v, %v", gone, err)
	}
}

// A process deletes the leases of the previous user of its data directory, and no others.
func TestSucceed(t *testing.T) {
	sessions := sessionStore(t)
	n := &Node{cfg: Config{DataDir: t.TempDir()}, sessions: sessions, log: slog.New(slog.DiscardHandler)}
	if err := n.deletePredecessorLeases(t.Context(), "node-1"); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"node-1", "other"} {
		put(t, sessions, wire.MemberPrefix+id, wire.Session{Member: tidemill.Member{ID: id}})
	}
	put(t, sessions, wire.LeaderKey, tidemill.Member{ID: "node-1"})
	if err := n.deletePredecessorLeases(t.Context(), "node-2"); err != nil {
		t.Fatal(err)
	}
	if has(t, sessions, wire.MemberPrefix+"node-1") || has(t, sessions, wire.LeaderKey) || !has(t, sessions, wire.MemberPrefix+"other") {
		t.Error("the wrong leases were ended")
	}
}

// A broken connection whose next attempt merely times out does not prove death, because a dead member's lease would
// have expired by then.
func TestCutOffIsNotDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lis := bufconn.Listen(1 << 16)
		srv := rpc.NewServer(rpc.ServerConfig{})
		go func() { _ = srv.Serve(lis) }()
		var cut atomic.Bool
		v := &deadMemberEvictor{log: slog.New(slog.DiscardHandler), dial: func(addr, _ string) (*grpc.ClientConn, error) {
			return rpc.Dial(addr, rpc.ClientConfig{Dialer: func(ctx context.Context, _ string) (net.Conn, error) {
				if cut.Load() {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return lis.DialContext(ctx)
			}})
		}}
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		time.AfterFunc(time.Second, func() {
			cut.Store(true)
			srv.Stop()
		})
		if v.waitForDeath(ctx, wire.Session{Member: tidemill.Member{Addr: "127.0.0.1:1"}, Roles: []string{RolePS}}) {
			t.Error("the member is taken for dead")
		}
	})
}
