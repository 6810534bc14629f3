package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/cluster"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	"github.com/tidemill/tidemill/internal/store/upgrade"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// This file keeps a node from storing anything in a new format while nodes of an older release run.
//
// # Upgrades
//
// Serving must never stop, but training may pause, because the topic keeps the rows. So a new node stores nothing in a new format, and its
// trainer runs no job and no pipe, until all nodes run its release. The first node to see that writes the record protocol, and the store's
// directory gets a format that older programs refuse. Thirty seconds later the leases stop naming the older protocol, so that older nodes
// cannot join either.
//
// Leases are lost when the stream restarts. A node therefore trusts them only after five seconds, and only if every member of the gossip
// has one.
//
// Old records are upgraded when they are read. Versions are checksummed and create-only, and exports and backups lie outside the cluster,
// so none is rewritten.
//
// A job is converted (trainer/control/convert_job.go) by a warm start from its own last snapshot, when its first rows would be granted. A job without
// new rows thus stays as it was stored. The conversion begins a new lineage, so the gate compares its versions with the champion as it
// would those of a new job.
//
// Rejected:
//   - A switch for each change to learning. Old jobs would keep known faults, and every fix would need a branch.
//   - Downgrades. Every writer would have to choose its format by the oldest reader.
//   - Checking versions only in RPCs. Two halves of a cluster would both run and refuse each other.

const (
	// protocolKey is the record with the newest protocol version that all nodes of the cluster have had at once.
	protocolKey = "protocol"
	// rejoinWait is the time that running nodes need to renew their leases after the stream has restarted.
	rejoinWait = 5 * time.Second
	// olderNodesEvery is the interval at which a node looks for older nodes, until there are none.
	olderNodesEvery = 250 * time.Millisecond
)

// upgradeGate opens once all nodes run this release, and then stays open.
type upgradeGate struct {
	n       *Node
	opened  chan struct{}
	running atomic.Pointer[[]string] // names of the older nodes, while there are any
	refuses atomic.Bool              // whether the node's lease keeps older nodes from joining
}

func (g *upgradeGate) isOpen(context.Context) bool {
	select {
	case <-g.opened:
		return true
	default:
		return false
	}
}

// start opens the gate of a cluster that is new, or has been upgraded.
func (g *upgradeGate) start(ctx context.Context) error {
	opened, err := g.tryToOpen(ctx, g.n.fresh)
	g.refuses.Store(opened)
	return err
}

// run looks for older nodes until the gate is open or ctx ends.
func (g *upgradeGate) run(ctx context.Context, nc *nats.Conn) error {
	var older upgrade.OlderNodes
	reconnects, complete := nc.Stats().Reconnects, time.Now().Add(rejoinWait)
	if g.n.cfg.isUnknownToOtherNodes() {
		complete = time.Time{}
	}
	for !g.isOpen(ctx) && retry.Sleep(ctx, olderNodesEvery) {
		leases, err := jobrecord.SessionLeases(ctx, g.n.sessions)
		now := time.Now()
		if count := nc.Stats().Reconnects; count != reconnects || err != nil {
			reconnects, complete = count, now.Add(rejoinWait)
			continue
		}
		members := map[string]tidemill.Protocols{}
		for i := range leases {
			members[leases[i].ID] = leases[i].Protocols
		}
		older = older.Step(g.n.cfg.Protocols, members, now)
		g.running.Store(new(older.Names()))
		opened, err := g.tryToOpen(ctx, len(older) == 0 && now.After(complete) && g.n.allMembersHaveLeases(leases))
		if opened {
			g.n.log.Info("all nodes run this release")
		} else if err != nil && ctx.Err() == nil {
			g.n.log.Warn("will try again", "what", "record that all nodes run this release", "err", err)
			retry.Sleep(ctx, time.Second)
		}
	}
	return nil
}

// tryToOpen opens the gate if the record says that the cluster is upgraded. If isUpgraded is true, it writes that record.
func (g *upgradeGate) tryToOpen(ctx context.Context, isUpgraded bool) (bool, error) {
	records, own := g.n.records, g.n.cfg.Protocols.Max
	e, err := records.Get(ctx, protocolKey)
	if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
		return false, err
	}
	stored, _ := strconv.Atoi(string(e.Value)) // a missing or damaged record is written anew
	if stored < own && !isUpgraded {
		return false, nil
	}
	if err := fileblob.RaiseFormat(g.n.bucket); err != nil {
		return false, err
	}
	switch value := []byte(strconv.Itoa(own)); {
	case stored >= own:
	case e.Revision == 0:
		_, err = records.Create(ctx, protocolKey, value)
	default:
		_, err = records.Update(ctx, protocolKey, value, e.Revision)
	}
	if errors.Is(err, tidemill.ErrExists) || errors.Is(err, tidemill.ErrConflict) { // another node was faster
		return g.tryToOpen(ctx, isUpgraded)
	}
	if err == nil {
		close(g.opened)
	}
	return err == nil, err
}

// await returns nil once the gate is open. It fails at once if older nodes are known.
func (g *upgradeGate) await(ctx context.Context) error {
	for !g.isOpen(ctx) {
		if err := g.waitsFor(); err != nil {
			return err
		}
		if !retry.Sleep(ctx, olderNodesEvery) {
			return fmt.Errorf("it is not known yet whether all nodes run this release: %w: %w", tidemill.ErrNotReady, ctx.Err())
		}
	}
	return nil
}

// waitsFor returns an error that names the older nodes, or nil if the gate is open or none is known.
func (g *upgradeGate) waitsFor() error {
	if names := g.running.Load(); names != nil && len(*names) > 0 && !g.isOpen(context.Background()) {
		return tidemill.Invalid("jobs and pipes wait while an older release runs on %s", "upgrade or stop these nodes", strings.Join(*names, ", "))
	}
	return nil
}

// protocolsForLease returns the protocol versions that the node's lease names. A process refuses to join if it shares none of them.
func (g *upgradeGate) protocolsForLease() tidemill.Protocols {
	p := g.n.cfg.Protocols
	if g.refuses.Load() {
		p.Min = p.Max
	}
	return p
}

// refuseOlderNodes keeps older nodes from joining an upgraded cluster. A replica that was only cut off during the upgrade first gets
// the time to return, since it still serves its models.
func (g *upgradeGate) refuseOlderNodes(ctx context.Context, s *lease.Session, m tidemill.Member) {
	select {
	case <-g.opened:
	case <-ctx.Done():
	}
	if g.refuses.Load() || !retry.Sleep(ctx, upgrade.OlderNodeMemory) {
		return
	}
	g.refuses.Store(true)
	if err := g.n.updateSessionLease(s, m, false); err != nil {
		g.n.log.Warn("cannot announce that older nodes are refused", "err", err)
	}
}

// isUnknownToOtherNodes reports whether the node hosts the stream at an address that no running node can know or learn.
func (c *Config) isUnknownToOtherNodes() bool {
	isNew := func(addr string) bool { return addr == "-" || strings.HasSuffix(addr, ":0") }
	return len(c.Join) == 0 && c.StreamURL == "" && isNew(c.Stream) && isNew(c.Gossip)
}

// allMembersHaveLeases reports whether the release of every node in the gossip is known.
func (n *Node) allMembersHaveLeases(leases []wire.SessionLeaseValue) bool {
	if n.cluster == nil {
		return true
	}
	return !slices.ContainsFunc(n.cluster.Members(), func(m cluster.Member) bool {
		return !slices.ContainsFunc(leases, func(l wire.SessionLeaseValue) bool { return l.Addr == m.RPC })
	})
}
