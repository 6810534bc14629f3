package node

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/net/access"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/system/ram"
)

// profileStatus returns the status of a request for a profile. header holds alternating names and values. If the request is refused,
// profileStatus checks that all other paths of the route are refused in the same way.
func profileStatus(t *testing.T, h http.Handler, state *tls.ConnectionState, header ...string) int {
	t.Helper()
	get := func(name string) int {
		r := httptest.NewRequest(http.MethodGet, "http://localhost:8501"+profileRoute+name, nil)
		for i := 0; i < len(header); i += 2 {
			r.Header.Set(header[i], header[i+1])
		}
		if host := r.Header.Get("Host"); host != "" {
			r.Host = host
		}
		r.TLS = state
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Code
	}
	status := get("goroutine")
	if status == http.StatusOK {
		return status
	}
	for _, name := range []string{"", "heap", "allocs", "cmdline", "profile?seconds=1", "symbol", "trace"} {
		if got := get(name); got != status {
			t.Errorf("%v: %q has the status %d, and goroutine has %d", header, name, got, status)
		}
	}
	return status
}

// Without tokens and certificates, only programs on the node's machine get profiles, even if predictions are open to all.
func TestProfilesWithoutCredentials(t *testing.T) {
	cfg := Config{OpenPredictions: true, Origins: []string{"*"}, Hosts: []string{"ml.example"}}
	h, lines := appendHandler(t, cfg, loopback)
	if code := profileStatus(t, h, nil); code != http.StatusOK {
		t.Errorf("a local program: %d", code)
	}
	for _, header := range [][]string{{"Origin", "https://shop.example"}, {"Host", "ml.example"}, {"X-Forwarded-For", "192.0.2.1"}, {"Via", "1.1 proxy"}} {
		if code := profileStatus(t, h, nil, header...); code != http.StatusForbidden {
			t.Errorf("%v: %d", header, code)
		}
	}
	if len(lines) == 0 {
		t.Error("the refusals are not in the audit log")
	}
	for _, ip := range []net.IP{net.IPv4zero, net.IPv6unspecified, net.IPv4(192, 0, 2, 1)} {
		if h, _ := appendHandler(t, cfg, ip); profileStatus(t, h, nil) != http.StatusForbidden {
			t.Errorf("a port at %v serves profiles", ip)
		}
	}
}

func writeAccessFile(t *testing.T, rules string) string {
	file := filepath.Join(t.TempDir(), "access.jsonl")
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestProfilesByToken(t *testing.T) {
	file := writeAccessFile(t, `{"name": "ops", "token": "`+access.Hash("ops")+`", "may": ["profile"]}
{"name": "shop", "token": "`+access.Hash("shop")+`", "topics": ["*"], "may": ["probe", "describe", "predict", "watch", "produce", "read"]}
{"name": "all", "topics": ["*"], "may": ["probe", "describe", "predict", "watch", "produce"]}`)
	for _, ip := range []net.IP{loopback, net.IPv4zero} {
		h, _ := appendHandler(t, Config{Access: file}, ip)
		for token, want := range map[string]int{"ops": 200, "shop": 403, "other": 401, "": 401} {
			if code := profileStatus(t, h, nil, "Authorization", "Bearer "+token); code != want {
				t.Errorf("token %q at %v: %d, want %d", token, ip, code, want)
			}
		}
	}
	if _, err := access.Parse([]byte(`{"name": "all", "may": ["profile"]}`)); err == nil {
		t.Error("a rule opens profiles to all clients")
	}
}

// With certificates, only the role admin gets profiles. If the node has an access file too, the certificate needs a rule.
func TestProfilesByCertificate(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []rpc.CertConfig{{}, {Name: "shop", Rights: []string{"manage:*", "predict:*"}}} {
		c.Dir = dir
		if _, err := rpc.MakeCerts(c); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ rules, allowed string }{
		{"", "admin"},
		{`{"name": "admins", "certificate": "admin", "may": ["watch"]}`, "none"},
		{`{"name": "admins", "certificate": "admin", "may": ["profile"]}`, "admin"},
	} {
		cfg := Config{Security: secured(dir, rpc.NodeCert), OpenPredictions: true}
		if c.rules != "" {
			cfg.Access = writeAccessFile(t, c.rules)
		}
		h, _ := appendHandler(t, cfg, loopback)
		for _, cert := range []string{"admin", "client", "shop", "trainer", rpc.NodeCert, ""} {
			state := &tls.ConnectionState{}
			if cert != "" {
				pair, err := tls.LoadX509KeyPair(secured(dir, cert).Cert, secured(dir, cert).Key)
				if err != nil {
					t.Fatal(err)
				}
				state.PeerCertificates = []*x509.Certificate{pair.Leaf}
				state.VerifiedChains = [][]*x509.Certificate{state.PeerCertificates}
			}
			if code := profileStatus(t, h, state); (code == http.StatusOK) != (cert == c.allowed) {
				t.Errorf("certificate %q with the rules %q: %d", cert, c.rules, code)
			}
		}
	}
}

// Nodes with and without the role serving give profiles on their HTTP port, but not their command line. A request for a memory profile
// resumes the sampling.
func TestProfilesOfARunningNode(t *testing.T) {
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for _, roles := range [][]string{{RoleStream}, {RoleStream, RoleServing}} {
		n, _ := start(t, localConfig(t, roles...))
		ram.StopAllocationProfile()
		for name, want := range map[string]string{
			"": "goroutine", "heap?debug=1": "heap profile:", "goroutine?debug=1": "(*Node).Run", "symbol": "num_symbols",
			"trace?seconds=0.01": "go 1.", "cmdline": "is not served",
		} {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.Info().HTTP+profileRoute+name, nil)
			if err != nil {
				t.Fatal(err)
			}
			resp, err := web.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if err != nil || !strings.Contains(string(body), want) {
				t.Errorf("%v, %q: %d %.200q, %v", roles, name, resp.StatusCode, body, err)
			}
		}
		if ram.ResumeAllocationProfile() {
			t.Errorf("%v: the sampling has not resumed", roles)
		}
	}
}
