package node

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/cluster"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// openStream starts the embedded stream, or finds and connects to a remote one.
func (n *Node) openStream(ctx context.Context, down *closers) (*nats.Conn, error) {
	if n.cfg.StreamURL != "" {
		n.info.Stream = n.cfg.StreamURL
	}
	if n.cfg.Gossip != "-" {
		if err := n.joinCluster(ctx, down); err != nil {
			return nil, err
		}
	}
	var nc *nats.Conn
	config := natsource.Config{Logger: n.log, Replicas: n.cfg.StreamReplicas, AllReadCompact: n.upgrade.isOpen}
	var err error
	if n.cfg.hostsEmbeddedStream() {
		if err := n.waitUntilSoleStreamHost(ctx); err != nil {
			return nil, err
		}
		guard := newStreamGuard(n.cfg.DataDir, n.log)
		config.Witness = guard.RecordEnd
		nc, err = n.startBroker(ctx, guard, down)
	} else {
		nc, err = n.dialStream(ctx)
	}
	if err != nil {
		return nil, err
	}
	down.add(nc.Close)
	stream, err := natsource.New(nc, config)
	if err != nil {
		return nil, err
	}
	n.topics, n.stream = stream, stream
	down.add(func() { _ = stream.Close() })
	router := kafka.NewExternalTopicRouter(stream, kafka.Config{Logger: n.log, Registry: n.cfg.Registry})
	n.source = router
	down.add(func() { _ = router.Close() })
	return nc, nil
}

// hostsEmbeddedStream reports whether this node hosts the embedded stream.
func (c *Config) hostsEmbeddedStream() bool { return c.hasRole(RoleStream) && c.StreamURL == "" }

// startBroker starts the embedded stream, and announces its address by gossip.
func (n *Node) startBroker(ctx context.Context, guard broker.Guard, down *closers) (*nats.Conn, error) {
	listen := n.cfg.Stream
	switch listen {
	case "-":
		listen = ""
	case "":
		// If the default port is in use, pick a free one.
		lis, err := rpc.Listen(n.cfg.addressOrDefault("", DefaultStream), true)
		if err != nil {
			return nil, err
		}
		listen = lis.Addr().String()
		lis.Close()
	}
	cfg := broker.Config{Dir: streamDir(n.cfg.DataDir), Guard: guard, Listen: listen, MaxStore: n.cfg.MaxStore, Port: n.ports.stream, Logger: n.log}
	if n.cfg.Security.TLS() && listen != "" {
		tls, err := n.cfg.Security.ServerTLS(rpc.RequireClientCerts)
		if err != nil {
			return nil, err
		}
		cfg.TLS, cfg.Allow = tls, natsPermissionsForCert
	}
	if diskspace.NewQuota(n.cfg.DataDir, n.cfg.MaxDisk).Short() {
		switch err := n.dropUnneededRowsAtStart(ctx, cfg); {
		case errors.Is(err, errStillOpen):
			return nil, err
		case err != nil:
			n.log.Warn("the disk is nearly full, and old rows could not be dropped", "err", err)
		}
	}
	b, err := startGuardedBroker(cfg)
	if n.cfg.Stream == "" && errors.Is(err, tidemill.ErrInvalid) {
		// Another node that is starting at the same time has taken the port.
		host, _, _ := net.SplitHostPort(listen)
		cfg.Listen = net.JoinHostPort(host, "0")
		b, err = startGuardedBroker(cfg)
	}
	if err != nil {
		return nil, err
	}
	down.add(func() { _ = b.Close() })
	n.broker = b
	n.watchdog.Store(b.Watchdog)
	lost := n.incidents().Describe()
	for _, topic := range slices.Sorted(maps.Keys(lost)) {
		n.log.Error(lost[topic], "remedy", wire.LossRemedy)
	}
	if u, err := url.Parse(b.URL()); err == nil && u.Host != "" {
		advertised := cmp.Or(n.cfg.AdvertiseStream, n.cfg.advertisedAddress(tcpAddr(u.Host)))
		n.info.Stream = "nats://" + advertised
		if err := announce(n.ports.stream, u.Host, advertised); err != nil {
			return nil, err
		}
	}
	n.newStreamConn = b.Conn
	nc, err := b.Conn(ctx)
	if err != nil {
		return nil, err
	}
	if err := forgetOtherStreamHost(n.cfg.DataDir); err != nil {
		return nil, err
	}
	since, err := streamHostedSince(n.cfg.DataDir, n.info.Stream, time.Now())
	if err != nil {
		return nil, err
	}
	// On shutdown, withdraw the stream's address from gossip before the stream stops.
	down.add(func() { _ = n.updateGossip(func(m *cluster.Member) { m.Stream = "" }) })
	return nc, n.updateGossip(func(m *cluster.Member) { m.Stream, m.Began = gossipStreamAddress(n.info.Stream), since })
}

// dialStream connects to the stream that another node hosts, or to an external stream.
func (n *Node) dialStream(ctx context.Context) (*nats.Conn, error) {
	cfg := broker.DialConfig{Logger: n.log, Access: n.cfg.StreamAccess}
	if n.cfg.Security.TLS() {
		var roles []string
		if n.cfg.StreamURL == "" {
			// Require role stream in the server's certificate. An external NATS server's certificate has no Tidemill
			// role.
			roles = []string{RoleStream}
		}
		tls, err := n.cfg.Security.ClientTLS(roles...)
		if err != nil {
			return nil, err
		}
		cfg.TLS = tls
	}
	if n.cfg.StreamURL == "" {
		cfg.Access.Caller = n.cfg.caller()
		n.newStreamConn = func(ctx context.Context) (*nats.Conn, error) { return n.dialStreamHost(ctx, cfg) }
		return n.newStreamConn(ctx)
	}
	addr, _, err := broker.ParseAddresses(n.cfg.StreamURL, broker.Access{})
	if err != nil {
		return nil, err
	}
	n.info.Stream = addr
	n.newStreamConn = func(ctx context.Context) (*nats.Conn, error) { return broker.Dial(ctx, addr, cfg) }
	return n.newStreamConn(ctx)
}

// gossipStreamAddress returns the stream address that is announced by gossip. One address is enough, because a client
// learns the other NATS servers from it.
func gossipStreamAddress(addresses string) string {
	first, _, _ := strings.Cut(addresses, ",")
	u, err := url.Parse(first)
	switch {
	case err != nil || u.Host == "":
		return "" // there is no address that other nodes could use
	case u.Port() == "":
		return net.JoinHostPort(u.Hostname(), "4222") // the default port of NATS
	}
	return u.Host
}

type tcpAddr string

func (tcpAddr) Network() string  { return "tcp" }
func (a tcpAddr) String() string { return string(a) }

// updateGossip changes this node's gossip metadata.
func (n *Node) updateGossip(change func(*cluster.Member)) error {
	if n.cluster == nil {
		return nil
	}
	n.gossipMu.Lock()
	defer n.gossipMu.Unlock()
	m := n.cluster.Self()
	was := m
	change(&m)
	if reflect.DeepEqual(m, was) {
		return nil
	}
	return n.cluster.Update(m)
}
