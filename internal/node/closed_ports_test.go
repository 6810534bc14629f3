package node

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/owner"
	"github.com/tidemill/tidemill/trainer/control"
)

func plainConn(t *testing.T, addr string) *grpc.ClientConn {
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

func TestPortsAdmitOnlyTheOwner(t *testing.T) {
	rules := filepath.Join(t.TempDir(), "access.jsonl")
	os.WriteFile(rules, nil, 0o600)
	key := []byte("0123456789abcdef")
	for name, c := range map[string]struct {
		insecure        bool
		access          string
		open, keyAdmits bool
	}{
		"default":             {},
		"access":              {access: rules},
		"insecure":            {insecure: true, open: true, keyAdmits: true},
		"insecure and access": {insecure: true, access: rules, keyAdmits: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := localConfig(t, RoleStream, RoleTrainer)
			cfg.Security.Insecure, cfg.Access, cfg.GossipKey = c.insecure, c.access, key
			n, _ := start(t, cfg)

			for token, want := range map[string]bool{"": c.open, owner.SharedToken(key): c.keyAdmits} {
				nc, err := nats.Connect(n.Info().Stream, nats.Token(token), nats.Timeout(patience))
				nc.Close()
				if (err == nil) != want {
					t.Errorf("the stream answers the token %q with: %v", token, err)
				}
			}
			nc, err := broker.Dial(t.Context(), n.Info().Stream, broker.DialConfig{})
			nc.Close()
			if err != nil {
				t.Errorf("the stream refuses the owner: %v", err)
			}

			conn := plainConn(t, n.Info().RPC)
			if _, err := control.NewClient(conn, "").List(t.Context()); err != nil && !errors.Is(err, tidemill.ErrNotReady) {
				t.Errorf("the owner's own connection is refused: %v", err)
			}
			for method := range n.rolesByMethod().Allow {
				if c.open && method != jobsAPI+"List" {
					continue
				}
				err := conn.Invoke(t.Context(), method, &emptypb.Empty{}, &emptypb.Empty{})
				if (status.Code(err) == codes.PermissionDenied) == c.open {
					t.Errorf("%s without a token: %v", method, err)
				}
			}
		})
	}
}

// A restart gives the stream's host new tokens.
func TestMemberFollowsARestartedStream(t *testing.T) {
	cfg := localConfig(t, RoleStream)
	host, stop := start(t, cfg)
	joining := localConfig(t, RolePS)
	joining.Join = []string{host.Info().Gossip}
	member, _ := start(t, joining)
	nc, err := member.newStreamConn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	back := nc.StatusChanged(nats.CONNECTED)
	stop()
	if _, err := os.Stat(filepath.Join(cfg.DataDir, owner.FileName)); err == nil {
		t.Error("a stopped node has left its tokens")
	}
	cfg.Gossip, cfg.Stream = host.Info().Gossip, strings.TrimPrefix(host.Info().Stream, "nats://")
	start(t, cfg)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	select {
	case <-back:
	case <-ctx.Done():
		t.Error("the member has not connected again")
	}
}

func TestStoredValuesNeedTheOwner(t *testing.T) {
	cfg := localConfig(t, RoleStream)
	n, _ := start(t, cfg)
	text, _ := os.ReadFile(filepath.Join(cfg.DataDir, owner.FileName))
	_, line, _ := strings.Cut(string(text), "\nhttp ")
	for _, c := range []struct {
		token, via string
		isOwner    bool
	}{
		{isOwner: runtime.GOOS == "linux"},
		{via: "proxy"},
		{via: "proxy", token: "wrong"},
		{via: "proxy", token: strings.Fields(line)[0], isOwner: true},
	} {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.Info().HTTP+signInRoute, nil)
		req.Header.Set("Via", c.via)
		req.SetBasicAuth("anyone", c.token)
		resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if (resp.StatusCode == http.StatusSeeOther) != c.isOwner {
			t.Errorf("%+v: %s", c, resp.Status)
		}
	}
	if err := n.mayReadTopic(t.Context(), "customers"); !errors.Is(err, tidemill.ErrDenied) {
		t.Errorf("an unknown caller may read a topic: %v", err)
	}
}

func TestUnsafeSettingsAreRefused(t *testing.T) {
	for advice, change := range map[string]func(*Config){
		"registry_password_file": func(c *Config) { c.Registry = "http://svc:hunter2@127.0.0.1:9" },
		"--gossip-key": func(c *Config) {
			c.Security.Insecure, c.Access, c.Join = true, "access.jsonl", []string{net.JoinHostPort("node-1", "7946")}
		},
	} {
		cfg := localConfig(t)
		change(&cfg)
		if _, err := New(cfg); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), advice) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("want the advice %s, got: %v", advice, err)
		}
	}
}
