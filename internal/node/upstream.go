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
	"github.com/tidemill/tidemill/internal/broker"
	"github.com/tidemill/tidemill/internal/cluster"
	"github.com/tidemill/tidemill/internal/retry"
)

// One process at a time carries a cluster's stream. A copy of its directory that is started elsewhere carries the same name, so
// gossip says of each carrier since when it carries, and of every other node whom it follows: the carrier that more nodes follow is
// the cluster's, and of two that as many follow the one that has carried for longer. The other one ends, and deletes nothing.

// carriersOf returns the members that carry the stream of cluster id.
func carriersOf(members []cluster.Member, id string) []cluster.Member {
	var out []cluster.Member
	for _, m := range members {
		if m.Stream != "" && m.Cluster == id && id != "" {
			out = append(out, m)
		}
	}
	return out
}

// preferred returns the one of carriers that is the cluster's, as members follow them.
func preferred(carriers, members []cluster.Member) cluster.Member {
	followers := func(c cluster.Member) (n int) {
		for _, m := range members {
			if m.Follows != 0 && m.Follows == c.Began {
				n++
			}
		}
		return n
	}
	return slices.MaxFunc(carriers, func(a, b cluster.Member) int {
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
	// aloneAfter is how long a node with the stream looks for the members that it is to join before it serves without them: they may
	// all be waiting for it.
	aloneAfter = 5 * time.Second
	// answerLimit bounds how long a carrier takes to greet, if it lives.
	answerLimit = 2 * time.Second
	lookEvery   = 500 * time.Millisecond
)

// greets reports whether a NATS server answers at an address: one that was killed or paused does not, whatever gossip still says.
func greets(ctx context.Context, addr string) bool {
	d := net.Dialer{Timeout: answerLimit}
	c, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return false
	}
	defer c.Close()
	_ = c.SetReadDeadline(time.Now().Add(answerLimit))
	head := make([]byte, 4)
	_, err = c.Read(head)
	return err == nil && bytes.Equal(head, []byte("INFO"))
}

// confirmed waits until no other member carries the stream that is in this node's directory. One that lives is an error, and so is a
// directory that is empty where the members belong to a cluster. A node that joins nobody is confirmed unless its directory is empty and
// such members call it.
func (n *Node) confirmed(ctx context.Context) error {
	if n.cluster == nil {
		return nil
	}
	own, err := readIdentity(n.cfg.DataDir)
	if err != nil {
		return err
	}
	empty := own.ID == "" && n.cfg.BeginAnew == ""
	if len(n.cfg.Join) == 0 {
		// A directory of a program from before clusters had names has a stream.
		if _, err := os.Stat(filepath.Join(n.cfg.DataDir, "stream")); err == nil || !empty || !n.cfg.mayBeSeed() {
			return nil
		}
		retry.Sleep(ctx, calledWithin)
		return strange(n.others())
	}
	for began, greeted := time.Now(), 0; ; retry.Sleep(ctx, lookEvery) {
		members := n.cluster.Members()
		others := slices.DeleteFunc(carriersOf(members, own.ID), func(m cluster.Member) bool { return m.Gossip == n.cluster.Addr() || m.RPC == n.info.RPC })
		if empty {
			if err := strange(n.others()); err != nil {
				return err
			}
		}
		if len(others) == 0 {
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		there := preferred(others, members)
		if greeted++; !greets(ctx, there.Stream) {
			greeted = 0
		}
		if greeted > 2 || time.Since(began) > forgetsWithin { // gossip would have forgotten one that has died
			return errors.Join(noteRival(n.cfg.DataDir, there), taken(own.ID, there))
		}
	}
}

// others returns the members at other addresses than this node's. Its predecessor may still be listed.
func (n *Node) others() []cluster.Member {
	return slices.DeleteFunc(n.cluster.Members(), func(m cluster.Member) bool { return m.Gossip == n.cluster.Addr() })
}

// mayBeSeed reports whether members of an earlier cluster may know this node's gossip address. They cannot know a port that the system picks,
// and a node with all roles and no address flags is taken to be alone.
func (c *Config) mayBeSeed() bool {
	if c.Gossip != "" {
		_, port, _ := net.SplitHostPort(c.Gossip)
		return port != "0"
	}
	return c.Host != "" || len(c.Roles) < len(AllRoles())
}

// While the stream is away, a few members call its node's gossip address. A node that starts there on an empty directory waits for such a
// call before it accepts rows.
const (
	callers      = 3
	callEvery    = 200 * time.Millisecond
	calledWithin = 4 * callEvery
)

// isCaller reports whether member self is one of the callers: the first members, by ID, that follow a stream.
func isCaller(members []cluster.Member, self string) bool {
	before := 0
	for _, m := range members {
		if m.Follows != 0 && m.ID < self {
			before++
		}
	}
	return before < callers
}

// callStream calls the gossip address of the stream's node whenever the stream is not connected, until ctx ends.
func (n *Node) callStream(ctx context.Context, nc *nats.Conn) error {
	lost := nc.StatusChanged(nats.DISCONNECTED, nats.RECONNECTING)
	defer nc.RemoveStatusListener(lost)
	for retry.Sleep(ctx, callEvery) {
		if nc.IsConnected() {
			select {
			case <-lost:
			case <-ctx.Done():
			}
		} else if isCaller(n.cluster.Members(), n.cluster.Self().ID) {
			n.cluster.Call(n.upstream.followed().Gossip)
		}
	}
	return nil
}

// strange refuses an empty directory for a stream where members are of a cluster that has one.
func strange(members []cluster.Member) error {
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
	if c := carriersOf(members, of); len(c) > 0 {
		return fmt.Errorf("cluster %s has its stream on node %s (%s), and this node would begin another one: leave role stream out, such as --role trainer,ps,worker,serving: %w", of, c[0].ID, c[0].Stream, tidemill.ErrConflict)
	}
	return lostStream(of, names)
}

// lostStream is the error of a node whose directory is empty while members of a cluster look for theirs.
func lostStream(of string, names []string) error {
	return fmt.Errorf("members of cluster %s look for its stream here (%s), and this data directory was empty: is the right volume mounted? Where what was there is lost for good, begin anew with: tidemill start --begin-anew %s. Where this is to be another cluster, stop those members first: %w",
		of, strings.Join(names, ", "), of, tidemill.ErrConflict)
}

// taken is the error of a node whose stream another one carries.
func taken(id string, by cluster.Member) error {
	return fmt.Errorf("node %s at %s carries the stream of cluster %s, and this data directory is another copy of it: two would each take rows that the other lacks. Nothing of it is deleted. `tidemill doctor` names rows that only this copy has. If it is to take the other's place, stop that node first: %w",
		by.ID, by.Stream, id, tidemill.ErrConflict)
}

// unrivalled ends a node whose stream another one carries as well, and more nodes follow. It returns nil when ctx ends.
func (n *Node) unrivalled(ctx context.Context) error {
	if n.cluster == nil {
		return nil
	}
	said := ""
	for lost := 0; ctx.Err() == nil; retry.Sleep(ctx, lookEvery) {
		members := n.cluster.Members()
		all := carriersOf(members, n.identity.ID)
		if len(all) < 2 {
			lost = 0
			continue
		}
		first := preferred(all, members)
		if first.Gossip == n.cluster.Addr() {
			lost = 0
			for _, m := range all {
				if m.Gossip != first.Gossip && m.ID != said && greets(ctx, m.Stream) {
					said = m.ID
					n.log.Error("another node carries a copy of this node's stream; nobody follows it, and it has to end", "node", m.ID, "address", m.Stream)
				}
			}
			continue
		}
		if lost++; !greets(ctx, first.Stream) {
			lost = 0
		}
		if lost > 4 {
			return errors.Join(noteRival(n.cfg.DataDir, first), taken(n.identity.ID, first))
		}
	}
	return nil
}

// upstream is the stream that this node follows.
type upstream struct {
	mu    sync.Mutex
	at    cluster.Member // guarded by mu
	conns []*nats.Conn   // guarded by mu
	gone  time.Time      // since when at is missing; of followStream
}

// followed returns the member whose stream is followed; the zero Member if the stream is this node's own or an external one.
func (u *upstream) followed() cluster.Member {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.at
}

// restarts is how long a carrier may be away before another one at another address is followed: it may only be restarted.
const restarts = 5 * time.Second

// carrier returns who carries the stream for this node, and waits until somebody does.
func (n *Node) carrier(ctx context.Context) (cluster.Member, error) {
	own, err := readIdentity(n.cfg.DataDir)
	if err != nil {
		return cluster.Member{}, err
	}
	// Nodes of earlier programs do not say of which cluster they are.
	fits := func(m cluster.Member) bool {
		return m.Stream != "" && (own.ID == "" || m.Cluster == "" || m.Cluster == own.ID)
	}
	if own.ID != "" && n.cfg.BeginAnew == "" {
		// One of another cluster is refused with the reason, once nobody carries this one's.
		wait, cancel := context.WithTimeout(ctx, forgetsWithin)
		_, err = n.find(wait, "the stream", fits)
		cancel()
	}
	if err != nil || n.cfg.BeginAnew != "" {
		fits = func(m cluster.Member) bool { return m.Stream != "" }
	}
	if _, err := n.find(ctx, "the stream", fits); err != nil {
		return cluster.Member{}, err
	}
	members := n.cluster.Members()
	fit := slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool { return !fits(m) })
	if len(fit) == 0 {
		return n.carrier(ctx) // it has just gone
	}
	return preferred(fit, members), nil
}

// dialCarrier connects to the stream that another node carries, wherever that is by then.
func (n *Node) dialCarrier(ctx context.Context, cfg broker.DialConfig) (*nats.Conn, error) {
	for {
		m, err := n.carrier(ctx)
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
		n.setStream("nats://" + m.Stream)
		return nc, n.describe(func(self *cluster.Member) { self.Follows = m.Began })
	}
}

// followStream has this node's connections go where the stream is, until ctx ends: its machine may be replaced by another one.
func (n *Node) followStream(ctx context.Context) error {
	for ctx.Err() == nil {
		changed := n.cluster.Watch()
		members := n.cluster.Members()
		var again <-chan time.Time
		if all := carriersOf(members, n.identity.ID); len(all) > 0 {
			later, err := n.turnTo(preferred(all, members), all)
			if err != nil {
				n.log.Warn("the stream has moved, and cannot be followed", "err", err)
			}
			if later || err != nil {
				again = time.After(lookEvery)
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

// turnTo goes on with carrier m of all, unless the one before is still there; later: it may only be restarted.
func (n *Node) turnTo(m cluster.Member, all []cluster.Member) (later bool, err error) {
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
	if moved && time.Since(u.gone) < restarts {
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
		// The file comes first: once the node reports the new address, commands find it too.
		info := n.Info()
		info.Stream = "nats://" + m.Stream
		err := writeInfo(n.cfg.DataDir, info)
		if n.setStream(info.Stream); err != nil {
			return false, err
		}
	}
	return false, n.describe(func(self *cluster.Member) { self.Follows = m.Began })
}

// setStream notes where the stream is.
func (n *Node) setStream(url string) {
	n.mu.Lock()
	n.info.Stream = url
	n.mu.Unlock()
}
