package node

import (
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// response holds the parts of an HTTP response that the tests check.
type response struct {
	code, version int // status code and major HTTP version
	header        http.Header
	last          bool // whether the server closes the connection
}

func doRequest(t *testing.T, c *http.Client, method, url string, header map[string]string) response {
	t.Helper()
	req, err := http.NewRequest(method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	for k, v := range header {
		req.Header.Set(k, v)
	}
	resp, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		t.Fatal(err)
	}
	return response{resp.StatusCode, resp.ProtoMajor, resp.Header, resp.Close}
}

// Responses carry CORS headers only for the origins that the operator has listed, and for none by default.
func TestPagesOfOtherOrigins(t *testing.T) {
	const shop, other = "https://shop.example", "https://other.example"
	preflight := map[string]string{"Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": "authorization,content-type"}
	for _, origins := range [][]string{nil, {shop}, {"*"}} {
		cfg := localConfig(t)
		cfg.Origins = origins
		n, _ := start(t, cfg)
		url := "http://" + n.Info().HTTP
		client := &http.Client{Transport: &http.Transport{}}
		for _, origin := range []string{shop, other} {
			allowed := len(origins) > 0 && (origins[0] == "*" || origins[0] == origin)
			preflight["Origin"] = origin
			for _, r := range []response{
				doRequest(t, client, http.MethodGet, url+"/v2/health/live", map[string]string{"Origin": origin}),
				doRequest(t, client, http.MethodOptions, url+"/v2/models/m/infer", preflight),
			} {
				if got := r.header.Get("Access-Control-Allow-Origin"); (got == origin || got == "*") != allowed || r.header.Get("Access-Control-Allow-Credentials") != "" {
					t.Errorf("origins %v, a page of %s: %v", origins, origin, r)
				}
			}
		}
		if r := doRequest(t, client, http.MethodGet, url+"/metrics", map[string]string{"Origin": shop}); r.header.Get("Access-Control-Allow-Origin") != "" {
			t.Error("other pages may read the metrics")
		}
		client.CloseIdleConnections()
	}
	for _, bad := range []string{"shop.example", "https://shop.example/", "https://shop.example/page", "ftp://shop.example", ""} {
		if err := validateCORSOrigins([]string{bad}); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

// Without TLS the port speaks HTTP/1.1, and HTTP/2 to clients with prior knowledge. A connection past its maximum age
// is closed after the next response.
func TestVersionsOfHTTPAndAge(t *testing.T) {
	for _, age := range []time.Duration{0, time.Nanosecond} {
		cfg := localConfig(t)
		cfg.MaxConnectionAge = age
		n, _ := start(t, cfg)
		for _, second := range []bool{false, true} {
			p := new(http.Protocols)
			p.SetHTTP1(!second)
			p.SetUnencryptedHTTP2(second)
			client := &http.Client{Transport: &http.Transport{Protocols: p}}
			r := doRequest(t, client, http.MethodGet, "http://"+n.Info().HTTP+"/v2/health/live", nil)
			if r.code != http.StatusOK || (r.version == 2) != second {
				t.Errorf("%d by HTTP/%d", r.code, r.version)
			}
			if !second && r.last != (age > 0) {
				t.Errorf("age %v: the connection ends: %v", age, r.last)
			}
			client.CloseIdleConnections()
		}
	}
}

// At /, browsers get the web page and KServe's client gets its protocol's response.
func TestFront(t *testing.T) {
	n, _ := start(t, localConfig(t))
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	for accept, want := range map[string]string{"text/html,*/*;q=0.8": "text/html", "": "text/html", "*/*": "application/json"} {
		header := map[string]string{}
		if accept != "" {
			header["Accept"] = accept
		}
		r := doRequest(t, client, http.MethodGet, "http://"+n.Info().HTTP+"/", header)
		if got := r.header.Get("Content-Type"); r.code != http.StatusOK || !strings.HasPrefix(got, want) {
			t.Errorf("Accept %q: %d, %s", accept, r.code, got)
		}
	}
}

// oneConn is a listener with one connection.
type oneConn struct {
	conns chan net.Conn
	once  sync.Once
}

func (l *oneConn) Accept() (net.Conn, error) {
	if c, open := <-l.conns; open {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l *oneConn) Close() error   { l.once.Do(func() { close(l.conns) }); return nil }
func (l *oneConn) Addr() net.Addr { return &net.UnixAddr{Name: "test", Net: "pipe"} }

// The server abandons a request whose header arrives byte by byte or never ends.
func TestHeadsWithoutEnd(t *testing.T) {
	for name, c := range map[string]struct {
		header string // header text that is sent repeatedly
		pause  time.Duration
		want   string // expected prefix of the response
	}{
		"slow": {"x", 10 * time.Second, ""},
		"long": {"X-More: " + strings.Repeat("x", 1000) + "\r\n", 0, "HTTP/1.1 431"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				hs := webServer(http.NotFoundHandler(), false)
				client, server := net.Pipe()
				lis := &oneConn{conns: make(chan net.Conn, 1)}
				lis.conns <- server
				served := make(chan error)
				go func() { served <- hs.Serve(lis) }()
				answer := make(chan string)
				go func() {
					b, _ := io.ReadAll(client) // read until the server closes the connection
					answer <- string(b)
				}()
				began := time.Now()
				_, err := io.WriteString(client, "GET / HTTP/1.1\r\nHost: x\r\n")
				for sent := 0; err == nil && sent < 1000; sent++ {
					_, err = io.WriteString(client, c.header)
					retry.Sleep(t.Context(), c.pause)
				}
				if err == nil || time.Since(began) > 3*time.Minute {
					t.Errorf("after %v the server still reads: %v", time.Since(began), err)
				}
				client.Close()
				if got := <-answer; !strings.HasPrefix(got, c.want) {
					t.Errorf("it answers %.100q, want %q", got, c.want)
				}
				hs.Close()
				if err := <-served; !errors.Is(err, http.ErrServerClosed) {
					t.Error(err)
				}
			})
		})
	}
}
