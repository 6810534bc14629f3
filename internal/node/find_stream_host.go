package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/cluster"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Only one process at a time may host a cluster's stream. A copy of its directory that is started elsewhere has the
// same cluster name. Gossip therefore records since when each host has been hosting, and which host every other node
// follows. The host with more followers wins; on a tie, the one that has been hosting for longer. The other host stops,
// and deletes nothing.
//
// # Duplicate stream nodes
//
// A data directory can be copied, for example to test a backup. Two nodes then host a stream with the same cluster name. One function picks
// the host that more nodes use, or in a tie the older one.
//
// Rejected:
//   - A lease for the stream. Leases are stored in the stream.
//   - A list of starts that the members must confirm. Replacing a lost machine from an old backup would need manual approval.

// streamHosts returns the members that host the stream of cluster id.
func streamHosts(members []cluster.Member, id string) []cluster.Member {
	var out []cluster.Member
	for _, m := range members {
		if m.Stream != "" && m.Cluster == id && id != "" {
			out = append(out, m)
		}
	}
	return out
}

// mostUsedStreamHost returns the host with the most followers among members. On a tie, it returns the host that has been hosting
// for longer.
func mostUsedStreamHost(hosts, members []cluster.Member) cluster.Member {
	followers := func(c cluster.Member) (n int) {
		for _, m := range members {
			if m.Follows != 0 && m.Follows == c.Began {
				n++
			}
		}
		return n
	}
	return slices.MaxFunc(hosts, func(a, b cluster.Member) int {
		if x, y := followers(a), followers(b); x != y {
			return x - y
		}
		if a.Began != b.Began {
			return int(max(-1, min(1, b.Began-a.Began)))
		}
		return strings.Compare(b.ID, a.ID)
	})
}

const (
	// aloneAfter is how long the stream's host tries to join other members before it starts without them. They may all
	// be waiting for it.
	aloneAfter = 5 * time.Second
	// greetingTimeout is how long a live stream host may take to send its NATS greeting.
	greetingTimeout = 2 * time.Second
	recheckEvery    = 500 * time.Millisecond
)

// natsResponds reports whether a NATS server responds at an address. A killed or paused server does not, even if gossip
// still lists it.
func natsResponds(ctx context.Context, addr string) bool {
	d := net.Dialer{Timeout: greetingTimeout}
	c, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return false
	}
	defer c.Close()
	_ = c.SetReadDeadline(time.Now().Add(greetingTimeout))
	head := make([]byte, 4)
	_, err = c.Read(head)
	return err == nil && bytes.Equal(head, []byte("INFO"))
}

// waitUntilSoleStreamHost waits until no other member hosts the stream that is in this node's directory. It returns an error if
// such a member is alive, or if the directory is empty while the other members belong to a cluster. A node without
// --join passes, unless its directory is empty and such members contact it.
func (n *Node) waitUntilSoleStreamHost(ctx context.Context) error {
	if n.cluster == nil {
		return nil
	}
	own, err := readClusterIdentity(n.cfg.DataDir)
	if err != nil {
		return err
	}
	empty := own.ID == "" && n.cfg.BeginAnew == ""
	if len(n.cfg.Join) == 0 {
		// A directory from a release without cluster names has no name but does have a stream, so it is not empty.
		if _, err := os.Stat(filepath.Join(n.cfg.DataDir, "stream")); err == nil || !empty || !n.cfg.mayHaveKnownGossipAddress() {
			return nil
		}
		retry.Sleep(ctx, calledWithin)
		return checkNoExistingCluster(n.otherMembers())
	}
	for began, greeted := time.Now(), 0; ; retry.Sleep(ctx, recheckEvery) {
		members := n.cluster.Members()
		others := slices.DeleteFunc(streamHosts(members, own.ID), func(m cluster.Member) bool { return m.Gossip == n.cluster.Addr() || m.RPC == n.info.RPC })
		if empty {
			if err := checkNoExistingCluster(n.otherMembers()); err != nil {
				return err
			}
		}
		if len(others) == 0 {
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		there := mostUsedStreamHost(others, members)
		greeted++
		if !natsResponds(ctx, there.Stream) {
			greeted = 0
		}
		if greeted > 2 || time.Since(began) > forgetsWithin { // by now gossip would have dropped a dead host
			return errors.Join(recordOtherStreamHost(n.cfg.DataDir, there), errStreamHostedElsewhere(own.ID, there))
		}
	}
}

// otherMembers returns the members whose gossip address differs from this node's. That also excludes this node's previous
// process, which may still be listed.
func (n *Node) otherMembers() []cluster.Member {
	return slices.DeleteFunc(n.cluster.Members(), func(m cluster.Member) bool { return m.Gossip == n.cluster.Addr() })
}

// mayHaveKnownGossipAddress reports whether members of an earlier cluster may know this node's gossip address. They cannot know a port
// that the system picks, and a node with all roles and no address flags is assumed to be alone.
func (c *Config) mayHaveKnownGossipAddress() bool {
	if c.Gossip != "" {
		_, port, _ := net.SplitHostPort(c.Gossip)
		return port != "0"
	}
	return c.Host != "" || len(c.Roles) < len(DefaultRoles())
}

// While the stream is down, a few members keep contacting its host's gossip address. A node that starts there on an
// empty directory waits for such a contact before it accepts rows.
const (
	callers      = 3
	callEvery    = 200 * time.Millisecond
	calledWithin = 4 * callEvery
)

// shouldContactStreamHost reports whether the member with the ID self is one of those that try to contact a missing stream host. They
// are the first few members, by ID, that use a stream on another node.
func shouldContactStreamHost(members []cluster.Member, self string) bool {
	before := 0
	for _, m := range members {
		if m.Follows != 0 && m.ID < self {
			before++
		}
	}
	return before < callers
}

// contactHostWhileStreamDown contacts the gossip address of the stream's host whenever the stream is disconnected, until ctx ends.
func (n *Node) contactHostWhileStreamDown(ctx context.Context, nc *nats.Conn) error {
	lost := nc.StatusChanged(nats.DISCONNECTED, nats.RECONNECTING)
	defer nc.RemoveStatusListener(lost)
	for retry.Sleep(ctx, callEvery) {
		if nc.IsConnected() {
			select {
			case <-lost:
			case <-ctx.Done():
			}
		} else if shouldContactStreamHost(n.cluster.Members(), n.cluster.Self().ID) {
			n.cluster.Call(n.upstream.currentHost().Gossip)
		}
	}
	return nil
}

// checkNoExistingCluster returns an error if any member already belongs to a cluster. It keeps a node from starting a
// new stream in an empty directory.
func checkNoExistingCluster(members []cluster.Member) error {
	var names []string
	of := ""
	for _, m := range members {
		if m.Cluster != "" {
			names, of = append(names, m.ID), m.Cluster
		}
	}
	if len(names) == 0 {
		return nil
	}
	if c := streamHosts(members, of); len(c) > 0 {
		return fmt.Errorf("cluster %s has its stream on node %s (%s), and this node would begin another one: leave role stream out, such as --role trainer,ps,worker,serving: %w", of, c[0].ID, c[0].Stream, tidemill.ErrConflict)
	}
	return errStreamDataMissing(of, names)
}

// errStreamDataMissing returns the error for a node whose directory is empty while members of a cluster look for their stream
// at its address.
func errStreamDataMissing(of string, names []string) error {
	return fmt.Errorf("members of cluster %s look for its stream here (%s), and this data directory was empty: is the right volume mounted? If its data is permanently lost, begin anew with: tidemill start --begin-anew %s. For a separate cluster, stop those members first: %w",
		of, strings.Join(names, ", "), of, tidemill.ErrConflict)
}

// errStreamHostedElsewhere returns the error for a node whose stream is already hosted by another node.
func errStreamHostedElsewhere(id string, by cluster.Member) error {
	return fmt.Errorf("node %s at %s carries the stream of cluster %s, and this data directory is another copy of it. If both ran, each would accept rows that the other lacks. Nothing in this copy is deleted. `tidemill doctor` lists the rows that only this copy has. To replace the other node with this one, stop that node first: %w",
		by.ID, by.Stream, id, tidemill.ErrConflict)
}

// watchForOtherStreamHost returns an error, which stops the node, if another node hosts the same stream and is the preferred
// host. It returns nil when ctx ends.
func (n *Node) watchForOtherStreamHost(ctx context.Context) error {
	if n.cluster == nil {
		return nil
	}
	reported := ""
	for lost := 0; ctx.Err() == nil; retry.Sleep(ctx, recheckEvery) {
		members := n.cluster.Members()
		all := streamHosts(members, n.clusterID())
		if len(all) < 2 {
			lost = 0
			continue
		}
		first := mostUsedStreamHost(all, members)
		if first.Gossip == n.cluster.Addr() {
			lost = 0
			for _, m := range all {
				if m.Gossip != first.Gossip && m.ID != reported && natsResponds(ctx, m.Stream) {
					reported = m.ID
					n.log.Error("another node hosts a copy of this node's stream; this node is preferred, so the other must stop", "node", m.ID, "address", m.Stream)
				}
			}
			continue
		}
		lost++
		if !natsResponds(ctx, first.Stream) {
			lost = 0
		}
		if lost > 4 {
			return errors.Join(recordOtherStreamHost(n.cfg.DataDir, first), errStreamHostedElsewhere(n.clusterID(), first))
		}
	}
	return nil
}

// remoteStream holds this node's connections to a stream that another node hosts, and the member that hosts it.
type remoteStream struct {
	mu    sync.Mutex
	at    cluster.Member // the member that hosts the stream; guarded by mu
	conns []*nats.Conn   // open connections to the stream; guarded by mu
	gone  time.Time      // time since which the host has been missing; used only by followStreamHostChanges
}

// currentHost returns the member whose stream this node follows. It returns the zero Member if the stream is this node's
// own or an external one.
func (u *remoteStream) currentHost() cluster.Member {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.at
}

// restartGrace is how long the stream's host may be away before a host at another address is followed. The old host may
// only be restarting.
const restartGrace = 5 * time.Second

// findStreamHost returns the member that hosts this node's stream, and waits until there is one.
func (n *Node) findStreamHost(ctx context.Context) (cluster.Member, error) {
	own, err := readClusterIdentity(n.cfg.DataDir)
	if err != nil {
		return cluster.Member{}, err
	}
	// A node that has only just started does not announce its cluster.
	fits := func(m cluster.Member) bool {
		return m.Stream != "" && (own.ID == "" || m.Cluster == "" || m.Cluster == own.ID)
	}
	if own.ID != "" && n.cfg.BeginAnew == "" {
		// If this cluster's host does not appear in time, accept any host, so that the identity check can report the
		// mismatch.
		wait, cancel := context.WithTimeout(ctx, forgetsWithin)
		_, err = n.waitForMember(wait, "the stream", fits)
		cancel()
	}
	if err != nil || n.cfg.BeginAnew != "" {
		fits = func(m cluster.Member) bool { return m.Stream != "" }
	}
	if _, err := n.waitForMember(ctx, "the stream", fits); err != nil {
		return cluster.Member{}, err
	}
	members := n.cluster.Members()
	fit := slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool { return !fits(m) })
	if len(fit) == 0 {
		return n.findStreamHost(ctx) // the host has just left
	}
	return mostUsedStreamHost(fit, members), nil
}

// dialStreamHost connects to the stream that another node hosts. It retries with the current host until it succeeds.
func (n *Node) dialStreamHost(ctx context.Context, cfg broker.DialConfig) (*nats.Conn, error) {
	for {
		m, err := n.findStreamHost(ctx)
		if err != nil {
			return nil, err
		}
		try, cancel := context.WithTimeout(ctx, forgetsWithin)
		nc, err := broker.Dial(try, m.Stream, cfg)
		cancel()
		if errors.Is(err, tidemill.ErrUnavailable) && ctx.Err() == nil {
			continue
		}
		if err != nil {
			return nil, err
		}
		u := &n.upstream
		u.mu.Lock()
		u.at, u.conns = m, append(u.conns, nc)
		u.mu.Unlock()
		n.recordStreamURL("nats://" + m.Stream)
		return nc, n.updateGossip(func(self *cluster.Member) { self.Follows = m.Began })
	}
}

// followStreamHostChanges redirects this node's connections when the stream moves to another host, until ctx ends.
func (n *Node) followStreamHostChanges(ctx context.Context) error {
	for ctx.Err() == nil {
		changed := n.cluster.Watch()
		members := n.cluster.Members()
		var again <-chan time.Time
		if all := streamHosts(members, n.clusterID()); len(all) > 0 {
			later, err := n.switchStreamHost(mostUsedStreamHost(all, members), all)
			if err != nil {
				n.log.Warn("the stream has moved, and cannot be followed", "err", err)
			}
			if later || err != nil {
				again = time.After(recheckEvery)
			}
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
		}
	}
	return nil
}

// switchStreamHost makes this node follow the stream host m, unless the current host is still among the given members. A true
// result means that the caller should try again later, because the current host may only be restarting.
func (n *Node) switchStreamHost(m cluster.Member, all []cluster.Member) (later bool, err error) {
	u := &n.upstream
	u.mu.Lock()
	defer u.mu.Unlock()
	if slices.ContainsFunc(all, func(o cluster.Member) bool { return o.Stream == u.at.Stream && o.Began == u.at.Began }) {
		u.gone = time.Time{}
		return false, nil
	}
	moved := m.Stream != u.at.Stream
	if u.gone.IsZero() {
		u.gone = time.Now()
	}
	if moved && time.Since(u.gone) < restartGrace {
		return true, nil
	}
	u.at, u.gone = m, time.Time{}
	if moved {
		n.log.Info("the stream is at another address now", "node", m.ID, "address", m.Stream)
		for _, nc := range u.conns {
			if nc.IsClosed() {
				continue
			}
			if err := errors.Join(nc.SetServerPool([]string{"nats://" + m.Stream}), nc.ForceReconnect()); err != nil {
				return false, err
			}
		}
		// Write the file first, so that commands find the new address as soon as the node reports it.
		info := n.Info()
		info.Stream = "nats://" + m.Stream
		err := writeInfoFile(n.cfg.DataDir, info)
		n.recordStreamURL(info.Stream)
		if err != nil {
			return false, err
		}
	}
	return false, n.updateGossip(func(self *cluster.Member) { self.Follows = m.Began })
}

// recordStreamURL records the stream's URL in the node's Info.
func (n *Node) recordStreamURL(url string) {
	n.mu.Lock()
	n.info.Stream = url
	n.mu.Unlock()
}
