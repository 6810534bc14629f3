package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime/debug"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/owner"
)

// DefaultMaxMessage is the default size limit, in bytes, for messages that servers and clients receive or send.
const DefaultMaxMessage = 64 << 20

// IdleTimeout is the time after which a port for predictions closes a connection without requests.
const IdleTimeout = 2 * time.Minute

// maxHeaders is the limit on a call's uncompressed headers, in bytes.
const maxHeaders = 64 << 10

// Metrics receives every finished call. Its method is called concurrently.
type Metrics interface {
	// Call reports the full method, the code it ended with and how long it took.
	Call(method string, code codes.Code, took time.Duration)
}

// FinishedCall is a call that has ended.
type FinishedCall struct {
	Method string
	// Request is the caller's first message. It is nil if a streaming call ended before one was read.
	Request any
	// Reply is the response of a successful unary call, and otherwise nil.
	Reply any
	Took  time.Duration
	Err   error
}

// ServerConfig configures a server.
type ServerConfig struct {
	// Credentials come from TransportSecurity.ServerCredentials. Nil means plain text.
	Credentials credentials.TransportCredentials
	// Port, if set, tells callers in plain text where its token is. Authorize has to check the token.
	Port *owner.Port
	// Authorize is called before each call, and for each message of a stream, with the peer in ctx and the full method
	// name ("/package.Service/Method").
	// If it is nil, all calls are refused. It is usually RolePolicy.Authorize.
	Authorize func(ctx context.Context, fullMethod string) error
	// Limit, if set, is called for each call that Authorize refuses. It returns that refusal, or a Limit under which
	// the call may proceed.
	Limit func(ctx context.Context, fullMethod string, refusal error) (Limit, error)
	// Admit, if set, can refuse a call before any of its message is read. It runs on the goroutine that reads the
	// connection, so it must not block. Authorize is still called. The call continues with the context that Admit
	// returns.
	Admit func(ctx context.Context, fullMethod string) (context.Context, error)
	// MaxAge is the age at which a connection is closed gracefully, so that clients rebalance. 0 means never.
	MaxAge time.Duration
	// Attend, if set, wraps each unary call. It must run the handler by calling the function that it is given, and may
	// cancel the context that it passes to that function.
	Attend func(ctx context.Context, fullMethod string, answer func(context.Context) (any, error)) (any, error)
	// Done, if set, is called after each call, including refused ones. It must not keep the messages.
	Done func(ctx context.Context, call FinishedCall)
	// Protocols are the versions of the cluster protocol that this process supports. Callers that support none of them
	// are refused with tidemill.ErrInvalid. The zero value turns the check off.
	Protocols tidemill.Protocols
	// MaxMessage is the size limit in bytes for received and sent messages. 0 means DefaultMaxMessage.
	MaxMessage int
	// MaxStreams is how many calls one connection may have open; 0 means 1024.
	MaxStreams uint32
	// Handlers is the number of goroutines that are kept to handle calls. If none is idle, a call gets a new goroutine,
	// whose stack must grow first. That costs a fifth of the work of a parameter pull or push with few rows.
	Handlers uint32
	// Logger receives panics, and the errors whose text is hidden from callers. By default, logs are discarded.
	Logger *slog.Logger
	// Metrics receives every finished call. It may be nil.
	Metrics Metrics
}

// NewServer returns a server on which services can be registered. Run it with Serve.
func NewServer(cfg ServerConfig) *grpc.Server {
	if cfg.MaxMessage <= 0 {
		cfg.MaxMessage = DefaultMaxMessage
	}
	cfg.MaxStreams = cmp.Or(cfg.MaxStreams, 1024)
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	g := &serverInterceptor{cfg: cfg}
	alive := keepalive.ServerParameters{Time: 20 * time.Second, Timeout: 10 * time.Second, MaxConnectionAge: cfg.MaxAge}
	if !cfg.Protocols.Known() { // the callers are not nodes, which keep their connections
		alive.MaxConnectionIdle = IdleTimeout
	}
	opts := []grpc.ServerOption{
		grpc.MaxRecvMsgSize(cfg.MaxMessage),
		grpc.MaxSendMsgSize(cfg.MaxMessage),
		grpc.MaxConcurrentStreams(cfg.MaxStreams),
		grpc.NumStreamWorkers(cfg.Handlers),
		grpc.MaxHeaderListSize(maxHeaders),
		grpc.KeepaliveParams(alive),
		// Allow pings twice as often as clients from Dial send them.
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
		grpc.UnaryInterceptor(g.unary),
		grpc.StreamInterceptor(g.stream),
		grpc.ReadBufferSize(ioBufferSize(cfg.Protocols)),
		grpc.WriteBufferSize(ioBufferSize(cfg.Protocols)),
		grpc.WaitForHandlers(true),
		experimental.BufferPool(bufferPool), // a server's default pool is not affected by EnableBufferReuse
		grpc.ForceServerCodecV2(newCodec()),
		//nolint:staticcheck // the replacement for this deprecated option is process-wide and needs an init function
		grpc.RPCDecompressor(deflateDecompressor{cfg.MaxMessage}),
	}
	if cfg.Protocols.Known() {
		opts = append(opts, grpc.StaticStreamWindowSize(streamWindow), grpc.StaticConnWindowSize(connWindow))
	}
	if cfg.Admit != nil {
		opts = append(opts, grpc.InTapHandle(func(ctx context.Context, info *tap.Info) (context.Context, error) {
			ctx, err := cfg.Admit(ctx, info.FullMethodName)
			return ctx, ToStatus(err)
		}))
	}
	if cfg.Credentials == nil && cfg.Port != nil {
		cfg.Credentials = greetingCredentials{insecure.NewCredentials(), cfg.Port}
	}
	if cfg.Credentials != nil && cfg.Protocols.Known() {
		cfg.Credentials = rawSocketCredentials{cfg.Credentials}
	}
	if cfg.Credentials != nil {
		opts = append(opts, grpc.Creds(cfg.Credentials))
	}
	return grpc.NewServer(opts...)
}

// serverInterceptor intercepts every call for authorisation, panic recovery, error conversion and metrics.
type serverInterceptor struct{ cfg ServerConfig }

func (g *serverInterceptor) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (resp any, err error) {
	start := time.Now()
	defer func() { err = g.finishWithStatus(ctx, info.FullMethod, start, recover(), err) }()
	call := FinishedCall{Method: info.FullMethod, Request: req, Err: errPanicked}
	defer g.reportFinished(ctx, &call, start)
	if resp, call.Err = g.authorizeAndHandle(ctx, req, info, handler); call.Err == nil {
		call.Reply = resp
	}
	return resp, call.Err
}

// errPanicked is the outcome of a call whose handler panicked.
var errPanicked = errors.New(internal)

func (g *serverInterceptor) reportFinished(ctx context.Context, call *FinishedCall, start time.Time) {
	if g.cfg.Done != nil {
		call.Took = time.Since(start)
		g.cfg.Done(ctx, *call)
	}
}

func (g *serverInterceptor) authorizeAndHandle(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	limit, err := g.authorize(ctx, info.FullMethod)
	if err != nil {
		return nil, err
	}
	if limit != nil {
		handler = rightsFilteredHandler(handler, limit)
	}
	if g.cfg.Attend != nil {
		return g.cfg.Attend(ctx, info.FullMethod, func(ctx context.Context) (any, error) { return handler(ctx, req) })
	}
	return handler(ctx, req)
}

func (g *serverInterceptor) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
	start := time.Now()
	defer func() { err = g.finishWithStatus(ss.Context(), info.FullMethod, start, recover(), err) }()
	recorded := &firstMessageRecorder{ServerStream: ss}
	call := FinishedCall{Method: info.FullMethod, Err: errPanicked}
	defer func() {
		if first := recorded.first.Load(); first != nil {
			call.Request = *first
		}
		g.reportFinished(ss.Context(), &call, start)
	}()
	limit, err := g.authorize(ss.Context(), info.FullMethod)
	switch {
	case err != nil:
		call.Err = err
	case limit != nil:
		call.Err = handler(srv, rightsFilteredStream{recorded, limit})
	default:
		call.Err = handler(srv, reauthorizedStream{recorded, info.FullMethod, g.cfg.Authorize})
	}
	return call.Err
}

// reauthorizedStream authorizes each message that it receives, so that a stream has no right that a new call would lack.
type reauthorizedStream struct {
	grpc.ServerStream
	method    string
	authorize func(ctx context.Context, fullMethod string) error
}

func (s reauthorizedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	return s.authorize(s.Context(), s.method)
}

// firstMessageRecorder keeps the first message that it receives.
type firstMessageRecorder struct {
	grpc.ServerStream
	first atomic.Pointer[any] // atomic, because a handler may receive in a goroutine that outlives it
}

func (s *firstMessageRecorder) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if err == nil && s.first.Load() == nil {
		first := m
		s.first.Store(&first)
	}
	return err
}

func (g *serverInterceptor) authorize(ctx context.Context, method string) (limit Limit, err error) {
	if g.cfg.Authorize == nil {
		return nil, fmt.Errorf("%s is not allowed to anyone on this server: %w", method, tidemill.ErrDenied)
	}
	if err = g.cfg.Authorize(ctx, method); err != nil && g.cfg.Limit != nil {
		limit, err = g.cfg.Limit(ctx, method, err)
	}
	if err != nil {
		return nil, err
	}
	return limit, checkCallerProtocols(ctx, g.cfg.Protocols)
}

func (g *serverInterceptor) finishWithStatus(ctx context.Context, method string, start time.Time, panicked any, err error) error {
	out := ToStatus(err)
	if panicked != nil {
		g.cfg.Logger.ErrorContext(ctx, "a call panicked", "method", method, "panic", panicked, "stack", string(debug.Stack()))
		out = status.Error(codes.Internal, internal)
	} else if status.Code(out) == codes.Internal {
		g.cfg.Logger.ErrorContext(ctx, "a call failed", "method", method, "error", err)
	}
	if g.cfg.Metrics != nil {
		g.cfg.Metrics.Call(method, status.Code(out), time.Since(start))
	}
	return out
}

// Serve runs srv on lis until ctx ends. It then gives calls in progress up to grace to finish, cuts them off, and
// returns nil. When it returns, no handler is running and lis is closed.
func Serve(ctx context.Context, srv *grpc.Server, lis net.Listener, grace time.Duration) error {
	done := make(chan error, 1)
	go func() { done <- srv.Serve(lis) }()
	select {
	case err := <-done:
		srv.Stop()
		if errors.Is(err, grpc.ErrServerStopped) {
			err = nil
		}
		return err
	case <-ctx.Done():
	}
	cut := time.AfterFunc(grace, srv.Stop)
	srv.GracefulStop()
	cut.Stop()
	srv.Stop() // waits for the handlers if the grace period ran out
	<-done
	return nil
}
