package node

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// # Broken connections end a lease early
//
// By lease expiry alone, a crash goes unnoticed for 3 to 4 s. The kernel closes a dead process's sockets at once, so every trainer keeps a
// connection to every member.
//
// Rejected:
//   - A shorter lease. The store's minimum is 1 s, and a pause of that length would then cause a rewind.
//   - Gossip's failure detector. It takes 3 to 5 s to be sure, and its early suspicions are often wrong on busy machines.
//
// Limits. A paused process or a cut cable breaks no connection for 15 s, so lease expiry handles those cases. It also handles a member that
// the trainer has never reached: a firewall must not get a member evicted again and again.

// deadMemberEvictor deletes the leases of processes that have died, so that the cluster need not wait for them to expire. It
// holds a connection to every member. If an established connection breaks and cannot be reopened, the process is
// assumed dead. Its session lease, and the leader lease if it held that, are then deleted by compare-and-set at the
// last seen revision.
//
// The member may be alive, with only its network down. Its next renewal then finds the lease gone, and it restarts
// under a new name, as after any lost lease. Until then, epochs and generations fence off its actions, so a wrong guess
// costs only time. The lease of a member that was never reached is left to expire, because other nodes may be able to
// reach it.
type deadMemberEvictor struct {
	sessions lease.Store
	own      string                                            // member id of this process
	dial     func(addr, role string) (*grpc.ClientConn, error) // opens a dedicated connection, which deadMemberEvictor closes
	log      *slog.Logger
	alone    func(bool) // optional callback; its argument is true if this process is the only member
}

// run watches all members until ctx ends.
func (v *deadMemberEvictor) run(ctx context.Context) error {
	entries, err := v.sessions.Watch(ctx, wire.MemberPrefix)
	if err != nil {
		return err
	}
	watched := map[string]context.CancelFunc{}
	var members sync.WaitGroup
	defer members.Wait()
	others, caughtUp := map[string]bool{}, false
	for e := range entries {
		id := strings.TrimPrefix(e.Key, wire.MemberPrefix)
		caughtUp = caughtUp || e.Key == ""
		if e.Deleted {
			delete(others, id)
		} else if e.Key != "" && id != v.own {
			others[id] = true
		}
		if v.alone != nil {
			v.alone(caughtUp && len(others) == 0)
		}
		if e.Key == "" || id == v.own {
			continue
		}
		stop := watched[id]
		if e.Deleted {
			if stop != nil {
				stop()
				delete(watched, id)
			}
			continue
		}
		var s wire.Session
		if stop != nil || json.Unmarshal(e.Value, &s) != nil || s.Addr == "" || len(s.Roles) == 0 {
			continue
		}
		mctx, cancel := context.WithCancel(ctx)
		watched[id] = cancel
		members.Go(func() { v.watchMember(mctx, s) })
	}
	for _, stop := range watched {
		stop()
	}
	return nil
}

// watchMember monitors the cluster member m, and deletes its leases if it dies. It returns then, or when ctx ends.
func (v *deadMemberEvictor) watchMember(ctx context.Context, m wire.Session) {
	for v.waitForDeath(ctx, m) {
		if v.deleteMemberLeases(ctx, m.Member) {
			return
		}
	}
}

// watchingMessage is the log message for the first connection to a member.
const watchingMessage = "watching a member"

// waitForDeath waits until an established connection to the member breaks and cannot be reopened. It returns false if ctx ends
// first. A reconnect that takes longer than a lease to fail does not count: a member that still has its lease by then
// is alive, and only cut off from this node.
func (v *deadMemberEvictor) waitForDeath(ctx context.Context, m wire.Session) bool {
	conn, err := v.dial(m.Addr, m.Roles[0])
	if err != nil {
		v.log.Warn("cannot watch a member; only the expiry of its lease will detect its death", "member", m.ID, "err", err)
		return false
	}
	defer conn.Close()
	stood := false
	var broke time.Time // when the connection last stopped being ready
	for {
		state := conn.GetState()
		switch state {
		case connectivity.Ready:
			if !stood {
				v.log.Debug(watchingMessage, "member", m.ID)
			}
			stood = true
		case connectivity.Idle:
			conn.Connect()
		case connectivity.TransientFailure:
			if stood && time.Since(broke) < leaseTTL {
				return true
			}
			stood = false
		case connectivity.Shutdown:
			return false
		}
		if !conn.WaitForStateChange(ctx, state) {
			return false
		}
		if state == connectivity.Ready {
			broke = time.Now()
		}
	}
}

// deleteMemberLeases deletes the leases of a member that died. It reports whether the member's lease is gone. A member that has
// renewed its lease in the meantime is alive and keeps it.
func (v *deadMemberEvictor) deleteMemberLeases(ctx context.Context, m tidemill.Member) bool {
	gone, err := deleteLeaseIf(ctx, v.sessions, wire.MemberPrefix+m.ID, func([]byte) bool { return true })
	switch {
	case err != nil:
		if ctx.Err() == nil {
			v.log.Info("could not delete the lease of a dead member; it will expire", "member", m.ID, "err", err)
			retry.Sleep(ctx, time.Second)
		}
		return ctx.Err() != nil
	case !gone:
		return false
	}
	v.log.Info("a member is gone: its connection broke and cannot be made again", "member", m.ID)
	// Ignore the cancellation of ctx, which ends as soon as the watch sees the deletion.
	v.deleteLeaderLease(context.WithoutCancel(ctx), m.ID)
	return true
}

// deleteLeaderLease deletes the leader lease if member id holds it.
func (v *deadMemberEvictor) deleteLeaderLease(ctx context.Context, id string) {
	if _, err := deleteLeaseIf(ctx, v.sessions, wire.LeaderKey, leaderLeaseMatcher(id)); err != nil {
		v.log.Info("could not delete the lease of a dead leader; it will expire", "err", err)
	}
}

// leaderLeaseMatcher returns a function that reports whether a leader lease's value names member id.
func leaderLeaseMatcher(id string) func(value []byte) bool {
	return func(value []byte) bool {
		var m tidemill.Member
		return json.Unmarshal(value, &m) == nil && m.ID == id
	}
}

// deleteLeaseIf deletes a lease if its value satisfies the given predicate. The deletion is a compare-and-set at the
// revision that was read. deleteLeaseIf reports whether the lease is gone. It returns false if the value did not match, or
// if the lease was renewed in the meantime.
func deleteLeaseIf(ctx context.Context, sessions lease.Store, key string, is func(value []byte) bool) (gone bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, leaseTTL)
	defer cancel()
	e, err := sessions.Get(ctx, key)
	if errors.Is(err, tidemill.ErrNotFound) {
		return true, nil
	}
	if err != nil || !is(e.Value) {
		return false, err
	}
	err = sessions.Delete(ctx, key, e.Revision)
	if errors.Is(err, tidemill.ErrConflict) {
		return false, nil
	}
	return err == nil, err
}

// memberName is the file in a data directory that holds the id of the last member that used the directory.
const memberName = "member"

// deletePredecessorLeases deletes the leases of the process that used the data directory before. That process must have
// ended, because this one now holds the directory's lock. member is the id of this process, which is saved for its
// successor.
func (n *Node) deletePredecessorLeases(ctx context.Context, member string) error {
	name := filepath.Join(n.cfg.DataDir, memberName)
	was, err := os.ReadFile(name)
	if err == nil && len(was) > 0 && lease.Check(wire.MemberPrefix+string(was), nil) == nil {
		drop := func() error {
			_, lerr := deleteLeaseIf(ctx, n.sessions, wire.LeaderKey, leaderLeaseMatcher(string(was)))
			_, merr := deleteLeaseIf(ctx, n.sessions, wire.MemberPrefix+string(was), func([]byte) bool { return true })
			return errors.Join(lerr, merr)
		}
		if n.leaseTime.embedded { // retry, because leases on an embedded stream last too long to wait for their expiry
			err = retry.Do(ctx, n.log, "end the leases of this node's last session", drop)
		} else {
			err = drop()
		}
		if err != nil {
			n.log.Info("could not delete the lease of this node's previous process; it will expire", "err", err)
		}
	}
	return errtext.WithoutPath(atomicfile.WriteFile(name, []byte(member), 0o644))
}
