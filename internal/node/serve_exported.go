package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/exported"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/serving"
)

// This file serves an exported model, without a data directory, a stream or other nodes.

// newStandaloneNode returns a node that has only a serving.Server for f. joined holds the model's tables, and may be nil.
func newStandaloneNode(ctx context.Context, cfg Config, f *exported.File, joined *tables.Cache, down *closers) (*Node, error) {
	n := &Node{cfg: cfg, log: cfg.Logger, registry: prometheus.NewRegistry()}
	n.metrics = newMetrics(prometheus.NewRegistry(), n) // the node metrics describe a cluster, so they go to a registry that is not published
	if err := n.loadAccessRules(); err != nil {
		return nil, err
	}
	n.createScorerLaunchers(down)
	s, unload, err := serving.NewStandalone(ctx, serving.Config{
		Store: f.Store, Lookups: joined, MayRead: n.mayReadTopic, Isolator: n.isolators.serving, Version: cfg.Version, May: n.modelAuthorizer(), Logger: n.log, Metrics: n.registry,
	}, f.Version.Model, f.Version.Number)
	if errors.Is(err, tidemill.ErrNotReady) { // no later attempt will find an engine that this program lacks
		_, missing := model.Driver(&f.Spec)
		err = cmp.Or(missing, err)
	}
	if err != nil {
		return nil, err
	}
	down.add(unload)
	n.serving = s
	return n, nil
}

// A TableLoader returns the joined tables of a model with the given spec and columns, or nil if requests bring the joined columns.
type TableLoader func(context.Context, *tidemill.Spec, *arrow.Schema) (*tables.Cache, error)

// ServeExportedModel serves the exported model at path over all prediction protocols, until ctx ends. It uses the fields of cfg
// that concern the GRPC and HTTP ports; Logger is required. It calls ready once it is listening. load may be nil.
func ServeExportedModel(ctx context.Context, cfg Config, path string, load TableLoader, ready func(tidemill.Version, Info) error) error {
	return (&Node{cfg: cfg}).runWithShutdownDeadline(ctx, func(func(error)) error { return serveExportedModel(ctx, cfg, path, load, ready) })
}

func serveExportedModel(ctx context.Context, cfg Config, path string, load TableLoader, ready func(tidemill.Version, Info) error) error {
	if err := cfg.checkStandalone(); err != nil {
		return err
	}
	f, err := exported.Open(ctx, path)
	if err != nil {
		return err
	}
	var down closers
	defer func() { down.run() }()
	var joined *tables.Cache
	if load != nil {
		if joined, err = load(ctx, &f.Spec, f.Schema); err != nil {
			f.Close()
			return err
		}
	}
	n, err := newStandaloneNode(ctx, cfg, f, joined, &down)
	f.Close()
	if err != nil {
		return err
	}
	listening, stop := context.WithCancel(context.WithoutCancel(ctx))
	servers, listening := errgroup.WithContext(listening)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(listening, cancel)
	mux := http.NewServeMux()
	mux.Handle("/", n.withCORS(n.serving.Handler(n.authorizePredictionHTTP, predictionProtocols(n.serving)...)))
	mux.Handle(metricsRoute, n.authorizeRoute(metricsRoute, http.HandlerFunc(n.serveMetrics)))
	if err = n.listenGRPC(listening, servers); err == nil {
		err = n.listenHTTP(listening, servers, func(net.Addr) http.Handler { return mux })
	}
	if err == nil {
		err = ready(f.Version, n.info)
	}
	if err == nil {
		err = n.runServing(ctx, n.serving)
	}
	stop()
	return errors.Join(err, servers.Wait())
}

func (c *Config) checkStandalone() error {
	if c.GRPC == "-" && c.HTTP == "-" {
		return tidemill.Invalid("--grpc and --http are both turned off", "leave one of them on")
	}
	for _, addr := range []string{c.addressOrDefault(c.GRPC, DefaultGRPC), c.addressOrDefault(c.HTTP, DefaultHTTP)} {
		if err := c.Security.CheckPlaintextListen(addr); addr != "-" && err != nil {
			return err
		}
	}
	return errors.Join(c.Security.Validate(), validateCORSOrigins(c.Origins))
}

// DialExportedModel returns a connection to a replica in this process that serves f. It opens no port. The caller must call
// closeConns when done.
func DialExportedModel(ctx context.Context, f *exported.File) (conn *grpc.ClientConn, hangUp func(), err error) {
	var down closers
	defer func() {
		if err != nil {
			down.run()
		}
	}()
	n, err := newStandaloneNode(ctx, Config{Logger: slog.New(slog.DiscardHandler)}, f, nil, &down)
	if err != nil {
		return nil, nil, err
	}
	srv, err := n.predictionServer()
	if err != nil {
		return nil, nil, err
	}
	lis := bufconn.Listen(1 << 20)
	go func() { _ = srv.Serve(lis) }() // Serve returns when srv.Stop is called
	down.add(srv.Stop)
	conn, err = rpc.Dial(DefaultGRPC, rpc.ClientConfig{Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }})
	if err != nil {
		return nil, nil, err
	}
	return conn, func() { _ = conn.Close(); down.run() }, nil
}
