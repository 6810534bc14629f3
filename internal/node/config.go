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
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
	"github.com/tidemill/tidemill/internal/system/cores"
	"github.com/tidemill/tidemill/internal/system/diskspace"
	"github.com/tidemill/tidemill/internal/text/errtext"
	pscore "github.com/tidemill/tidemill/ps/core"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/trainer"
	trainercore "github.com/tidemill/tidemill/trainer/core"
	"github.com/tidemill/tidemill/trainer/judge"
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
	// RoleStore hosts the object store. If no node has this role, the node with role stream hosts it.
	RoleStore = "store"
)

// DefaultRoles returns the default roles of a node.
func DefaultRoles() []string {
	return []string{RoleStream, RoleTrainer, RolePS, RoleWorker, RoleServing}
}

// KnownRoles returns DefaultRoles plus the roles that must be requested explicitly.
func KnownRoles() []string { return append(DefaultRoles(), RoleStore) }

// StoreElsewhere is the StoreURL for a node with role stream that leaves the object store to a node with role store.
const StoreElsewhere = "-"

// Default listen addresses. If a default port is in use, the node picks a free one.
const (
	DefaultGRPC   = "127.0.0.1:8500"
	DefaultHTTP   = "127.0.0.1:8501"
	DefaultGossip = "127.0.0.1:7946"
	DefaultRPC    = "127.0.0.1:7947"
	DefaultStream = "127.0.0.1:4222"
)

// Config configures a Node.
type Config struct {
	// ID is the node's name. The default is the name stored in its data directory, or a new one.
	ID      string
	DataDir string   // data directory; created if missing, and used by only one process at a time
	Roles   []string // roles to run; the default is DefaultRoles
	// Addresses to listen on, as "host:port". "" selects the default. "-" turns the listener off, which is possible for
	// all but RPC.
	GRPC, HTTP, RPC, Gossip, Stream string
	// Host replaces 127.0.0.1 in the default listen addresses.
	Host string
	// Advertise is the host at which other nodes reach this node. For gossip it may be host:port.
	Advertise string
	// AdvertiseRPC and AdvertiseStream override the addresses that other nodes dial. They are meant for address
	// translation, and for tests through proxies.
	AdvertiseRPC, AdvertiseStream string
	Join                          []string // gossip addresses of other nodes
	// StreamURL is the URL of an external stream, or several URLs separated by commas. Role stream then hosts only the
	// object store.
	StreamURL string
	// StreamAccess holds this node's credentials for the external stream.
	StreamAccess broker.Access
	// StreamReplicas is the number of servers in an external NATS cluster that store each topic and record. 0 means 3
	// if there are that many servers.
	StreamReplicas int
	StoreURL       string // URL of an external object store
	// Registry is the URL of the default schema registry for jobs on Kafka.
	Registry string
	// BeginAnew names a cluster whose stream or store is permanently lost. The node then accepts an empty one in its
	// place.
	BeginAnew string
	GossipKey []byte
	Security  rpc.TransportSecurity
	// OpenPredictions lets any client request predictions, even if all other calls require a certificate.
	OpenPredictions bool
	// Access is the path of a file with access rules for predictions, metrics and the web page; see package access. If
	// it is "", certificates decide, if TLS is on.
	Access string
	// RequestLog is a topic to which a sample of the answered requests is appended; "" turns this off. RequestShare is
	// the sampled fraction.
	RequestLog   string
	RequestShare float64
	// MaxStaleness is how old a version's training data may be before its predictions are marked as stale, or refused
	// if RefuseStale is set. 0 means no limit.
	MaxStaleness time.Duration
	RefuseStale  bool
	// Origins lists the origins of web pages that may request predictions from a browser, such as https://shop.example.
	// "*" allows all. By default no other origin is allowed.
	Origins []string
	// Hosts lists additional host names under which a node answers browsers. It applies to a node that listens on
	// loopback without certificates or access rules, and so accepts only loopback names by default.
	Hosts []string
	// QueueTimeout is the longest time that an HTTP prediction request without a deadline waits in the queue. 0 selects
	// serving's default.
	QueueTimeout time.Duration
	// MaxConnectionAge is the age at which prediction clients are asked to reconnect. 0 means never.
	MaxConnectionAge time.Duration
	// Profiles are the numeric profiles that this node offers, fastest first. The default is all that it supports. A
	// shorter list is useful for testing a cluster of mixed machines.
	Profiles []string
	// gpusNotReady is the reason why the default of Profiles has no GPU although a driver is installed, or nil.
	gpusNotReady error
	// Protocols are the versions of the cluster protocol that this node supports. The default is SupportedProtocolVersions. A
	// narrower range is useful for testing a cluster of mixed versions.
	Protocols tidemill.Protocols
	Slots     int      // batches that the worker computes at once, and its weight for placement; 0 means one per core, and a weight of 1
	Models    []string // models that role serving loads; the default is all
	// MaxStore is the size limit of the embedded stream in bytes; 0 selects its default. With an external stream, it is
	// the limit of each server.
	MaxStore  int64
	MaxDisk   int64         // bytes of disk that the node may use; 0 means the whole disk
	ServePoll time.Duration // interval between polls for new champions; 0 relies mainly on announcements
	serveIdle time.Duration
	// Lease is how long a node may be silent before others take over its work. It is a cluster-wide setting: a node
	// that may not change it refuses to start with a different value. 0 uses the cluster's value, which is 3 s by
	// default.
	Lease time.Duration
	// DrainTimeout is how long a node that is shutting down may spend handing over its shards and partitions. With 0 it
	// stops immediately.
	DrainTimeout time.Duration
	// ServeGrace is how long role serving keeps answering requests after it has stopped reporting ready during
	// shutdown. Requests in progress are then completed. With 0, or if it was never ready, it stops immediately.
	ServeGrace time.Duration
	// Scorer is the command that starts a separate scoring process for engines that may crash: this program with the
	// arguments that make it a scorer. If it is empty, these engines run in this process.
	Scorer []string
	// ScorerMemory is the memory limit of a scoring process in bytes. 0 selects the scorer's default.
	ScorerMemory int64
	// KeepPlacement turns off load-based shard moves while this node's trainer leads. By default, the hottest shards
	// move off an overloaded parameter server.
	KeepPlacement bool
	// TryGraph test-runs a job's graph in a separate process before this process loads it; see jobs.Config.TryGraph.
	TryGraph func(ctx context.Context, s *tidemill.Spec, schema, graph []byte) error
	Version  string
	Logger   *slog.Logger
	Trainer  trainer.Events
	Judge    judge.Events
	Worker   worker.Events
	Serving  serving.Events
	// Optional callbacks that record each step of the state machines of the parameter server, trainer and worker.
	RecordPS      func(job string, ev *pscore.Event, effects []pscore.Effect)
	RecordTrainer func(job string, cfg trainercore.Config, ev *trainercore.Event, effects []trainercore.Effect)
	RecordWorker  func(of string, cfg workercore.Config, ev *workercore.Event, effects []workercore.Effect)
}

func (c *Config) hasRole(role string) bool { return slices.Contains(c.Roles, role) }

// hostsStore reports whether other nodes reach the object store through this node.
func (c *Config) hostsStore() bool {
	return c.hasRole(RoleStore) || c.hasRole(RoleStream) && c.StoreURL != StoreElsewhere
}

// hasStoreURL reports whether this node was given the object store's URL, so that it need not find the store's host by
// gossip.
func (c *Config) hasStoreURL() bool { return c.StoreURL != "" && c.StoreURL != StoreElsewhere }

func (c *Config) validate() error {
	if c.DataDir == "" {
		return tidemill.Invalid("a node without a data directory", "give --data-dir")
	}
	if len(c.Roles) == 0 {
		c.Roles = DefaultRoles()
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
	if !c.hasRole(RoleStream) && len(c.Join) == 0 && c.StreamURL == "" {
		return tidemill.Invalid("a node without role stream has no stream", "give --join GOSSIP-ADDRESS of a node that has it, or --stream nats://HOST:PORT")
	}
	if c.StoreURL == StoreElsewhere && (!c.hasRole(RoleStream) || c.hasRole(RoleStore)) {
		return tidemill.Invalid("--store - is for a node with role stream that leaves the object store to one with role store", "leave it out")
	}
	if c.StreamURL != "" {
		var err error
		if c.StreamURL, c.StreamAccess, err = broker.ParseAddresses(c.StreamURL, c.StreamAccess); err != nil {
			return err
		}
	}
	if c.StreamReplicas < 0 || c.StreamReplicas > 5 {
		return tidemill.Invalid("%d replicas of the stream", "NATS supports 1 to 5; 3 survive the loss of a server", c.StreamReplicas)
	}
	if c.Lease != 0 {
		if err := checkLeaseTTL(c.Lease); err != nil {
			return err
		}
	}
	if err := c.Security.Validate(); err != nil {
		return err
	}
	if err := diskspace.CheckMinimumQuota(c.MaxDisk); err != nil {
		return err
	}
	if err := c.checkMayJoin(); err != nil {
		return err
	}
	if strings.Contains(c.Registry, "@") { // node.json, which has the URL, is no secret
		return tidemill.Invalid("the URL of --registry contains a login", "remove it, and give jobs registry_user and registry_password_file under stream.kafka")
	}
	if c.Access != "" && c.OpenPredictions {
		return tidemill.Invalid("--open-predictions together with --access", "allow everybody by a rule without token and certificate")
	}
	if !(c.RequestShare >= 0 && c.RequestShare <= 1) {
		return tidemill.Invalid("a share of %v of the requests", "it is between 0 and 1, such as 0.01", c.RequestShare)
	}
	if c.RefuseStale && c.MaxStaleness <= 0 {
		return tidemill.Invalid("--refuse-stale without --max-staleness", "set --max-staleness to the age at which predictions are refused")
	}
	if c.MaxConnectionAge < 0 {
		return tidemill.Invalid("the maximum connection age is %v", "give a time such as 30m, or 0 for no limit", c.MaxConnectionAge)
	}
	if err := validateHostNames(c.Hosts); err != nil {
		return err
	}
	if err := validateCORSOrigins(c.Origins); err != nil {
		return err
	}
	if len(c.Profiles) == 0 {
		if c.hasRole(RoleWorker) {
			c.Profiles = model.Profiles()
			c.gpusNotReady = model.WhyGPUsAreNotReady()
		} else {
			c.Profiles = model.CPUNumericProfiles()
		}
		c.Profiles = append(c.Profiles, tidemill.Holding)
	}
	if !c.Protocols.Known() {
		c.Protocols = SupportedProtocolVersions()
	}
	if err := c.Protocols.Validate(); err != nil {
		return err
	}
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
		a = c.addressOrDefault(a, DefaultRPC)
		if err := c.Security.CheckPlaintextListen(a); err != nil {
			return err
		}
	}
	return nil
}

// addressOrDefault returns addr. If addr is "", it returns the default address def on the configured host.
func (c *Config) addressOrDefault(addr, def string) string {
	if addr != "" {
		return addr
	}
	if _, port, err := net.SplitHostPort(def); err == nil && c.Host != "" {
		return net.JoinHostPort(c.Host, port)
	}
	return def
}

// Info is the content of node.json in a node's data directory. Commands on the same machine read it to find the node.
type Info struct {
	ID     string   `json:"id"`
	PID    int      `json:"pid"`
	Roles  []string `json:"roles"`
	GRPC   string   `json:"grpc,omitempty"`
	HTTP   string   `json:"http,omitempty"`
	RPC    string   `json:"rpc"`
	Gossip string   `json:"gossip,omitempty"`
	Stream string   `json:"stream,omitempty"` // URL of the stream
	// Registry is the URL of the node's default schema registry.
	Registry string `json:"registry,omitempty"`
	// TensorFlowGPU is true if the node's worker computes the gradients of TensorFlow on a GPU.
	TensorFlowGPU bool `json:"tensorflow_gpu,omitempty"`
}

const infoName = "node.json"

// ReadInfoFile reads the Info of the node that uses, or last used, a data directory.
func ReadInfoFile(dir string) (Info, error) {
	var i Info
	b, err := os.ReadFile(filepath.Join(dir, infoName))
	if errors.Is(err, os.ErrNotExist) {
		return i, fmt.Errorf("no node has run in data directory %q: %w", filepath.Base(dir), tidemill.ErrNotFound)
	}
	if err != nil {
		return i, fmt.Errorf("%s of data directory %q cannot be read: %w", infoName, filepath.Base(dir), errtext.WithoutPath(err))
	}
	if json.Unmarshal(b, &i) != nil {
		return i, fmt.Errorf("%s of data directory %q: %w", infoName, filepath.Base(dir), tidemill.ErrCorrupt)
	}
	return i, nil
}

func writeInfoFile(dir string, i Info) error {
	b, err := json.MarshalIndent(i, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.WriteFile(filepath.Join(dir, infoName), append(b, '\n'), 0o644)
}

// advertisedAddress returns the address that other nodes dial to reach a listener.
func (c *Config) advertisedAddress(lis net.Addr) string {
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

// placementWeight returns the node's share of a job's lanes, relative to other workers.
func (c *Config) placementWeight() int { return max(1, c.Slots) }

// workerCores returns the number of cores on which the node can compute lanes at once.
func (c *Config) workerCores() int {
	if c.Slots > 0 {
		return min(c.Slots, cores.Count())
	}
	return cores.Count()
}
