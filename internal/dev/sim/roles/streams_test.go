package roles

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/ps"
)

// streamingConn is a worker's connection to a parameter server whose pulls and pushes use gRPC streams in memory.
type streamingConn struct{ psConn }

// Exchanges implements wire.RemotePS.
func (w streamingConn) Exchanges(ctx context.Context, busy func() bool) wire.Exchanger {
	lis := bufconn.Listen(32 << 10)
	srv := rpc.NewServer(rpc.ServerConfig{Authorize: func(context.Context, string) error { return nil }})
	ps.Register(srv, w.to.ps)
	conn, err := rpc.Dial("ps:1", rpc.ClientConfig{Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }})
	if err != nil {
		panic(err)
	}
	go func() { _ = srv.Serve(lis) }()
	go func() {
		select {
		case <-ctx.Done():
		case <-w.to.ctx.Done():
		}
		srv.Stop()
		<-ctx.Done()
		conn.Close()
	}()
	return faultyExchanger{w.psConn, ps.NewClient(faultyStreams{conn, w.psConn}).(wire.RemotePS).Exchanges(ctx, busy)}
}

// faultyExchanger adds the cluster's injected errors to an Exchanger.
type faultyExchanger struct {
	psConn
	streams wire.Exchanger
}

func (e faultyExchanger) Pull(ctx context.Context, req *wire.PullRequest, into *wire.PullReply) error {
	return e.Exchange(ctx, nil, req, into)
}

func (e faultyExchanger) Push(ctx context.Context, req *wire.PushRequest) error {
	return e.Exchange(ctx, []*wire.PushRequest{req}, nil, nil)
}

func (e faultyExchanger) Exchange(ctx context.Context, pushes []*wire.PushRequest, pull *wire.PullRequest, into *wire.PullReply) (err error) {
	if len(pushes) > 0 {
		err = e.c.inject.next("push")
	}
	if err == nil && pull != nil {
		err = e.c.inject.pull(pull.Header)
	}
	if err != nil {
		return err
	}
	return e.streams.Exchange(ctx, pushes, pull, into)
}

// faultyStreams is a connection whose streams delay their messages, stall and break.
type faultyStreams struct {
	grpc.ClientConnInterface
	conn psConn
}

func (f faultyStreams) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := f.ClientConnInterface.NewStream(ctx, desc, method, opts...)
	return faultyExchangeStream{s, f.conn}, err
}

type faultyExchangeStream struct {
	grpc.ClientStream
	conn psConn
}

// transit lets the time of a message pass, and returns an error if the stream breaks instead.
func (s faultyExchangeStream) transit() error {
	c, ctx := s.conn.c, s.Context()
	retry.Sleep(ctx, c.delay())
	if c.lost() { // a stall, which may outlast a lease
		retry.Sleep(ctx, 200*c.delay())
	}
	if !c.lost() && !s.conn.from.dead.Load() {
		return nil
	}
	if c.coinFlip() {
		retry.Sleep(ctx, callTimeout)
	}
	return status.Error(codes.Unavailable, "the stream broke")
}

// SendMsg may break the stream before the server has the request, or while it works on it.
func (s faultyExchangeStream) SendMsg(m any) error {
	if err := s.transit(); err != nil {
		return err
	}
	if err := s.ClientStream.SendMsg(m); err != nil || !s.conn.c.lost() {
		return err
	}
	retry.Sleep(s.Context(), time.Millisecond)
	return status.Error(codes.Unavailable, "the stream broke")
}

func (s faultyExchangeStream) RecvMsg(m any) error {
	if err := s.ClientStream.RecvMsg(m); err != nil {
		return err
	}
	return s.transit()
}
