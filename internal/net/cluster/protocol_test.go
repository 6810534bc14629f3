package cluster

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

func speaking(cfg Config, low, high int) Config {
	cfg.Member.Protocols = tidemill.Protocols{Min: low, Max: high}
	return cfg
}

// Nodes one protocol version apart form a cluster. A node that is incompatible with any member stops with an error that
// names both versions, and never appears as a member.
func TestProtocolsAtJoin(t *testing.T) {
	t.Parallel()
	old := start(t, speaking(config("old"), 1, 1))
	next := start(t, speaking(config("next", old.Addr()), 1, 2))
	sees(t, old.Cluster, "next old")
	sees(t, next.Cluster, "next old")

	// The new node is compatible with the seed, but not with the other member.
	c, err := New(speaking(config("newest", next.Addr()), 2, 3))
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- c.Run(t.Context()) }()
	select {
	case err = <-done:
	case <-time.After(patience):
		t.Fatal("it goes on trying")
	}
	if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "node old speaks protocol version 1 and this node 2-3") {
		t.Errorf("it ended with: %v", err)
	}

	// Once the last old node has left, the new node can join.
	old.stop()
	sees(t, next.Cluster, "next")
	newest := start(t, speaking(config("newest-2", next.Addr()), 2, 3))
	sees(t, newest.Cluster, "newest-2 next")
	sees(t, next.Cluster, "newest-2 next")
}
