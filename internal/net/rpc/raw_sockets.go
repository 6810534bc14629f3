package rpc

import (
	"context"
	"net"

	"google.golang.org/grpc/credentials"

	"github.com/tidemill/tidemill/internal/system/rawsocket"
)

// rawSocketCredentials puts package rawsocket below other credentials. A dialer or a listener could do so too, but gRPC would then
// see no TCP connection, and not set its timeout.
type rawSocketCredentials struct {
	credentials.TransportCredentials
}

func (c rawSocketCredentials) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return c.TransportCredentials.ClientHandshake(ctx, authority, rawsocket.Wrap(conn))
}

func (c rawSocketCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return c.TransportCredentials.ServerHandshake(rawsocket.Wrap(conn))
}

func (c rawSocketCredentials) Clone() credentials.TransportCredentials {
	return rawSocketCredentials{c.TransportCredentials.Clone()}
}
