package node

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/access"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/stream/topics/topicspb"
)

// appendPort returns a function that posts a row to the HTTP handler of a node whose port is nominally at ip, and
// returns the status. header holds alternating names and values.
func appendPort(t *testing.T, cfg Config, ip net.IP) (post func(topic string, state *tls.ConnectionState, header ...string) int, lines auditLog) {
	h, lines := appendHandler(t, cfg, ip)
	return func(topic string, state *tls.ConnectionState, header ...string) int {
		r := httptest.NewRequest(http.MethodPost, "http://localhost:8501/v1/topics/"+topic+"/rows", strings.NewReader(`{"a":1}`))
		r.Header.Set("Content-Type", "application/json")
		for i := 0; i < len(header); i += 2 {
			r.Header.Set(header[i], header[i+1])
		}
		r.TLS = state
		if r.Header.Get("Host") != "" {
			r.Host = r.Header.Get("Host")
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Code
	}, lines
}

func appendHandler(t *testing.T, cfg Config, ip net.IP) (http.Handler, auditLog) {
	lines, log := newAuditLog()
	n := &Node{cfg: cfg, log: log, stream: mem.New(mem.Config{})}
	n.metrics = newMetrics(prometheus.NewRegistry(), n)
	t.Cleanup(func() { n.stream.Close() })
	if err := n.loadAccessRules(); err != nil {
		t.Fatal(err)
	}
	n.setUpAppendRoute(&net.TCPAddr{IP: ip})
	return n.withCallerCredentials(n.router(nil)), lines
}

var loopback = net.IPv4(127, 0, 0, 1)

// Without tokens and certificates, only programs on the node's machine may append, even if predictions are open to all.
func TestAppendsWithoutCredentials(t *testing.T) {
	cfg := Config{OpenPredictions: true, Origins: []string{"*"}, Hosts: []string{"ml.example"}}
	post, _ := appendPort(t, cfg, loopback)
	if code := post("t", nil); code != http.StatusOK {
		t.Errorf("a local program: %d", code)
	}
	for _, header := range [][]string{{"Origin", "https://shop.example"}, {"Host", "ml.example"}, {"X-Forwarded-For", "192.0.2.1"}, {"Via", "1.1 proxy"}} {
		if code := post("t", nil, header...); code != http.StatusForbidden {
			t.Errorf("%v: %d", header, code)
		}
	}
	for _, ip := range []net.IP{net.IPv4zero, net.IPv6unspecified, net.IPv4(192, 0, 2, 1)} {
		if post, _ := appendPort(t, cfg, ip); post("t", nil) != http.StatusForbidden {
			t.Errorf("a port at %v accepts rows", ip)
		}
	}
}

func TestAppendsByToken(t *testing.T) {
	file := filepath.Join(t.TempDir(), "access.jsonl")
	rules := `{"name": "old", "token": "` + access.Hash("old") + `", "may": ["probe", "describe", "predict", "watch"]}
{"name": "shop", "token": "` + access.Hash("shop") + `", "models": ["bank"], "topics": ["shop-*"], "may": ["predict", "produce"]}
{"name": "all", "may": ["predict"]}
{"name": "open", "topics": ["open"], "may": ["produce"]}`
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	post, _ := appendPort(t, Config{Access: file}, loopback)
	for _, c := range []struct {
		token, topic string
		want         int
	}{{"old", "shop-a", 403}, {"shop", "shop-a", 200}, {"shop", "bank", 403}, {"", "shop-a", 401}, {"other", "shop-a", 401}, {"", "open", 200}} {
		if code := post(c.topic, nil, "Authorization", "Bearer "+c.token); code != c.want {
			t.Errorf("token %q, topic %s: %d, want %d", c.token, c.topic, code, c.want)
		}
	}
	for _, rule := range []string{`{"name": "a", "may": ["produce"]}`, `{"name": "a", "topics": ["t"], "may": ["predict"]}`} {
		if _, err := access.Parse([]byte(rule)); err == nil {
			t.Errorf("%s is accepted", rule)
		}
	}
}

func TestAppendsByCertificate(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []rpc.CertConfig{{}, {Name: "shop", Rights: []string{"produce:shop-*", "predict:*"}}} {
		c.Dir = dir
		if _, err := rpc.MakeCerts(c); err != nil {
			t.Fatal(err)
		}
	}
	post, _ := appendPort(t, Config{Security: secured(dir, rpc.NodeCert), OpenPredictions: true}, loopback)
	for _, c := range []struct {
		cert, topic string
		want        int
	}{{"admin", "bank", 200}, {"shop", "shop-a", 200}, {"shop", "bank", 403}, {"client", "shop-a", 403}, {"", "shop-a", 403}} {
		state := &tls.ConnectionState{}
		if c.cert != "" {
			pair, err := tls.LoadX509KeyPair(secured(dir, c.cert).Cert, secured(dir, c.cert).Key)
			if err != nil {
				t.Fatal(err)
			}
			state.PeerCertificates = []*x509.Certificate{pair.Leaf}
			state.VerifiedChains = [][]*x509.Certificate{state.PeerCertificates}
		}
		if code := post(c.topic, state); code != c.want {
			t.Errorf("certificate %q, topic %s: %d, want %d", c.cert, c.topic, code, c.want)
		}
	}
}

func TestAppendsAreAudited(t *testing.T) {
	post, lines := appendPort(t, Config{}, loopback)
	post("sales", nil)
	lines.expect(t, "an append", map[string]string{"verb": "produce", "topic": "sales", "outcome": "done"})
	post("sales", nil, "Via", "1.1 proxy")
	lines.expect(t, "a refusal", map[string]string{"topic": "sales", "outcome": "refused"})
}

func TestRefusedCallsAreCounted(t *testing.T) {
	n, reg := &Node{log: slog.New(slog.DiscardHandler)}, prometheus.NewRegistry()
	n.metrics = &metrics{refusals: newRefusalMetrics(reg)}
	for i := range 2 * maxDeniedTopics {
		n.countFailedAppend(fmt.Sprint("x", i), tidemill.ErrDenied)
	}
	for _, c := range []rpc.FinishedCall{
		{Method: topicsAPI + "Produce", Request: &topicspb.Rows{Input: &topicspb.Input{Topic: "t"}}, Err: tidemill.ErrInvalid},
		{Method: topicsAPI + "Append", Request: &topicspb.Batch{Topic: "t"}, Err: tidemill.ErrFull},
		{Method: topicsAPI + "Append", Request: &topicspb.Batch{Topic: "t"}, Err: tidemill.ErrConflict},
		{Method: topicsAPI + "Append", Request: &topicspb.Batch{Topic: "t"}},
		{Method: topicsAPI + "Describe", Request: &topicspb.TopicRequest{Topic: "t"}, Err: tidemill.ErrNotFound},
	} {
		n.finishGRPCCall(t.Context(), c)
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, m := range families[0].GetMetric() {
		got[m.GetLabel()[0].GetValue()+" "+m.GetLabel()[1].GetValue()] = m.GetCounter().GetValue()
	}
	if len(got) != maxDeniedTopics+3 || got["denied "] != maxDeniedTopics || got["malformed t"] != 1 || got["full t"] != 1 {
		t.Errorf("counts %v", got)
	}
}

func TestAnswersToSendersOfCloudEvents(t *testing.T) {
	h, _ := appendHandler(t, Config{}, loopback)
	for _, c := range []struct {
		method, header, value string
		hasBody               bool
		allowedOrigin         string
	}{
		{http.MethodPost, "Content-Type", "application/cloudevents+json", false, ""},
		{http.MethodPost, "ce-specversion", "1.0", false, ""},
		{http.MethodPost, "Content-Type", "application/json", true, ""},
		{http.MethodOptions, "WebHook-Request-Origin", "events.example", false, "events.example"},
	} {
		r := httptest.NewRequest(c.method, "http://localhost/v1/topics/t/rows", strings.NewReader(`{"id":"a"}`))
		r.Header.Set(c.header, c.value)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != http.StatusOK || (w.Body.Len() > 0) != c.hasBody || w.Header().Get("WebHook-Allowed-Origin") != c.allowedOrigin {
			t.Errorf("%+v: %d %v %s", c, w.Code, w.Header(), w.Body)
		}
	}
}
