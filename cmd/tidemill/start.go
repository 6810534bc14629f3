package main

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/start"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/ram"
)

func newStartCommand(a *app) *cobra.Command {
	var f start.Options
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

Only users who can read the data directory may read rows, give commands or join nodes. Listening on
a non-loopback address requires certificates (--tls-…, created by tidemill certs) or --insecure,
which opens the node to everyone unless it has --access.`,
		Example: `  tidemill start
  tidemill start --role ps,worker --join 127.0.0.1:7946 --data-dir train1
  tidemill start --listen 0.0.0.0 --tls-cert node.pem --tls-key node-key.pem --tls-ca ca.pem --gossip-key key.txt`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("lease") && f.Node.Lease == 0 {
				return tidemill.Invalid("--lease 0 is out of range", "give whole seconds from 2s to 10m")
			}
			a.applyNodeOptionDefaults(cmd, &f)
			defer ram.SampleAllocations()()
			return start.Run(cmd.Context(), f, func(info node.Info) {
				if err := a.printResult(info, func(w io.Writer) { printNodeInfo(w, info) }); err != nil {
					a.notef("the addresses could not be printed: %v", err)
				}
			})
		},
	}
	fl := cmd.Flags()
	c := &f.Node
	addDataDirFlag(cmd, &c.DataDir, "directory for all of the node's data, created if missing")
	fl.StringSliceVar(&c.Roles, "role", nil, "roles of this node: "+strings.Join(node.KnownRoles(), ", ")+" (default all but the last)")
	fl.StringSliceVar(&c.Join, "join", nil, "gossip addresses of nodes to join, HOST:PORT")
	addServingFlags(cmd, &f)
	fl.StringVar(&c.RPC, "rpc", "", "address for other nodes and commands (default "+node.DefaultRPC+")")
	fl.StringVar(&c.Gossip, "gossip", "", "address for gossip, - for none (default "+node.DefaultGossip+")")
	fl.StringVar(&c.Stream, "stream-listen", "", "address of the embedded stream, - for none (default "+node.DefaultStream+")")
	fl.StringVar(&c.Advertise, "advertise", "", "host at which other nodes reach this node (default: the one it listens on)")
	fl.StringVar(&c.AdvertiseRPC, "advertise-rpc", "", "address that others dial for RPC")
	fl.StringVar(&c.AdvertiseStream, "advertise-stream", "", "address that others dial for the stream")
	_ = fl.MarkHidden("advertise-rpc")
	_ = fl.MarkHidden("advertise-stream")
	fl.StringVar(&c.StreamURL, "stream", "", "nats://HOST:PORT of an external NATS server to use instead of the embedded one; separate several with commas")
	addStreamAuthFlags(cmd, &c.StreamAccess)
	fl.IntVar(&c.StreamReplicas, "stream-replicas", 0, "with --stream: replicas of each topic in the NATS cluster (default 3, or 1 if the cluster has fewer servers)")
	fl.StringVar(&c.Registry, "registry", "", "URL of the schema registry for Avro and Protobuf records in Kafka, for jobs that do not name one")
	fl.StringVar(&c.StoreURL, "store", "", "URL of the object store: "+strings.Join(snapshot.StoreURLPatterns(), ", ")+"; with role stream, - means that a node with role store hosts it")
	fl.StringVar(&c.BeginAnew, "begin-anew", "", "name of a cluster whose stream or store is permanently lost: accept empty ones in their place (the startup error gives the name)")
	fl.StringVar(&f.GossipKey, "gossip-key", "", "gossip encryption key: 16, 24 or 32 bytes in hex or base64, or a file that holds them (default $TIDEMILL_GOSSIP_KEY)")
	addTLSFlags(cmd, &c.Security)
	fl.DurationVar(&c.MaxStaleness, "max-staleness", 0, "mark responses as stale if the version's newest event is older than this, such as 15m (default: no limit)")
	fl.BoolVar(&c.RefuseStale, "refuse-stale", false, "with --max-staleness: refuse such requests instead")
	fl.StringVar(&c.RequestLog, "log-requests", "", "topic to which a sample of answered requests is logged: id, features, prediction, version")
	fl.Float64Var(&c.RequestShare, "log-share", 0.01, "with --log-requests: share of the requests to log, 0 to 1")
	fl.DurationVar(&c.QueueTimeout, "queue-timeout", time.Second, "maximum time an HTTP prediction request is queued before it is refused, unless a proxy sets a deadline; negative for no limit")
	fl.StringSliceVar(&c.Hosts, "host", nil, "on loopback: host names other than localhost under which the web page is served, such as a reverse proxy's (default none)")
	fl.DurationVar(&c.MaxConnectionAge, "max-connection-age", 0, "ask prediction clients to reconnect after this time, such as 30m, so that they find new replicas (default never)")
	fl.IntVar(&c.Slots, "slots", 0, "batches that role worker computes at the same time, and its weight among workers (default one batch per core, and weight 1)")
	fl.StringVar(&f.Device, "device", "", "cpu disables GPUs on this node; cuda requires a GPU and computes the gradients of Keras and PyTorch jobs on it (default: GPUs are offered to jobs with device: auto or cuda; or $"+start.DeviceEnvironment+")")
	fl.StringSliceVar(&c.Models, "models", nil, "models that role serving loads (default all)")
	fl.StringVar(&f.MaxStore, "max-store", "", "disk limit of the embedded stream, such as 20GiB (default 8GiB); with external NATS, its max_file_store, which metrics report as the limit")
	fl.StringVar(&f.MaxDisk, "max-disk", "", "disk limit of the node, such as 100GiB; near the limit old rows are deleted and new rows refused (default the whole disk)")
	fl.DurationVar(&c.Lease, "lease", 0, "time a node may be silent before others take over its work, 2s to 10m; the node with role stream stores it for the whole cluster (default: the cluster's, at first 3s)")
	fl.DurationVar(&c.DrainTimeout, "drain-timeout", 20*time.Second, "time allowed after SIGTERM for handing over shards and partitions; 0 skips the handover")
	fl.BoolVar(&c.KeepPlacement, "keep-placement", false, "do not move shards off an overloaded parameter server while this node's trainer leads")
	fl.StringVar(&c.ID, "id", "", "name of the node (default: its previous name, or a new one)")
	setFlagHelpGroup(cmd, servingGroup, "models", "open-predictions", "access", "cors", "host", "max-staleness", "refuse-stale", "log-requests", "log-share",
		"queue-timeout", "max-connection-age", "serve-grace", "scorer-memory")
	setFlagHelpGroup(cmd, addressGroup, "grpc", "http", "rpc", "gossip", "stream-listen", "advertise")
	setFlagHelpGroup(cmd, clusterGroup, "id", "gossip-key", "lease", "drain-timeout", "keep-placement", "begin-anew")
	setFlagHelpGroup(cmd, storageGroup, "store", "max-store", "max-disk")
	setFlagHelpGroup(cmd, natsGroup, "stream", "stream-replicas")
	setFlagHelpGroup(cmd, kafkaGroup, "registry")
	for flag, values := range map[string][]string{
		"role": node.KnownRoles(), "device": start.Devices(), "log-level": start.LogLevels, "log-format": start.LogFormats,
	} {
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
	}
	return cmd
}

func printNodeInfo(w io.Writer, i node.Info) {
	fmt.Fprintf(w, "node %s is ready\n  roles   %s\n", i.ID, strings.Join(i.Roles, ", "))
	for _, l := range []struct{ name, addr, what string }{
		{"grpc", i.GRPC, "predictions"}, {"http", i.HTTP, "web page, predictions, /metrics"}, {"rpc", i.RPC, "nodes and commands (--server)"},
		{"gossip", i.Gossip, "other nodes (--join)"}, {"stream", i.Stream, ""},
	} {
		if l.addr != "" {
			fmt.Fprintf(w, "  %-7s %-28s %s\n", l.name, l.addr, l.what)
		}
	}
}

// applyNodeOptionDefaults fills in the node options that the command's flags did not set. At a terminal the default log level is
// warn, because a fuller log would bury the output of other commands.
func (a *app) applyNodeOptionDefaults(cmd *cobra.Command, o *start.Options) {
	o.Node.Version, o.Logs = tidemill.Release, a.err
	if o.LogLevel != "" || cmd.Flags().Changed("log-level") {
		return
	}
	o.LogLevel = "info"
	if f, _ := terminalFileAndWidth(a.err); f != nil {
		o.LogLevel = "warn"
	}
}
