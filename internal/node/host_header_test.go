package node

import (
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/tidemill/tidemill/internal/net/access"
)

// A web site that uses DNS rebinding to reach a node on loopback cannot read anything from it.
func TestHosts(t *testing.T) {
	loopback, public := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 8501}, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 8501}
	inner := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	browser := http.Header{"User-Agent": {"curl"}, "Accept-Language": {""}}
	for _, c := range []struct {
		n          *Node
		lis        net.Addr
		host, path string
		header     http.Header
		answers    bool
	}{
		{&Node{}, loopback, "127.0.0.1:8501", "/", nil, true},
		{&Node{}, loopback, "localhost:9000", "/page/state", browser, true},
		{&Node{}, loopback, "[::1]:8501", "/page/state", browser, true},
		{&Node{}, loopback, "::1", "/", nil, true},
		{&Node{}, loopback, "ml.localhost", "/", nil, true},
		{&Node{}, loopback, "attacker.example", "/", nil, false},
		{&Node{}, loopback, "attacker.example:8501", "/page/state", nil, false},
		{&Node{}, loopback, "127.0.0.1.attacker.example", "/page/versions/m", nil, false},
		{&Node{}, loopback, "localhost.attacker.example", "/page/versions/m", nil, false},
		{&Node{}, loopback, "", "/", nil, false},
		{&Node{}, loopback, "attacker.example", "/v2/models/m/infer", browser, false},
		{&Node{}, loopback, "attacker.example", "/metrics", http.Header{"User-Agent": {"Mozilla/5.0"}}, false},
		{&Node{}, loopback, "attacker.example", "/v1/models", http.Header{"Origin": {"http://attacker.example"}}, false},
		{&Node{}, loopback, "host.docker.internal:8501", "/v2/models/m/infer", http.Header{"User-Agent": {"python-requests/2"}}, true},
		{&Node{cfg: Config{Hosts: []string{"ml.example"}}}, loopback, "ML.example", "/", browser, true},
		{&Node{cfg: Config{Hosts: []string{"ml.example"}}}, loopback, "ml.example:443", "/", browser, true},
		{&Node{cfg: Config{Hosts: []string{"ml.example"}}}, loopback, "attacker.example", "/", nil, false},
		{&Node{}, public, "attacker.example", "/page/state", browser, true},
		{&Node{access: new(access.File)}, loopback, "attacker.example", "/page/state", browser, true},
	} {
		r := httptest.NewRequest(http.MethodGet, "http://x"+c.path, nil)
		r.Host = c.host
		for k, v := range c.header {
			r.Header[k] = v
		}
		w := httptest.NewRecorder()
		c.n.checkHostHeader(inner, c.lis).ServeHTTP(w, r)
		if got := w.Code == http.StatusOK; got != c.answers {
			t.Errorf("%s of %q on %s, %v: %d", c.path, c.host, c.lis, c.header, w.Code)
		}
	}
	if validateHostNames([]string{"ml.example", "10.0.0.1:80"}) != nil || validateHostNames([]string{"http://ml.example"}) == nil || validateHostNames([]string{""}) == nil {
		t.Error("names of hosts are not checked")
	}
}
