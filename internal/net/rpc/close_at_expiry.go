package rpc

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
)

// Every port closes a connection when the client's certificate expires. Connections can last for months, and TLS checks a
// certificate only in the handshake. A client with a renewed certificate reconnects and repeats its calls.

// PeerExpiry returns the time at which the peer's certificate, or one that it depends on, expires. It returns the zero
// time if the peer has no verified certificate.
func PeerExpiry(state tls.ConnectionState) time.Time {
	var latest time.Time
	for _, chain := range state.VerifiedChains {
		end := chain[0].NotAfter
		for _, issuer := range chain[1:] {
			if issuer.NotAfter.Before(end) {
				end = issuer.NotAfter
			}
		}
		if end.After(latest) {
			latest = end
		}
	}
	return latest
}

// CloseHTTPAtExpiry returns a function for http.Server.ConnState that closes each connection at its PeerExpiry.
func CloseHTTPAtExpiry() func(net.Conn, http.ConnState) {
	var timers sync.Map // the *time.Timer of each open connection that has a certificate
	return func(conn net.Conn, state http.ConnState) {
		timer, watched := timers.Load(conn)
		secured, isTLS := conn.(*tls.Conn)
		switch {
		case watched && (state == http.StateClosed || state == http.StateHijacked):
			timer.(*time.Timer).Stop()
			timers.Delete(conn)
		case !watched && isTLS && state == http.StateActive: // the handshake is over
			if end := PeerExpiry(secured.ConnectionState()); !end.IsZero() {
				timers.Store(conn, time.AfterFunc(time.Until(end), func() { _ = conn.Close() }))
			}
		}
	}
}

// expiringCredentials are the credentials of a gRPC server that closes each connection at its PeerExpiry.
type expiringCredentials struct {
	credentials.TransportCredentials
}

func (e expiringCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := e.TransportCredentials.ServerHandshake(raw)
	tlsInfo, ok := info.(credentials.TLSInfo)
	if err != nil || !ok || len(tlsInfo.State.VerifiedChains) == 0 {
		return conn, info, err
	}
	left := time.Until(PeerExpiry(tlsInfo.State))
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
