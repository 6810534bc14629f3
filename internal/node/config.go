package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/broker"
	"github.com/tidemill/tidemill/internal/diskspace"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/judge"
	pscore "github.com/tidemill/tidemill/ps/core"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/trainer"
	trainercore "github.com/tidemill/tidemill/trainer/core"
	"github.com/tidemill/tidemill/worker"
	workercore "github.com/tidemill/tidemill/worker/core"
)

// Roles of a node.
const (
	RoleStream  = "stream"
	RoleWorker  = "worker"
	RolePS      = "ps"
	RoleTrainer = "trainer"
	RoleServing = "serving"
	// RoleStore carries the object store. Without such a node, the one with role stream does.
	RoleStore = "store"
)

// AllRoles is what a node does unless told otherwise.
func AllRoles() []string { return []string{RoleStream, RoleTrainer, RolePS, RoleWorker, RoleServing} }

// KnownRoles are AllRoles and those that a node has only when it is told to.
func KnownRoles() []string { return append(AllRoles(), RoleStore) }

// StoreElsewhere is a StoreURL that says of a node with role stream that another one, with role store, carries the object store.
const StoreElsewhere = "-"

// Default addresses; a default port in use becomes a free one.
const (
	DefaultGRPC   = "127.0.0.1:8500"
	DefaultHTTP   = "127.0.0.1:8501"
	DefaultGossip = "127.0.0.1:7946"
	DefaultRPC    = "127.0.0.1:7947"
	DefaultStream = "127.0.0.1:4222"
)

// Config of a Node.
type Config struct {
	// ID is the node's name; default: the one kept in its data directory, or a new one.
	ID      string
	DataDir string   // made when missing; one process at a time uses it
	Roles   []string // default: all
	// Addresses to listen on, "host:port"; "" is the default, "-" does not listen (GRPC, HTTP,
	// Gossip and Stream only).
	GRPC, HTTP, RPC, Gossip, Stream string
	// Host takes the place of 127.0.0.1 in the addresses that are left to their default.
	Host string
	// Advertise is the host, or host:port for gossip, that others reach this node at.
	Advertise string
	// AdvertiseRPC and AdvertiseStream override the address others dial; for tests through
	// proxies and for address translation.
	AdvertiseRPC, AdvertiseStream string
	Join                          []string // gossip addresses of other nodes
	// StreamURL is that of an outside stream, or several with commas between them; role stream then
	// carries the object store alone.
	StreamURL string
	// StreamAccess says who this node is to the outside stream.
	StreamAccess broker.Access
	// StreamReplicas is how many servers of an outside cluster keep each topic and record; 0: 3 where
	// there are as many.
	StreamReplicas int
	StoreURL       string // of an outside object store
	// Registry is the URL of the schema registry that jobs on Kafka ask unless they name one.
	Registry string
	// BeginAnew is the name of a cluster whose stream or store is lost for good: empty ones are accepted
	// in their place.
	BeginAnew string
	GossipKey []byte
	Security  rpc.Security
	// OpenPredictions lets everybody who connects ask for predictions, also where certificates
	// are asked of those who call anything else.
	OpenPredictions bool
	// Access is a file with rules for who may ask for predictions, metrics and the page; see package access. "": certificates
	// decide, where there are any.
	Access string
	// RequestLog is a topic that a share of the answered requests is added to, RequestShare; "": none.
	RequestLog   string
	RequestShare float64
	// MaxStaleness is how old what a version knows may be before its answers are marked as stale, or refused with RefuseStale; 0: no
	// matter.
	MaxStaleness time.Duration
	RefuseStale  bool
	// Origins are those of pages that may ask for predictions from a browser, such as https://shop.example; "*": all, none: no other page.
	Origins []string
	// Hosts are names beside those of loopback under which a node that listens there, without certificates and rules, answers browsers.
	Hosts []string
	// QueueTimeout is how long requests for predictions over HTTP without a deadline wait at most for their turn; 0: serving's default.
	QueueTimeout time.Duration
	// MaxConnectionAge is after how long clients of predictions are asked to connect anew; 0: never.
	MaxConnectionAge time.Duration
	// Profiles are the numeric profiles that this node offers, the fastest first; default: all
	// that it can. Fewer are for trying out a mixture of machines.
	Profiles []string
	// Protocols are the versions of the cluster's protocol that this node speaks; default
	// DefaultProtocols. A narrower range is for trying out a mixture of versions.
	Protocols tidemill.Protocols
	Slots     int           // of role worker; default 1
	Models    []string      // of role serving; default all
	MaxStore  int64         // bytes of the embedded stream, 0 for its default; with an external stream, the limit of each server
	MaxDisk   int64         // bytes of its disk that the node uses; 0: all of it
	ServePoll time.Duration // how often models are looked at; 0: when a champion is announced
	serveIdle time.Duration
	// Lease is how long a node may be silent before others take over its work. It is a setting of the cluster: a node that may not change
	// it refuses to start with a different one. 0: the cluster's, which is 3 s unless it was set.
	Lease time.Duration
	// DrainTimeout is how long a node that is told to end hands over what it owns before it goes
	// anyway; 0: it goes at once.
	DrainTimeout time.Duration
	// ServeGrace is how long role serving goes on answering after it has stopped being ready,
	// when the node is told to end; requests that are under way then are finished. 0: it stops at
	// once. One that was not ready yet waits for nobody.
	ServeGrace time.Duration
	// Scorer is a command that scores for engines which may end their process: this program with
	// the arguments that make it a scorer. Empty: they compute in this process.
	Scorer []string
	// ScorerMemory is how many bytes such a process may use; 0: the scorer's default.
	ScorerMemory int64
	// KeepPlacement leaves shards where placement puts them while this node's trainer leads; else
	// the hottest move off an overloaded parameter server.
	KeepPlacement bool
	// TryGraph is jobs.Config's.
	TryGraph func(ctx context.Context, s *tidemill.Spec, schema, graph []byte) error
	Version  string
	Logger   *slog.Logger
	Trainer  trainer.Events
	Judge    judge.Events
	Worker   worker.Events
	Serving  serving.Events
	// Recorders of the roles' protocol cores; nil ones do not record.
	RecordPS      func(job string, ev *pscore.Event, effects []pscore.Effect)
	RecordTrainer func(job string, cfg trainercore.Config, ev *trainercore.Event, effects []trainercore.Effect)
	RecordWorker  func(of string, cfg workercore.Config, ev *workercore.Event, effects []workercore.Effect)
}

func (c *Config) has(role string) bool { return slices.Contains(c.Roles, role) }

// carriesStore reports whether others reach the object store through this node.
func (c *Config) carriesStore() bool {
	return c.has(RoleStore) || c.has(RoleStream) && c.StoreURL != StoreElsewhere
}

// reachesStore reports whether this node was told where the object store is, rather than to look for who carries it.
func (c *Config) reachesStore() bool { return c.StoreURL != "" && c.StoreURL != StoreElsewhere }

func (c *Config) validate() error {
	if c.DataDir == "" {
		return tidemill.Invalid("a node without a data directory", "give --data-dir")
	}
	if len(c.Roles) == 0 {
		c.Roles = AllRoles()
	}
	for _, r := range c.Roles {
		if !slices.Contains(KnownRoles(), r) {
			hint := "one of " + strings.Join(KnownRoles(), ", ")
			if n := tidemill.Nearest(r, KnownRoles()); n != "" {
				hint = fmt.Sprintf("did you mean %q?", n)
			}
			return tidemill.Invalid("unknown role %q", hint, r)
		}
	}
	if !c.has(RoleStream) && len(c.Join) == 0 && c.StreamURL == "" {
		return tidemill.Invalid("a node without role stream has no stream", "give --join GOSSIP-ADDRESS of a node that has it, or --stream nats://HOST:PORT")
	}
	if c.StoreURL == StoreElsewhere && (!c.has(RoleStream) || c.has(RoleStore)) {
		return tidemill.Invalid("--store - is for a node with role stream that leaves the object store to one with role store", "leave it out")
	}
	if c.StreamURL != "" {
		var err error
		if c.StreamURL, c.StreamAccess, err = broker.Address(c.StreamURL, c.StreamAccess); err != nil {
			return err
		}
	}
	if c.StreamReplicas < 0 || c.StreamReplicas > 5 {
		return tidemill.Invalid("%d replicas of the stream", "NATS keeps 1 to 5; 3 outlive the loss of a server", c.StreamReplicas)
	}
	if c.Lease != 0 {
		if err := checkLease(c.Lease); err != nil {
			return err
		}
	}
	if err := c.Security.Validate(); err != nil {
		return err
	}
	if err := diskspace.CheckQuota(c.MaxDisk); err != nil {
		return err
	}
	if c.Access != "" && c.OpenPredictions {
		return tidemill.Invalid("--open-predictions together with --access", "allow everybody by a rule without token and certificate")
	}
	if !(c.RequestShare >= 0 && c.RequestShare <= 1) {
		return tidemill.Invalid("a share of %v of the requests", "it is between 0 and 1, such as 0.01", c.RequestShare)
	}
	if c.RefuseStale && c.MaxStaleness <= 0 {
		return tidemill.Invalid("--refuse-stale without --max-staleness", "say from which age on")
	}
	if c.MaxConnectionAge < 0 {
		return tidemill.Invalid("a connection's age of %v", "give a time such as 30m, or 0 for no end", c.MaxConnectionAge)
	}
	if err := checkHosts(c.Hosts); err != nil {
		return err
	}
	if err := checkOrigins(c.Origins); err != nil {
		return err
	}
	if len(c.Profiles) == 0 {
		if c.has(RoleWorker) {
			c.Profiles = model.Profiles()
		} else {
			c.Profiles = model.EngineProfiles()
		}
		c.Profiles = append(c.Profiles, tidemill.Holding)
	}
	if !c.Protocols.Known() {
		c.Protocols = DefaultProtocols()
	}
	if err := c.Protocols.Validate(); err != nil {
		return err
	}
	c.Slots = max(1, c.Slots)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.ServePoll == 0 {
		c.ServePoll, c.serveIdle = 250*time.Millisecond, 10*time.Second
	}
	for _, a := range []string{c.GRPC, c.HTTP, c.RPC, c.Gossip, c.Stream} {
		if a == "-" {
			continue
		}
		a = c.orDefault(a, DefaultRPC)
		if err := c.Security.CheckListen(a); err != nil {
			return err
		}
	}
	return nil
}

// orDefault returns addr, or the default one on the configured host.
func (c *Config) orDefault(addr, def string) string {
	if addr != "" {
		return addr
	}
	if _, port, err := net.SplitHostPort(def); err == nil && c.Host != "" {
		return net.JoinHostPort(c.Host, port)
	}
	return def
}

// Info is what a node writes to node.json in its data directory, for commands on the same
// machine.
type Info struct {
	ID     string   `json:"id"`
	PID    int      `json:"pid"`
	Roles  []string `json:"roles"`
	GRPC   string   `json:"grpc,omitempty"`
	HTTP   string   `json:"http,omitempty"`
	RPC    string   `json:"rpc"`
	Gossip string   `json:"gossip,omitempty"`
	Stream string   `json:"stream,omitempty"` // URL
	// Registry is the URL of the node's default schema registry.
	Registry string `json:"registry,omitempty"`
}

const infoName = "node.json"

// ReadInfo reads what the node that uses, or last used, a data directory wrote.
func ReadInfo(dir string) (Info, error) {
	var i Info
	b, err := os.ReadFile(filepath.Join(dir, infoName))
	if errors.Is(err, os.ErrNotExist) {
		return i, fmt.Errorf("no node has run in data directory %q: %w", filepath.Base(dir), tidemill.ErrNotFound)
	}
	if err == nil {
		err = json.Unmarshal(b, &i)
	}
	if err != nil {
		return i, fmt.Errorf("%s of data directory %q: %w", infoName, filepath.Base(dir), tidemill.ErrCorrupt)
	}
	return i, nil
}

func writeInfo(dir string, i Info) error {
	b, err := json.MarshalIndent(i, "", "  ")
	if err != nil {
		return err
	}
	tmp := filepath.Join(dir, infoName+".tmp")
	if err := os.WriteFile(tmp, append(b, '\n'), 0o644); err != nil {
		return err
	}
	return os.Rename(tmp, filepath.Join(dir, infoName))
}

// advertised returns what others dial for a listener.
func (c *Config) advertised(lis net.Addr) string {
	host := c.Advertise
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	_, port, err := net.SplitHostPort(lis.String())
	if err != nil || host == "" {
		return lis.String()
	}
	return net.JoinHostPort(host, port)
}
