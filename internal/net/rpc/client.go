package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/owner"
)

// ClientConfig configures a client connection.
type ClientConfig struct {
	// Credentials come from TransportSecurity.ClientCredentials. Nil means plain text.
	Credentials credentials.TransportCredentials
	// Caller says how a connection in plain text treats the listener. It always shows the port's token, if this user can read it.
	Caller owner.Caller
	// MaxMessage is the size limit in bytes for received and sent messages. 0 means DefaultMaxMessage.
	MaxMessage int
	// WaitForReady makes calls wait for a connection until their context ends, instead of failing with
	// tidemill.ErrUnavailable while there is none.
	WaitForReady bool
	// Protocols are the versions of the cluster protocol that this process supports. They are sent with each call. The
	// zero value sends nothing, for services outside the cluster.
	Protocols tidemill.Protocols
	// Metrics receives every finished call. It may be nil.
	Metrics Metrics
	// Dialer replaces the network dialer, for connections within one process.
	Dialer func(ctx context.Context, addr string) (net.Conn, error)
}

// targetPrefix begins the target of every connection that Dial returns.
const targetPrefix = "passthrough:///"

// Dial returns a connection to addr, "host:port", that calls may share. It connects in the background, and reconnects
// after a failure with a back-off of at most 2 s. It never uses a proxy. Its calls return errors of type *Error.
func Dial(addr string, cfg ClientConfig) (*grpc.ClientConn, error) {
	if _, _, err := net.SplitHostPort(addr); err != nil {
		return nil, tidemill.Invalid("%.80q is not an address", "give HOST:PORT", addr)
	}
	if cfg.MaxMessage <= 0 {
		cfg.MaxMessage = DefaultMaxMessage
	}
	var opts []grpc.DialOption
	if cfg.Credentials == nil {
		cfg.Credentials = insecure.NewCredentials()
		if cfg.Dialer == nil {
			s := &tokenSender{caller: cfg.Caller}
			cfg.Dialer, opts = s.dial, append(opts, grpc.WithPerRPCCredentials(s))
		}
	}
	if cfg.Protocols.Known() {
		cfg.Credentials = rawSocketCredentials{cfg.Credentials}
	}
	r := &clientInterceptor{metrics: cfg.Metrics, protocols: cfg.Protocols}
	opts = append(opts,
		grpc.WithTransportCredentials(cfg.Credentials),
		grpc.WithDefaultCallOptions(
			grpc.MaxCallRecvMsgSize(cfg.MaxMessage), grpc.MaxCallSendMsgSize(cfg.MaxMessage),
			grpc.WaitForReady(cfg.WaitForReady), grpc.ForceCodecV2(newCodec())),
		// 10 s is the shortest keep-alive interval that gRPC allows.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second, PermitWithoutStream: true}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 2 * time.Second},
			MinConnectTimeout: 3 * time.Second,
		}),
		grpc.WithReadBufferSize(ioBufferSize(cfg.Protocols)),
		grpc.WithWriteBufferSize(ioBufferSize(cfg.Protocols)),
		grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(),
		grpc.WithIdleTimeout(0), // never go idle, so that keep-alive detects a lost peer before the next call does
		grpc.WithUnaryInterceptor(r.unary),
		grpc.WithStreamInterceptor(r.stream),
	)
	if cfg.Protocols.Known() {
		opts = append(opts, grpc.WithStaticStreamWindowSize(streamWindow), grpc.WithStaticConnWindowSize(connWindow))
	}
	if cfg.Dialer != nil {
		opts = append(opts, grpc.WithContextDialer(cfg.Dialer))
	}
	// The dialer looks the name up for each connection. gRPC's own resolver would keep an address for 30 s after its peer has moved.
	conn, err := grpc.NewClient(targetPrefix+addr, opts...)
	if err != nil {
		return nil, fmt.Errorf("%.80q cannot be dialled: %w: %w", addr, tidemill.ErrInvalid, err)
	}
	return conn, nil
}

// clientInterceptor converts gRPC statuses into errors with kinds, and adds the protocol versions to each call.
type clientInterceptor struct {
	metrics   Metrics
	protocols tidemill.Protocols
}

func (r *clientInterceptor) unary(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	start := time.Now()
	err := invoke(withProtocolVersions(ctx, r.protocols), method, req, reply, cc, opts...)
	r.recordMetrics(method, start, err)
	return FromStatus(err)
}

func (r *clientInterceptor) stream(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, streamer grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	start := time.Now()
	cs, err := streamer(withProtocolVersions(ctx, r.protocols), desc, cc, method, opts...)
	if err != nil {
		r.recordMetrics(method, start, err)
		return nil, FromStatus(err)
	}
	return &endNotifyingStream{ClientStream: cs, ended: func(err error) { r.recordMetrics(method, start, err) }, single: !desc.ServerStreams}, nil
}

func (r *clientInterceptor) recordMetrics(method string, start time.Time, err error) {
	if r.metrics == nil {
		return
	}
	code := codes.OK
	if err != nil && !errors.Is(err, io.EOF) {
		code = status.Code(err)
	}
	r.metrics.Call(method, code, time.Since(start))
}

// endNotifyingStream is a client stream that runs a callback exactly once when the call ends: on the first error from
// RecvMsg, or after the response of a call that has only one response. As gRPC requires, only one goroutine at a time
// may call RecvMsg.
type endNotifyingStream struct {
	grpc.ClientStream
	ended  func(error)
	single bool
}

func (s *endNotifyingStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if (err != nil || s.single) && s.ended != nil {
		s.ended(err)
		s.ended = nil
	}
	return FromStatus(err)
}

func (s *endNotifyingStream) SendMsg(m any) error { return FromStatus(s.ClientStream.SendMsg(m)) }
func (s *endNotifyingStream) CloseSend() error    { return FromStatus(s.ClientStream.CloseSend()) }

func (s *endNotifyingStream) Header() (metadata.MD, error) {
	md, err := s.ClientStream.Header()
	return md, FromStatus(err)
}
