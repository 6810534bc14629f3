package node

import (
	"context"
	"net"
	"time"

	"github.com/tidemill/tidemill/internal/net/cluster"
)

// joinCluster starts gossip. If there are nodes to join, it waits until one of them responds. A node that hosts the
// stream waits at most aloneAfter.
func (n *Node) joinCluster(ctx context.Context, down *closers) error {
	if len(n.cfg.GossipKey) == 0 && n.cfg.Security.TLS() {
		n.log.Warn("gossip is not encrypted; give --gossip-key to all nodes")
	}
	self := cluster.Member{Roles: n.cfg.Roles, RPC: n.info.RPC, Slots: n.cfg.placementWeight(), Version: n.cfg.Version, Protocols: n.cfg.Protocols}
	if n.cfg.hasRole(RoleStream) {
		self.Stream = gossipStreamAddress(n.info.Stream) // the address of an embedded stream is announced later, once it has started
		self.NoStore = !n.cfg.hostsStore()
	}
	cfg := cluster.Config{
		ID: n.cfg.ID + "-" + nonce(3), Bind: n.cfg.addressOrDefault(n.cfg.Gossip, DefaultGossip), BindDefault: n.cfg.Gossip == "",
		Join: n.cfg.Join, Key: n.cfg.GossipKey, Port: n.ports.gossip, Member: self, Logger: n.log,
	}
	if n.cfg.Advertise != "" {
		cfg.Advertise = n.cfg.Advertise
		if _, _, err := net.SplitHostPort(cfg.Advertise); err != nil {
			cfg.Advertise = net.JoinHostPort(n.cfg.Advertise, "0")
		}
	}
	c, err := cluster.New(cfg)
	if err != nil {
		return err
	}
	n.cluster = c
	n.info.Gossip = c.Addr()
	cctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan error, 1)
	go func() { done <- c.Run(cctx) }()
	down.add(func() { stop(); <-done })
	if len(n.cfg.Join) == 0 {
		return nil
	}
	var alone <-chan time.Time
	if n.cfg.hostsEmbeddedStream() {
		alone = time.After(aloneAfter)
	}
	select {
	case <-c.Joined():
		return nil
	case <-alone:
		n.log.Warn("no member to join answers; the stream is served without them", "join", n.cfg.Join)
		return nil
	case err := <-done:
		done <- nil
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// waitForMember waits until gossip lists a member that satisfies fits. what describes the wanted service for the log.
func (n *Node) waitForMember(ctx context.Context, what string, fits func(cluster.Member) bool) (cluster.Member, error) {
	logged := false
	for {
		changed := n.cluster.Watch()
		for _, m := range n.cluster.Members() {
			if fits(m) {
				return m, nil
			}
		}
		if !logged {
			n.log.Info("waiting for a node that has " + what)
			logged = true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return cluster.Member{}, ctx.Err()
		}
	}
}
