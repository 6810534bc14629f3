package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// # The lease time
//
// The cluster's lease time is a durable record, which start --lease sets and every node watches. It applies to session leases and to the
// leader's lease. Renewals stay one second apart, so a lease of 10 s outlasts any stall of up to 8.5 s.
//
// Two kinds of node take longer leases, because an early expiry would only rewind their own jobs:
//
//   - the node that embeds the stream (lease: 1 hour; reason: the lease store stalls and dies with this process, so no other node could
//     take over meanwhile)
//   - a trainer that is the only member, on external NATS (lease: at least 15 s; reason: no other node is there to take over. The first
//     renewal after a second member joins has the cluster's lease time again)
//
// Leases of different lengths are safe together. Each write carries its own TTL, and the holder trusts the lease for half a second less
// than that TTL, counted from when it sent the write. Before a write that shortens the lease, the holder shortens its own deadline, since
// the write may take effect although its answer is lost.
//
// Rejected:
//   - Taking an expired lease back if no other node acquired it. Other roles have already seen the expiry and acted on it.
//   - No expiry on external NATS. If the lone node died, a replacement with another data directory would wait for ever. Now it waits up to
//     15 s.

const (
	// leaseKey is the record that holds the cluster's lease time. Without it the lease time is leaseTTL.
	leaseKey = "settings.lease"
	// shortestLease and longestLease bound Config.Lease.
	shortestLease, longestLease = 2 * time.Second, 10 * time.Minute
	// embeddedLease is the lease time of the node that embeds the lease store. The store stalls and dies with that node, so a shorter
	// lease would never let another node take over sooner.
	embeddedLease = time.Hour
	// loneLease is the minimum lease time of a node that is its cluster's only member and uses an external stream. If
	// that node dies, a replacement with another data directory has to wait this long.
	loneLease = 15 * time.Second
	// settleWithin is how long a node waits for another one that starts at the same time to store the same lease time.
	settleWithin = 3 * time.Second
)

// leaseTTLRecord is the value of leaseKey.
type leaseTTLRecord struct {
	Seconds int64 `json:"seconds"`
}

// leaseTTLPolicy decides how long this node's session and leader leases last. It is safe for concurrent use.
type leaseTTLPolicy struct {
	embedded bool         // the lease store runs in this process
	stored   atomic.Int64 // the cluster's lease time as a time.Duration; 0 means leaseTTL
	alone    atomic.Bool  // true while this node's trainer sees no other member
}

// clusterTTL returns the cluster's lease time.
func (l *leaseTTLPolicy) clusterTTL() time.Duration {
	if d := l.stored.Load(); d != 0 {
		return time.Duration(d)
	}
	return leaseTTL
}

// ownTTL returns the TTL with which this node next renews its own leases.
func (l *leaseTTLPolicy) ownTTL() time.Duration {
	switch {
	case l.embedded:
		return embeddedLease
	case l.alone.Load():
		return max(loneLease, l.clusterTTL())
	}
	return l.clusterTTL()
}

func checkLeaseTTL(d time.Duration) error {
	if d < shortestLease || d > longestLease || d%time.Second != 0 {
		return tidemill.Invalid("a lease of %v", "give whole seconds from 2s to 10m", d)
	}
	return nil
}

func parseLeaseTTL(value []byte) (time.Duration, error) {
	var r leaseTTLRecord
	err := json.Unmarshal(value, &r)
	d := time.Duration(r.Seconds) * time.Second
	if err != nil || checkLeaseTTL(d) != nil {
		return 0, fmt.Errorf("the cluster's lease time cannot be read; set it again with --lease on the node with role stream: %w", tidemill.ErrCorrupt)
	}
	return d, nil
}

// agreeOnLeaseTTL reads the cluster's lease time. A different Config.Lease replaces it if this node may change it, and is refused otherwise.
func (n *Node) agreeOnLeaseTTL(ctx context.Context) error {
	for began := time.Now(); ; retry.Sleep(ctx, 100*time.Millisecond) {
		err := n.tryAgreeOnLeaseTTL(ctx)
		raced := errors.Is(err, tidemill.ErrConflict) || errors.Is(err, tidemill.ErrExists)
		if !raced || time.Since(began) > settleWithin || ctx.Err() != nil {
			return err
		}
	}
}

// tryAgreeOnLeaseTTL is one attempt of agreeOnLeaseTTL.
func (n *Node) tryAgreeOnLeaseTTL(ctx context.Context) error {
	want, stored := n.cfg.Lease, leaseTTL
	e, err := n.records.Get(ctx, leaseKey)
	if err == nil {
		if stored, err = parseLeaseTTL(e.Value); err != nil && want == 0 {
			return err
		}
	} else if !errors.Is(err, tidemill.ErrNotFound) {
		return err
	}
	if want == 0 || want == stored {
		n.leaseTime.stored.Store(int64(stored))
		return nil
	}
	if may, err := n.maySetLeaseTTL(ctx); err != nil {
		return err
	} else if !may {
		how := "restart the node with role stream with the new --lease"
		if n.cfg.StreamURL != "" {
			how = "stop all nodes, and give the new --lease to the first one that starts"
		}
		return fmt.Errorf("--lease is %v, and the cluster's lease time is %v: leave the flag out, or to change the cluster's, %s: %w", want, stored, how, tidemill.ErrConflict)
	}
	value, err := json.Marshal(leaseTTLRecord{Seconds: int64(want / time.Second)})
	if err != nil {
		return err
	}
	if e.Revision == 0 {
		_, err = n.records.Create(ctx, leaseKey, value)
	} else {
		_, err = n.records.Update(ctx, leaseKey, value, e.Revision)
	}
	if err == nil {
		n.log.Info("the cluster's lease time is set", "lease", want, "was", stored)
		n.leaseTime.stored.Store(int64(want))
	}
	return err
}

// maySetLeaseTTL reports whether this node may change the cluster's lease time. It may if it embeds the stream, or if it
// could create a cluster and no other node is running.
func (n *Node) maySetLeaseTTL(ctx context.Context) (bool, error) {
	if n.cfg.hostsEmbeddedStream() || !n.cfg.mayCreateCluster() {
		return n.cfg.hostsEmbeddedStream(), nil
	}
	members, err := n.sessions.List(ctx, wire.MemberPrefix)
	for _, e := range members {
		// ignore sessions of this node's earlier processes
		if id := strings.TrimPrefix(e.Key, wire.MemberPrefix); id[:max(0, strings.LastIndexByte(id, '-'))] != n.cfg.ID {
			return false, err
		}
	}
	return err == nil, err
}

// followLeaseTTLChanges applies changes of the cluster's lease time until ctx ends.
func (n *Node) followLeaseTTLChanges(ctx context.Context) error {
	if n.cfg.hostsEmbeddedStream() {
		return nil // this node embeds the stream, so no other node can change the lease time
	}
	changes, err := n.records.Watch(ctx, leaseKey)
	if err != nil {
		return err
	}
	for e := range changes {
		if e.Key != leaseKey {
			continue
		}
		d := leaseTTL
		if !e.Deleted {
			if d, err = parseLeaseTTL(e.Value); err != nil {
				n.log.Error("this node keeps its lease time", "err", err)
				continue
			}
		}
		if was := time.Duration(n.leaseTime.stored.Swap(int64(d))); was != d {
			n.log.Warn("the cluster's lease time has changed, and this node follows it", "lease", d, "was", was)
		}
	}
	return nil
}
