package rpc

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill/internal/net/owner"
)

// tokenKey is the metadata key under which a call carries the token of the port; see package owner.
const tokenKey = "tidemill-token"

// PortToken returns the token of the port that an incoming call carries, or "".
func PortToken(ctx context.Context) string {
	if sent := metadata.ValueFromIncomingContext(ctx, tokenKey); len(sent) > 0 {
		return sent[0]
	}
	return ""
}

// greetingCredentials are the credentials of a server in plain text that tells callers where its token is.
type greetingCredentials struct {
	credentials.TransportCredentials
	port *owner.Port
}

func (c greetingCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, err := c.port.Answer(conn)
	if err != nil {
		return nil, nil, io.EOF // gRPC closes the connection, and logs every other error
	}
	return c.TransportCredentials.ServerHandshake(conn)
}

// tokenSender dials a port, and adds the token of the newest connection to each call.
type tokenSender struct {
	caller owner.Caller
	ticket atomic.Pointer[owner.Ticket]
}

func (s *tokenSender) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, t, err := s.caller.Dial(ctx, owner.DialTCP, addr)
	s.ticket.Store(&t)
	return conn, err
}

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (s *tokenSender) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	if t := s.ticket.Load(); t != nil && t.Token != "" {
		return map[string]string{tokenKey: t.Token}, nil
	}
	return nil, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (*tokenSender) RequireTransportSecurity() bool { return false }

// WithOwnerToken returns a connection whose calls carry the port's token if this user can read it. It is for connections that a
// program has opened with gRPC itself, and returns those of Dial unchanged.
func WithOwnerToken(conn grpc.ClientConnInterface) grpc.ClientConnInterface {
	c, ok := conn.(*grpc.ClientConn)
	if !ok || strings.HasPrefix(c.Target(), targetPrefix) {
		return conn
	}
	target := c.Target()
	return foreignConn{c, grpc.PerRPCCredentials(&tokenFinder{addr: target[strings.LastIndex(target, "/")+1:]})}
}

// foreignConn adds an option to each call.
type foreignConn struct {
	conn   *grpc.ClientConn
	option grpc.CallOption
}

func (c foreignConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	return c.conn.Invoke(ctx, method, args, reply, append(opts, c.option)...)
}

func (c foreignConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return c.conn.NewStream(ctx, desc, method, append(opts, c.option)...)
}

// tokenFinder asks a port on loopback for its token before a call in plain text, unless the last one still holds.
type tokenFinder struct {
	tokenSender
	addr string
}

// findTimeout limits the wait for a port's greeting.
const findTimeout = 20 * time.Second

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (f *tokenFinder) GetRequestMetadata(ctx context.Context, uri ...string) (map[string]string, error) {
	info, _ := credentials.RequestInfoFromContext(ctx)
	if host, _, _ := net.SplitHostPort(f.addr); !IsLoopbackHost(host) || info.AuthInfo == nil || info.AuthInfo.AuthType() != "insecure" {
		return nil, nil
	}
	if t := f.ticket.Load(); t == nil || !t.Current() {
		ctx, cancel := context.WithTimeout(ctx, findTimeout)
		defer cancel()
		if conn, err := f.dial(ctx, f.addr); err == nil {
			conn.Close()
		} else if errors.Is(err, owner.ErrSilent) {
			return nil, status.Error(codes.Unavailable, unresponsive)
		}
	}
	return f.tokenSender.GetRequestMetadata(ctx, uri...)
}
