package rpc

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
)

// handshakeLoggingCredentials are server credentials that log failed handshakes.
type handshakeLoggingCredentials struct {
	credentials.TransportCredentials
	refusals *refusalLogger
}

func (w *handshakeLoggingCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c, info, err := w.TransportCredentials.ServerHandshake(conn)
	if err != nil {
		w.refusals.logRefusal(err)
	}
	return c, info, err
}

func (w *handshakeLoggingCredentials) Clone() credentials.TransportCredentials {
	return &handshakeLoggingCredentials{w.TransportCredentials.Clone(), w.refusals}
}

// refusalLogger logs why connections were refused. It logs each reason at most once a minute, so that a client that keeps
// retrying cannot fill the disk.
type refusalLogger struct {
	logger *slog.Logger

	mu       sync.Mutex
	loggedAt map[string]time.Time // time at which each reason was last logged
}

const (
	logAgainAfter = time.Minute
	maxReasons    = 64
)

func newRefusalLogger(l *slog.Logger) *refusalLogger {
	if l == nil {
		l = slog.New(slog.DiscardHandler)
	}
	return &refusalLogger{logger: l, loggedAt: map[string]time.Time{}}
}

func (r *refusalLogger) logRefusal(err error) {
	if errors.Is(err, io.EOF) {
		return // the peer only checked whether the port is open
	}
	why := explainHandshakeError(err)
	if why == "" {
		why = redactAddresses(err.Error())
	}
	now := time.Now()
	r.mu.Lock()
	last, known := r.loggedAt[why]
	quiet := known && now.Sub(last) < logAgainAfter
	if !quiet {
		if len(r.loggedAt) >= maxReasons {
			clear(r.loggedAt)
		}
		r.loggedAt[why] = now
	}
	r.mu.Unlock()
	if !quiet {
		r.logger.Warn("a connection was refused in its TLS handshake", "why", why)
	}
}
