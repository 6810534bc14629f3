package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// Without gossip, the session leases announce each node's protocol versions. A node of the next version joins. A node
// two versions away stops with an error that names both versions, and the running nodes are unaffected.
func TestProtocolsWithoutGossip(t *testing.T) {
	first, _ := start(t, localConfig(t, RoleStream, RoleTrainer))
	beside := func(p tidemill.Protocols) Config {
		cfg := localConfig(t, RoleWorker)
		cfg.Gossip, cfg.HTTP, cfg.StreamURL = "-", "-", first.Info().Stream
		store := t.TempDir() // use a copy, because the first node's process owns the cluster's store
		if err := os.CopyFS(store, os.DirFS(filepath.Join(first.cfg.DataDir, "store"))); err != nil {
			t.Fatal(err)
		}
		cfg.StoreURL = "file://" + filepath.ToSlash(store)
		cfg.Protocols = p
		return cfg
	}
	start(t, beside(tidemill.Protocols{Min: 1, Max: 2}))
	err := refusal(t, beside(tidemill.Protocols{Min: 3, Max: 4}))
	if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "and this node 3-4") || !strings.Contains(err.Error(), "speaks protocol version 2") {
		t.Errorf("it ended with: %v", err)
	}
	if err := refusal(t, beside(tidemill.Protocols{Min: 2, Max: 1})); !errors.Is(err, tidemill.ErrInvalid) {
		t.Error(err)
	}
	if first.Jobs() == nil {
		t.Error("the node that was there before has stopped")
	}
}

// A node refuses to listen in plain text on a non-loopback address, unless that is explicitly allowed.
func TestPublicNeedsCertificates(t *testing.T) {
	for _, set := range []func(*Config, string){
		func(c *Config, a string) { c.GRPC = a }, func(c *Config, a string) { c.HTTP = a }, func(c *Config, a string) { c.RPC = a },
		func(c *Config, a string) { c.Gossip = a }, func(c *Config, a string) { c.Stream = a },
	} {
		for _, addr := range []string{"0.0.0.0:0", "[::]:0", ":0", "10.1.2.3:0"} {
			cfg := localConfig(t)
			set(&cfg, addr)
			if _, err := New(cfg); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "--insecure") {
				t.Errorf("%s: %v", addr, err)
			}
			cfg.Security.Insecure = true
			if _, err := New(cfg); err != nil {
				t.Errorf("%s with --insecure: %v", addr, err)
			}
		}
	}
}
