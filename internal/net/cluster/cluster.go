package cluster

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"log/slog"
	"net"
	"sort"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/owner"
)

// Config describes a node and how it finds the other nodes.
type Config struct {
	// ID is unique in the cluster. A node that restarts may keep its ID, even at another address.
	ID string
	// Bind is the "host:port" to gossip on, over UDP and TCP. Port 0 selects a free port.
	Bind string
	// BindDefault marks Bind as only a default: if its port is in use, a free port is used instead.
	BindDefault bool
	// Advertise is the "host:port" at which other nodes reach this one, if that differs from Bind, as with several
	// interfaces or address translation. Port 0 means the port of Bind.
	Advertise string
	// Join lists the gossip addresses, as "host:port", of any existing members. It is empty for the first node. A name
	// that resolves to several addresses stands for all of them. The node's own address is skipped.
	Join []string
	// Key encrypts gossip. It is 16, 24 or 32 random bytes, the same on all nodes. Without a key, Port decides who
	// may read the gossip and join.
	Key []byte
	// Port guards gossip that has no key. If it is nil too, any host that reaches Bind may join.
	Port *owner.Port
	// Member is the metadata that this node publishes. ID and Gossip are filled in automatically. An empty Host
	// defaults to the host of the gossip address.
	Member Member
	// RejoinEvery is how often missing seeds and lost members are contacted again. The default is 10 s.
	RejoinEvery time.Duration
	// Label is the cluster's gossip label. Nodes with another label are ignored. The default is "tidemill".
	Label string
	// Logger receives joins, losses and errors, and memberlist's own messages at debug level. By default, logs are
	// discarded.
	Logger *slog.Logger
}

const (
	leaveWait = 2 * time.Second // how long to wait for the leave message to be sent
	// Lost members are contacted again for lostFor. At most maxLost of them are remembered.
	lostFor = time.Hour
	maxLost = 256
)

// Cluster is a node's view of the cluster. Its methods are safe for concurrent use.
type Cluster struct {
	cfg       Config
	logger    *slog.Logger
	transport *transport
	ml        *memberlist.Config
	addr      string // this node's advertised gossip address
	joined    chan struct{}
	calls     chan string // gossip addresses that Run should contact; the channel buffers one address

	// mu is taken inside memberlist's callbacks, so memberlist must never be called while it is held.
	mu       sync.Mutex
	self     Member
	meta     []byte
	list     *memberlist.Memberlist // the memberlist instance; set only while Run is running
	others   map[string]Member
	lost     map[string]departedMember
	accepted map[string]string // raw metadata of each accepted member, by ID
	refused  map[string]string // raw metadata that was already logged as refused, by ID
	mergeErr error             // error of the last refused merge with other members; nil if there was none
	changed  chan struct{}     // closed at the next change of membership
}

type departedMember struct {
	addr string
	at   time.Time
}

// New validates the configuration and opens the sockets. The caller must then call Run or Close.
func New(cfg Config) (*Cluster, error) {
	cfg.Label = cmp.Or(cfg.Label, "tidemill")
	if cfg.RejoinEvery <= 0 {
		cfg.RejoinEvery = 10 * time.Second
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	switch len(cfg.Key) {
	case 0, 16, 24, 32:
	default:
		return nil, tidemill.Invalid("the gossip key has %d bytes", "use 16, 24 or 32 random bytes", len(cfg.Key))
	}
	if len(cfg.Label) > memberlist.LabelMaxSize {
		return nil, tidemill.Invalid("the cluster's name has %d bytes, more than %d", "choose a shorter one", len(cfg.Label), memberlist.LabelMaxSize)
	}
	for _, addr := range cfg.Join {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			return nil, tidemill.Invalid("%.80q is not an address to join", "give the HOST:PORT that a member gossips on", addr)
		}
	}
	if err := validateMember(Member{ID: cfg.ID}); err != nil {
		return nil, err
	}

	c := &Cluster{
		cfg: cfg, logger: cfg.Logger, joined: make(chan struct{}), calls: make(chan string, 1),
		others: map[string]Member{}, lost: map[string]departedMember{}, accepted: map[string]string{}, refused: map[string]string{},
		changed: make(chan struct{}),
	}
	lib := log.New(memberlistLogWriter{cfg.Logger}, "", 0)
	tr, host, port, err := listen(cfg.Bind, cfg.BindDefault, lib)
	if err != nil {
		return nil, err
	}
	ip, aport, err := advertisedAddress(tr, host, port, cfg.Advertise)
	if err == nil {
		c.addr = net.JoinHostPort(ip.String(), strconv.Itoa(aport))
		err = c.setOwnMetadata(cfg.Member)
	}
	if err == nil {
		err = cfg.Port.Announce(tr.bound, c.addr)
	}
	if err != nil {
		tr.Shutdown()
		return nil, err
	}
	c.transport = tr

	ml := memberlist.DefaultLANConfig()
	ml.Name = cfg.ID
	ml.Transport = tr
	if cfg.Port != nil && len(cfg.Key) == 0 {
		ml.Transport = guardTransport(tr, cfg.Port)
	}
	ml.BindAddr, ml.BindPort = host, port
	ml.AdvertiseAddr, ml.AdvertisePort = ip.String(), aport
	ml.Label = cfg.Label
	ml.SecretKey = cfg.Key
	ml.Logger = lib
	ml.Delegate = (*memberlistDelegate)(c)
	ml.Events = (*memberlistDelegate)(c)
	ml.Alive = (*memberlistDelegate)(c)
	ml.Merge = (*memberlistDelegate)(c)
	ml.Conflict = (*memberlistDelegate)(c)
	// With these settings, an unresponsive member is declared dead after two to three seconds in a small cluster;
	// memberlist's defaults take six. A ping that is lost over UDP is retried over TCP.
	ml.ProbeInterval = 500 * time.Millisecond
	ml.ProbeTimeout = 300 * time.Millisecond
	ml.SuspicionMult = 4
	ml.DisableTcpPings = false
	ml.TCPTimeout = tcpTimeout
	ml.PushPullInterval = 10 * time.Second
	// memberlist creates a new compressor for each packet, which nearly doubles the cost of gossip. Every release reads
	// both compressed and uncompressed packets.
	ml.EnableCompression = false
	// A node that died may return immediately at another address.
	ml.DeadNodeReclaimTime = time.Millisecond
	c.ml = ml
	return c, nil
}

// setOwnMetadata sets this node's own metadata.
func (c *Cluster) setOwnMetadata(m Member) error {
	m = m.clone()
	m.ID, m.Gossip = c.cfg.ID, c.addr
	if m.Host == "" {
		m.Host, _, _ = net.SplitHostPort(c.addr)
	}
	b, err := encodeMemberMetadata(m)
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.self, c.meta = m, b
	c.wakeWatchers()
	c.mu.Unlock()
	return nil
}

// Addr returns this node's gossip address as "host:port". Other nodes use it in Config.Join.
func (c *Cluster) Addr() string { return c.addr }

// Self returns this node's own metadata. Members may also list an earlier process at the same address, until that
// process is declared dead.
func (c *Cluster) Self() Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.self.clone()
}

// Call exchanges member lists with the node at the gossip address addr, without waiting for the next rejoin. It returns
// immediately, and does nothing while an earlier call is pending.
func (c *Cluster) Call(addr string) {
	select {
	case c.calls <- addr:
	default:
	}
}

// Members returns the members believed alive, this node included, sorted by ID.
func (c *Cluster) Members() []Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := make([]Member, 0, len(c.others)+1)
	out = append(out, c.self.clone())
	for _, m := range c.others {
		out = append(out, m.clone())
	}
	sort.Slice(out, func(i, j int) bool { return out[i].ID < out[j].ID })
	return out
}

// Watch returns a channel that is closed at the next change of Members. To miss no change, call Watch before Members,
// and call it again after the channel is closed.
func (c *Cluster) Watch() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.changed
}

// Joined returns a channel that is closed once another member has been reached, or immediately if there is none to
// join.
func (c *Cluster) Joined() <-chan struct{} { return c.joined }

// Update replaces this node's metadata. The change is visible locally at once, and on other nodes shortly afterwards.
func (c *Cluster) Update(m Member) error {
	if err := c.setOwnMetadata(m); err != nil {
		return err
	}
	c.mu.Lock()
	list := c.list
	c.mu.Unlock()
	if list != nil {
		// If this broadcast times out, the next periodic state exchange delivers the update.
		if err := list.UpdateNode(time.Second); err != nil {
			c.logger.Debug("the new metadata has not been broadcast yet", "error", err)
		}
	}
	return nil
}

// Run joins the cluster, retrying until a seed answers, and stays a member until ctx ends. It then announces that it
// leaves, closes the sockets, and returns nil. It returns an error that wraps tidemill.ErrDenied if every seed that
// answered has another gossip key, or tidemill.ErrInvalid if a member shares no protocol version with this node. Run
// may be called only once.
func (c *Cluster) Run(ctx context.Context) error {
	list, err := memberlist.Create(c.ml)
	if err != nil {
		c.Close()
		return fmt.Errorf("gossip could not be started: %w: %w", tidemill.ErrInvalid, err)
	}
	c.mu.Lock()
	c.list = list
	c.mu.Unlock()
	// Abort outgoing connections when ctx ends, so that shutdown does not wait for them.
	unhook := context.AfterFunc(ctx, c.transport.abortOutgoingConns)
	defer unhook()

	err = c.joinAndRun(ctx, list)

	if lerr := list.Leave(leaveWait); lerr != nil {
		c.logger.Debug("could not announce leaving the cluster; other nodes will detect it", "error", lerr)
	}
	c.mu.Lock()
	c.list = nil
	clear(c.others)
	clear(c.accepted)
	c.wakeWatchers()
	c.mu.Unlock()
	if serr := list.Shutdown(); err == nil && serr != nil {
		err = fmt.Errorf("gossip could not be stopped: %w", serr)
	}
	return err
}

func (c *Cluster) joinAndRun(ctx context.Context, list *memberlist.Memberlist) error {
	if err := c.join(ctx, list); err != nil {
		return err
	}
	tick := time.NewTicker(c.cfg.RejoinEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			c.rejoin(ctx, list)
		case addr := <-c.calls:
			_, _ = c.exchangeMembers(ctx, list, []string{addr}) // errors are ignored here, because rejoin logs refusals
		}
	}
}

// Close closes the sockets of a Cluster whose Run was never called.
func (c *Cluster) Close() error { return c.ml.Transport.Shutdown() }

// wakeWatchers wakes watchers; the caller holds c.mu.
func (c *Cluster) wakeWatchers() {
	close(c.changed)
	c.changed = make(chan struct{})
}
