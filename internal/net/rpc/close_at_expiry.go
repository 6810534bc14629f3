package rpc

import (
	"net"
	"time"

	"google.golang.org/grpc/credentials"
)

// expiringCredentials are server credentials that close a connection when the client's certificate expires. Connections
// and streams between nodes last for months, and TLS checks a certificate only in the handshake. A client with a renewed
// certificate reconnects and repeats its calls.
type expiringCredentials struct {
	credentials.TransportCredentials
}

func (e expiringCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := e.TransportCredentials.ServerHandshake(raw)
	tlsInfo, ok := info.(credentials.TLSInfo)
	if err != nil || !ok || len(tlsInfo.State.PeerCertificates) == 0 {
		return conn, info, err
	}
	left := time.Until(tlsInfo.State.PeerCertificates[0].NotAfter)
	return &expiringConn{conn, time.AfterFunc(left, func() { _ = conn.Close() })}, info, nil
}

func (e expiringCredentials) Clone() credentials.TransportCredentials {
	return expiringCredentials{e.TransportCredentials.Clone()}
}

// expiringConn is a connection that a timer closes.
type expiringConn struct {
	net.Conn
	expiry *time.Timer
}

func (c *expiringConn) Close() error {
	c.expiry.Stop()
	return c.Conn.Close()
}
