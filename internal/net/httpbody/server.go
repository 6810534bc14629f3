package httpbody

import (
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/tidemill/tidemill/internal/net/rpc"
)

// # Slow clients
//
// Stalled clients could use up a node's open files. One server therefore limits every wait on every HTTP route, also for requests that are
// refused unread. The time that a handler takes is not limited.
//
//	the node waits for                                    limit
//	a body, or the message of a unary gRPC prediction     ten seconds, and one more for each 64 KiB that has arrived
//	an HTTP client to take the next 64 KiB of a response  30 s
//	any gRPC client to answer a ping                      30 s after its last data
//	the rest of a request's headers                       ten seconds from their first byte; two minutes with TLS
//	the next request, or a gRPC handshake                 two minutes, because clients open spare connections
//
// On the port for other nodes, a connection may stay idle for as long as it answers pings.

const (
	// idleTimeout limits the wait for a request. A client may open a spare connection and send its first request much later. A shorter
	// limit would fail requests that are sent just as the connection is closed.
	idleTimeout = rpc.IdleTimeout
	// headerTimeout limits the wait for a request's headers, from their first byte.
	headerTimeout = rpc.BodyGrace
	// A client must take each writeBytes of a response within writeTimeout. The time allows for the kernel, which accepts more
	// only after a third of a buffer of several megabytes has been sent.
	writeBytes   = 64 << 10
	writeTimeout = 30 * time.Second
)

// NewServer returns a server for h that disconnects a client which stalls, whatever h does with the request. The time that h itself
// takes is not limited. h must read bodies with Read.
func NewServer(h http.Handler) *http.Server {
	return &http.Server{
		Handler: withDeadlines(h), ReadHeaderTimeout: idleTimeout, IdleTimeout: idleTimeout,
		// These limits hold for the requests that the server refuses by itself. For all others, withDeadlines replaces them.
		ReadTimeout: idleTimeout + rpc.BodyGrace, WriteTimeout: writeTimeout,
		HTTP2: &http.HTTP2Config{WriteByteTimeout: writeTimeout},
		// The server's handler of "OPTIONS *" would bypass withDeadlines.
		DisableGeneralOptionsHandler: true,
	}
}

// Serve runs a server from NewServer on lis, with TLS if it has a configuration for that.
func Serve(hs *http.Server, lis net.Listener) error {
	if hs.TLSConfig != nil { // a spare connection has sent its handshake, so its first byte says nothing about a request
		return hs.ServeTLS(lis, "", "")
	}
	hs.ReadHeaderTimeout = headerTimeout
	return hs.Serve(spareConnListener{lis})
}

// spareConnListener accepts connections whose time for the first headers starts with their first byte. The server would count it from
// the connection's beginning.
type spareConnListener struct{ net.Listener }

func (l spareConnListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &spareConn{Conn: conn}, nil
}

type spareConn struct {
	net.Conn
	used bool // whether Read has been called
}

func (c *spareConn) Read(p []byte) (int, error) {
	if c.used {
		return c.Conn.Read(p)
	}
	c.used = true
	_ = c.SetReadDeadline(time.Now().Add(idleTimeout)) // if the connection is closed, the read fails too
	n, err := c.Conn.Read(p)
	if err == nil {
		err = c.SetReadDeadline(time.Now().Add(headerTimeout))
	}
	return n, err
}

// CloseWrite lets the server end a connection without a reset, which could destroy its response to an unread request.
func (c *spareConn) CloseWrite() error {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return nil
}

// withDeadlines limits the time for a body that h leaves unread, and for each part of the response. Errors of the deadlines are
// ignored, because they mean that the connection is closed.
func withDeadlines(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		switch {
		case r.ProtoMajor > 1: // a stream ends at its write deadline even if nothing is being written, and its unread body is dropped
			_ = control.SetWriteDeadline(time.Time{})
		case r.Body != http.NoBody: // the server reads an unread body before it responds
			_ = control.SetReadDeadline(time.Now().Add(rpc.BodyGrace))
		}
		h.ServeHTTP(&deadlineWriter{w, control}, r)
		_ = control.SetWriteDeadline(time.Now().Add(writeTimeout)) // for the buffered end of the response
	})
}

// deadlineWriter fails a write that the client does not take in time.
type deadlineWriter struct {
	http.ResponseWriter
	control *http.ResponseController
}

func (w *deadlineWriter) Write(p []byte) (written int, err error) {
	if len(p) == 0 {
		return w.ResponseWriter.Write(p)
	}
	for part := range slices.Chunk(p, writeBytes) {
		_ = w.control.SetWriteDeadline(time.Now().Add(writeTimeout))
		n, err := w.ResponseWriter.Write(part)
		written += n
		if err != nil {
			return written, err
		}
	}
	_ = w.control.SetWriteDeadline(time.Time{})
	return written, nil
}

// Unwrap lets an http.ResponseController reach the server's writer.
func (w *deadlineWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
