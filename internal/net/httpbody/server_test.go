package httpbody

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// pipeListener accepts the connections that are sent to it.
type pipeListener struct {
	conns chan net.Conn
	once  sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	if c, open := <-l.conns; open {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l *pipeListener) Close() error   { l.once.Do(func() { close(l.conns) }); return nil }
func (l *pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "test", Net: "pipe"} }

const largeResponse = 16 << 20

// serveOne serves one connection. It returns the client's end, and a channel that is closed when the server closes the other end.
func serveOne(t *testing.T) (net.Conn, chan struct{}) {
	hs := NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		held := NewRequestMemoryTracker(rpc.NewRequestMemoryLimiter(DefaultTotal))
		switch r.URL.Path {
		case "/read", "/slow":
			if _, err := Read(w, r, DefaultMax, &held); err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
			} else if r.URL.Path == "/slow" && retry.Sleep(r.Context(), time.Hour) {
				io.WriteString(w, "one ")
				retry.Sleep(r.Context(), time.Hour)
				io.WriteString(w, "two")
			}
		case "/large":
			w.Write(make([]byte, largeResponse))
		default:
			http.NotFound(w, r)
		}
	}))
	hs.Protocols = new(http.Protocols)
	hs.Protocols.SetHTTP1(true)
	hs.Protocols.SetUnencryptedHTTP2(true)
	client, server := net.Pipe()
	watched := &watchedConn{Conn: server, closed: make(chan struct{})}
	lis := &pipeListener{conns: make(chan net.Conn, 1)}
	lis.conns <- watched
	go Serve(hs, lis)
	t.Cleanup(func() {
		client.Close()
		hs.Close()
		retry.Sleep(context.Background(), time.Minute) // the server lingers after some errors
	})
	return client, watched.closed
}

type watchedConn struct {
	net.Conn
	closed chan struct{}
	once   sync.Once
}

func (c *watchedConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

func TestStalledClientsAreDisconnected(t *testing.T) {
	const head, body, headers = " HTTP/1.1\r\nHost: x\r\n", rpc.BodyGrace, idleTimeout
	const part, chunk = "Content-Length: 100\r\n\r\n{", "Transfer-Encoding: chunked\r\n\r\n1\r\n{\r\n"
	for name, c := range map[string]struct {
		sent   string
		reads  bool
		within time.Duration
	}{
		"small body":            {"POST /read" + head + part, true, body},
		"chunked body":          {"POST /read" + head + chunk, true, body},
		"refused encoding":      {"POST /read" + head + "Content-Encoding: br\r\n" + part, true, body},
		"malformed gzip":        {"POST /read" + head + "Content-Encoding: gzip\r\n" + part + strings.Repeat(" ", 20), true, body},
		"unread body":           {"POST /unknown" + head + part, true, body},
		"unread chunks":         {"GET /unknown" + head + chunk, true, body},
		"expected body":         {"POST /read" + head + "Expect: 100-continue\r\n" + part, true, body},
		"OPTIONS *":             {"OPTIONS *" + head + part, true, body},
		"unknown expectation":   {"POST /read" + head + "Expect: more\r\n" + part, true, headers + body},
		"nothing":               {"", true, headers},
		"half of the headers":   {"GET /" + head, true, headerTimeout},
		"half of the next ones": {"GET /" + head + "\r\nGET /" + head, true, headerTimeout},
		"idle":                  {"GET /" + head + "\r\n", true, headers},
		"unread response":       {"GET /large" + head + "\r\n", false, writeTimeout},
		"unread short answer":   {"GET /" + head + "\r\n", false, writeTimeout},
		"unread refusal":        {"this is no request\r\n\r\n", false, writeTimeout},
		"unread HTTP/2":         {"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", false, writeTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, closed := serveOne(t)
				go io.WriteString(client, c.sent)
				if c.reads {
					go io.Copy(io.Discard, client)
				}
				select {
				case <-closed:
				case <-time.After(c.within + 2*time.Second):
					t.Errorf("the connection is open after %v", c.within)
				}
			})
		})
	}
}

// forBothProtocols calls f with a client of HTTP/1 and with one of HTTP/2.
func forBothProtocols(t *testing.T, f func(t *testing.T, c *http.Client, closed chan struct{})) {
	for _, two := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			conn, closed := serveOne(t)
			transport := &http.Transport{Protocols: new(http.Protocols), DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}
			transport.Protocols.SetHTTP1(!two)
			transport.Protocols.SetUnencryptedHTTP2(two)
			f(t, &http.Client{Transport: transport}, closed)
		})
	}
}

func TestSlowHandlersAndSteadyClientsAreServed(t *testing.T) {
	forBothProtocols(t, func(t *testing.T, c *http.Client, _ chan struct{}) {
		retry.Sleep(t.Context(), idleTimeout-time.Second) // the connection is a spare one
		for _, body := range []string{"", "{}"} {
			resp, err := c.Post("http://x/slow", "", strings.NewReader(body))
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(resp.Body); string(got) != "one two" || err != nil {
				t.Errorf("%s, body %q: %q, %v", resp.Proto, body, got, err)
			}
			resp.Body.Close()
		}
		resp, err := c.Get("http://x/large")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		for read := 0; read < largeResponse; read += rpc.BodyRate {
			if _, err := io.CopyN(io.Discard, resp.Body, rpc.BodyRate); err != nil {
				t.Fatalf("%s, after %d bytes: %v", resp.Proto, read, err)
			}
			retry.Sleep(t.Context(), time.Second)
		}
	})
}

func TestUnreadResponsesEnd(t *testing.T) {
	forBothProtocols(t, func(t *testing.T, c *http.Client, closed chan struct{}) {
		resp, err := c.Get("http://x/large")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		select {
		case <-closed:
		case <-time.After(writeTimeout + idleTimeout + 5*time.Second):
			t.Errorf("%s: the connection is still open", resp.Proto)
		}
	})
}
