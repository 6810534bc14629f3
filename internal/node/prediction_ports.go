package node

import (
	"context"
	"net"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/tidemill/tidemill/internal/net/httpbody"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/serving"
)

// runServing runs the serving role until ctx ends. It then reports not ready, but keeps answering for ServeGrace, so
// that load balancers notice before the listeners close.
func (n *Node) runServing(ctx context.Context, s *serving.Server) error {
	run, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	done := make(chan error, 1)
	go func() { done <- s.Run(run) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	ready := s.Ready()
	s.Leave()
	if ready && n.cfg.ServeGrace > 0 {
		n.log.Info("serving is no longer ready, and keeps answering during the grace period", "grace", n.cfg.ServeGrace)
		retry.Sleep(run, n.cfg.ServeGrace)
	}
	stop()
	return <-done
}

// predictionHandlers is the number of goroutines that are kept for gRPC predictions. A new goroutine has to grow its stack first.
const predictionHandlers = 64

// predictionServer returns a gRPC server with the prediction protocols.
func (n *Node) predictionServer() (_ *grpc.Server, err error) {
	s := n.serving
	cfg := rpc.ServerConfig{Logger: n.log, Authorize: n.predictionRPCAuthorizer(s), Admit: n.rpcAdmissionCheck(s), Done: n.auditGRPCCall, MaxAge: n.cfg.MaxConnectionAge}
	cfg.Handlers, cfg.Port = predictionHandlers, n.ports.grpc
	if n.cfg.Security.TLS() {
		if cfg.Credentials, err = n.cfg.Security.ServerCredentials(rpc.AcceptClientCerts); err != nil {
			return nil, err
		}
	}
	srv := rpc.NewServer(cfg)
	for _, p := range predictionProtocols(s) {
		if p.Register != nil {
			p.Register(srv)
		}
	}
	return srv, nil
}

// listenGRPC opens the gRPC port for predictions, unless it is turned off. The server runs in the group servers until
// ctx ends.
func (n *Node) listenGRPC(ctx context.Context, servers *errgroup.Group) error {
	if n.cfg.GRPC == "-" {
		return nil
	}
	srv, err := n.predictionServer()
	if err != nil {
		return err
	}
	lis, err := rpc.Listen(n.cfg.addressOrDefault(n.cfg.GRPC, DefaultGRPC), n.cfg.GRPC == "")
	if err != nil {
		srv.Stop()
		return err
	}
	n.info.GRPC = n.cfg.advertisedAddress(lis.Addr())
	servers.Go(func() error { return rpc.Serve(ctx, srv, n.serving.Bodies().Listen(lis), 5*time.Second) })
	return announce(n.ports.grpc, lis.Addr().String(), n.info.GRPC)
}

// listenHTTP opens the HTTP port, unless it is turned off. The server runs in the given errgroup until ctx ends. The
// function routes returns the handler, given the port's address.
func (n *Node) listenHTTP(ctx context.Context, servers *errgroup.Group, routes func(net.Addr) http.Handler) error {
	if n.cfg.HTTP == "-" {
		return nil
	}
	lis, err := rpc.Listen(n.cfg.addressOrDefault(n.cfg.HTTP, DefaultHTTP), n.cfg.HTTP == "")
	if err != nil {
		return err
	}
	n.info.HTTP = n.cfg.advertisedAddress(lis.Addr())
	hs := webServer(n.checkHostHeader(n.withCallerCredentials(routes(lis.Addr())), lis.Addr()), n.cfg.Security.TLS())
	n.limitConnectionAge(hs)
	if n.cfg.Security.TLS() {
		tls, err := n.cfg.Security.ServerTLS(rpc.AcceptClientCerts)
		if err != nil {
			return err
		}
		hs.TLSConfig = tls
		hs.ConnState = rpc.CloseHTTPAtExpiry()
	}
	servers.Go(func() error { return serveHTTP(ctx, hs, lis, 5*time.Second) })
	return announce(n.ports.http, lis.Addr().String(), n.info.HTTP)
}

// serveHTTP serves on lis until ctx ends. It returns once the requests in progress have finished, or have been cut off
// after grace.
func serveHTTP(ctx context.Context, hs *http.Server, lis net.Listener, grace time.Duration) error {
	done := make(chan error, 1)
	go func() { done <- httpbody.Serve(hs, lis) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	gctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
	defer cancel()
	if hs.Shutdown(gctx) != nil {
		_ = hs.Close()
	}
	<-done
	return nil
}
