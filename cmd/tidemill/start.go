package main

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine/cuda"
	"github.com/tidemill/tidemill/internal/engine/tensorflow"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/snapshot"
)

// startFlags are the flags of start as they were typed.
type startFlags struct {
	cfg          node.Config
	listen       string
	gossipKey    string
	maxStore     string
	maxDisk      string
	scorerMemory string
	device       string
	logLevel     string
	logFormat    string
}

func newStart(a *app) *cobra.Command {
	var f startFlags
	cmd := &cobra.Command{
		Use:   "start",
		Short: "Run a node, by default with all roles",
		Long: `Run a node until it receives SIGINT or SIGTERM. The node then hands its shards and partitions over
to other nodes, if there are any, takes a last snapshot of the jobs that its trainer leads, finishes
the requests in flight, and exits with code 0. A second signal stops it immediately.

A single node needs no other service: it runs the stream, the parameter servers, the trainer, the
workers and serving. More nodes join through its gossip address. The node prints its addresses when
it is ready. It also writes them to node.json in the data directory, where other commands on this
machine find them.

The default ports are 8500 (gRPC), 8501 (HTTP), 7946 (gossip), 7947 (RPC) and 4222 (stream), on the
loopback address. If a default port is in use, the node picks a free one. If a port given by a flag
is in use, the node fails to start. Port 0 means any free port.

Listening on a non-loopback address requires certificates (--tls-…, created by tidemill certs)
or --insecure.`,
		Example: `  tidemill start
  tidemill start --role worker --join 127.0.0.1:7946 --data-dir worker1
  tidemill start --listen 0.0.0.0 --tls-cert node.pem --tls-key node-key.pem --tls-ca ca.pem --gossip-key key.txt`,
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("lease") && f.cfg.Lease == 0 {
				return tidemill.Invalid("--lease 0", "give whole seconds from 2s to 10m")
			}
			cfg, err := f.config(a.err)
			if err != nil {
				return err
			}
			n, err := node.New(cfg)
			if err != nil {
				return err
			}
			return a.runNode(cmd.Context(), n)
		},
	}
	fl := cmd.Flags()
	c := &f.cfg
	fl.StringSliceVar(&c.Roles, "role", nil, "roles of this node: "+strings.Join(node.KnownRoles(), ", ")+" (default all but the last)")
	fl.StringSliceVar(&c.Join, "join", nil, "gossip addresses of nodes to join, HOST:PORT")
	f.servingFlags(cmd)
	fl.StringVar(&c.RPC, "rpc", "", "address for other nodes and commands (default "+node.DefaultRPC+")")
	fl.StringVar(&c.Gossip, "gossip", "", "address for gossip, - for none (default "+node.DefaultGossip+")")
	fl.StringVar(&c.Stream, "stream-listen", "", "address of the embedded stream, - for none (default "+node.DefaultStream+")")
	fl.StringVar(&c.Advertise, "advertise", "", "host at which other nodes reach this node (default: the one it listens on)")
	fl.StringVar(&c.AdvertiseRPC, "advertise-rpc", "", "address that others dial for RPC")
	fl.StringVar(&c.AdvertiseStream, "advertise-stream", "", "address that others dial for the stream")
	_ = fl.MarkHidden("advertise-rpc")
	_ = fl.MarkHidden("advertise-stream")
	fl.StringVar(&c.StreamURL, "stream", "", "nats://HOST:PORT of an external NATS server to use instead of the embedded one; separate several with commas")
	accessFlags(cmd, &c.StreamAccess)
	fl.IntVar(&c.StreamReplicas, "stream-replicas", 0, "with --stream: replicas of each topic in the NATS cluster (default 3, or 1 if the cluster has fewer servers)")
	fl.StringVar(&c.Registry, "registry", "", "URL of the schema registry for Avro and Protobuf records in Kafka, for jobs that do not name one")
	fl.StringVar(&c.StoreURL, "store", "", "URL of the object store: "+strings.Join(snapshot.StoreURLs(), ", ")+"; with role stream, - means that a node with role store hosts it")
	fl.StringVar(&c.BeginAnew, "begin-anew", "", "name of a cluster whose stream or store is permanently lost: accept empty ones in their place (the startup error gives the name)")
	dataDirFlag(cmd, &c.DataDir, "directory for all of the node's data, created if missing")
	fl.StringVar(&f.gossipKey, "gossip-key", "", "gossip encryption key: 16, 24 or 32 bytes in hex or base64, or a file that holds them (default $TIDEMILL_GOSSIP_KEY)")
	securityFlags(cmd, &c.Security)
	fl.DurationVar(&c.MaxStaleness, "max-staleness", 0, "mark responses as stale if the version's newest event is older than this, such as 15m (default: no limit)")
	fl.BoolVar(&c.RefuseStale, "refuse-stale", false, "with --max-staleness: refuse such requests instead")
	fl.StringVar(&c.RequestLog, "log-requests", "", "topic to which a sample of answered requests is logged: id, features, prediction, version")
	fl.Float64Var(&c.RequestShare, "log-share", 0.01, "with --log-requests: share of the requests to log, 0 to 1")
	fl.DurationVar(&c.QueueTimeout, "queue-timeout", time.Second, "maximum time an HTTP prediction request is queued before it is refused, unless a proxy sets a deadline; negative for no limit")
	fl.StringSliceVar(&c.Hosts, "host", nil, "on loopback: host names other than localhost under which the web page is served, such as a reverse proxy's (default none)")
	fl.DurationVar(&c.MaxConnectionAge, "max-connection-age", 0, "ask prediction clients to reconnect after this time, such as 30m, so that they find new replicas (default never)")
	fl.IntVar(&c.Slots, "slots", 0, "concurrent training loops of role worker (default 1)")
	fl.StringVar(&f.device, "device", "", "cpu disables GPUs on this node; cuda requires a GPU and makes the tensorflow engine use it (default: GPUs are offered to jobs with device: auto or cuda; or $"+tensorflow.DeviceEnvironment+")")
	fl.StringSliceVar(&c.Models, "models", nil, "models that role serving loads (default all)")
	fl.StringVar(&f.maxStore, "max-store", "", "disk limit of the embedded stream, such as 20GiB (default 8GiB); with external NATS, its max_file_store, which metrics report as the limit")
	fl.StringVar(&f.maxDisk, "max-disk", "", "disk limit of the node, such as 100GiB; near the limit old rows are deleted and new rows refused (default the whole disk)")
	fl.DurationVar(&c.Lease, "lease", 0, "time a node may be silent before others take over its work, 2s to 10m; the node with role stream stores it for the whole cluster (default: the cluster's, at first 3s)")
	fl.DurationVar(&c.DrainTimeout, "drain-timeout", 20*time.Second, "time allowed after SIGTERM for handing over shards and partitions; 0 skips the handover")
	fl.BoolVar(&c.KeepPlacement, "keep-placement", false, "do not move shards off an overloaded parameter server while this node's trainer leads")
	fl.StringVar(&c.ID, "id", "", "name of the node (default: its previous name, or a new one)")
	for flag, values := range map[string][]string{
		"role": node.KnownRoles(), "device": tensorflow.Devices(), "log-level": logLevels, "log-format": logFormats,
	} {
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
	}
	return cmd
}

// config checks the flags.
func (f *startFlags) config(logs io.Writer) (node.Config, error) {
	c := f.cfg
	c.DataDir = orDataDir(c.DataDir)
	c.Version, c.TryGraph = buildVersion().Version, tryGraph
	log, err := newLogger(logs, f.logLevel, f.logFormat)
	if err != nil {
		return c, err
	}
	c.Logger, c.Security.Logger = log, log
	if c.Slots < 0 {
		return c, tidemill.Invalid("--slots %d", "give 1 or more", c.Slots)
	}
	if err := f.useDevice(); err != nil {
		return c, err
	}
	if exe, err := os.Executable(); err == nil {
		c.Scorer = []string{exe, scorerCommand}
	}
	if f.scorerMemory != "" {
		if c.ScorerMemory, err = parseBytes(f.scorerMemory); err != nil {
			return c, err
		}
	}
	if f.maxStore != "" {
		if c.MaxStore, err = parseBytes(f.maxStore); err != nil {
			return c, err
		}
	}
	if f.maxDisk != "" {
		if c.MaxDisk, err = parseBytes(f.maxDisk); err != nil {
			return c, err
		}
	}
	if err := f.addresses(&c); err != nil {
		return c, err
	}
	key := f.gossipKey
	if key == "" {
		key = os.Getenv("TIDEMILL_GOSSIP_KEY")
	}
	c.GossipKey, err = parseKey(key)
	return c, err
}

// useDevice tells what computes, here and in the processes that this one starts, on what, and sees that it can.
func (f *startFlags) useDevice() error {
	if f.device == "" {
		return nil
	}
	if !slices.Contains(tensorflow.Devices(), f.device) {
		return tidemill.Invalid("--device %q", "use "+strings.Join(tensorflow.Devices(), " or "), f.device)
	}
	if err := os.Setenv(tensorflow.DeviceEnvironment, f.device); err != nil || f.device == tensorflow.CPU {
		return err
	}
	if tensorflow.Built {
		return tensorflow.Driver().Err
	}
	return cuda.Driver().Err
}

// addresses spreads --listen and fills in hosts that were left out.
func (f *startFlags) addresses(c *node.Config) error {
	host, port := f.listen, ""
	if strings.Contains(host, ":") && net.ParseIP(host) == nil {
		var err error
		if host, port, err = net.SplitHostPort(f.listen); err != nil || port != "0" {
			return tidemill.Invalid("--listen %q", "give a host; HOST:0 for free ports; ports of their own with --rpc, --grpc, --http, --gossip and --stream-listen", f.listen)
		}
	}
	c.Host = host
	if host == "" {
		host = "127.0.0.1"
	}
	public := false
	for flag, addr := range map[string]*string{"grpc": &c.GRPC, "http": &c.HTTP, "rpc": &c.RPC, "gossip": &c.Gossip, "stream-listen": &c.Stream} {
		switch {
		case *addr == "-" && flag != "rpc":
			continue
		case *addr == "" && port != "":
			*addr = net.JoinHostPort(host, port)
		case strings.HasPrefix(*addr, ":"):
			*addr = host + *addr
			if strings.Contains(host, ":") {
				*addr = "[" + host + "]" + (*addr)[len(host):]
			}
		}
		h := host
		if *addr != "" {
			var err error
			if h, _, err = net.SplitHostPort(*addr); err != nil {
				return tidemill.Invalid("--%s %q is not an address", "give HOST:PORT, or :0 for any free port", flag, *addr)
			}
		}
		ip := net.ParseIP(h)
		public = public || ip != nil && ip.IsUnspecified()
	}
	if public && c.Advertise == "" {
		// Others cannot dial "all interfaces".
		c.Advertise = ownAddress()
	}
	return nil
}

// ownAddress returns an address of this machine that others may reach it at: a private one
// before a public one, "" when there is only loopback.
func ownAddress() string {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return ""
	}
	found := ""
	for _, a := range addrs {
		n, ok := a.(*net.IPNet)
		if !ok || !n.IP.IsGlobalUnicast() || n.IP.To4() == nil {
			continue
		}
		if n.IP.IsPrivate() {
			return n.IP.String()
		}
		if found == "" {
			found = n.IP.String()
		}
	}
	return found
}

var (
	logLevels  = []string{"debug", "info", "warn", "error"}
	logFormats = []string{"text", "json"}
)

func newLogger(w io.Writer, level, format string) (*slog.Logger, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(level)); err != nil {
		return nil, tidemill.Invalid("--log-level %q", "use "+strings.Join(logLevels, ", "), level)
	}
	opts := &slog.HandlerOptions{Level: l, ReplaceAttr: plainError}
	switch format {
	case "text":
		return slog.New(slog.NewTextHandler(w, opts)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(w, opts)), nil
	}
	return nil, tidemill.Invalid("--log-format %q", "use "+strings.Join(logFormats, ", "), format)
}

// plainError writes an error as its text: the text format would add where in the source some
// libraries' errors were made.
func plainError(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() == slog.KindAny {
		if err, ok := a.Value.Any().(error); ok {
			a.Value = slog.StringValue(err.Error())
		}
	}
	return a
}

// parseKey reads a gossip key: hex, base64, or the name of a file that holds one.
func parseKey(s string) ([]byte, error) {
	if s == "" {
		return nil, nil
	}
	if b, err := os.ReadFile(s); err == nil {
		s = strings.TrimSpace(string(b))
	}
	valid := func(b []byte, err error) bool {
		return err == nil && (len(b) == 16 || len(b) == 24 || len(b) == 32)
	}
	if b, err := hex.DecodeString(s); valid(b, err) {
		return b, nil
	}
	if b, err := base64.StdEncoding.DecodeString(s); valid(b, err) {
		return b, nil
	}
	// The key itself is not repeated: it may end up in a log.
	return nil, tidemill.Invalid("the gossip key is neither 16, 24 or 32 bytes in hex or base64, nor a file with them", "make one with: openssl rand -hex 32")
}

// parseBytes reads a size such as 500MB or 20GiB.
func parseBytes(s string) (int64, error) {
	digits := strings.TrimRight(s, "BKMGTIbkmgti ")
	unit := strings.ToLower(strings.TrimSpace(s[len(digits):]))
	scale, ok := map[string]int64{
		"": 1, "b": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
		"k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40,
		"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
	}[unit]
	var n int64
	if _, err := fmt.Sscanf(digits+"\n", "%d\n", &n); err != nil || !ok || n < 1 || n > (1<<62)/scale {
		return 0, tidemill.Invalid("%q is not a size", "give bytes, or a number with KiB, MiB, GiB or TiB", s)
	}
	return n * scale, nil
}

// refused is a node that could not start: the port, the directory or the key it was given
// cannot be used.
type refused struct{ error }

func (r refused) Unwrap() error { return r.error }

// runNode runs n until ctx ends and prints its addresses once it is ready.
func (a *app) runNode(ctx context.Context, n *node.Node) error {
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	var err error
	select {
	case <-n.Ready():
		info := n.Info()
		if perr := a.result(info, func(w io.Writer) { printInfo(w, info) }); perr != nil {
			a.say("the addresses could not be printed: %v", perr)
		}
		err = <-done
	case err = <-done:
		if errors.Is(err, tidemill.ErrExists) || errors.Is(err, tidemill.ErrConflict) || errors.Is(err, tidemill.ErrDenied) {
			err = refused{err}
		}
	}
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

func printInfo(w io.Writer, i node.Info) {
	fmt.Fprintf(w, "node %s is ready\n  roles   %s\n", i.ID, strings.Join(i.Roles, ", "))
	for _, l := range []struct{ name, addr, what string }{
		{"grpc", i.GRPC, "predictions"}, {"http", i.HTTP, "a page for browsers, predictions, /metrics"}, {"rpc", i.RPC, "nodes and commands (--server)"},
		{"gossip", i.Gossip, "for others to --join"}, {"stream", i.Stream, ""},
	} {
		if l.addr != "" {
			fmt.Fprintf(w, "  %-7s %-28s %s\n", l.name, l.addr, l.what)
		}
	}
}
