// Package launchtest starts nodes with package launch, and ends them when their test ends.
package launchtest

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/node"
)

// readyTimeout limits the wait for a node. It is only a safety net, and no test result depends on its value.
const readyTimeout = 2 * time.Minute

// Start runs a node in this process, and waits until it is ready. Unless cfg has a logger, the node's warnings go to
// the test's output. The test may stop the node early. It fails if the node ends with an error.
func Start(t testing.TB, cfg node.Config) *launch.InProcessNode {
	t.Helper()
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	n, err := launch.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Stop(); err != nil {
			t.Errorf("the node ended with: %v", err)
		}
	})
	WaitReady(t, n)
	return n
}

// StartChild starts a node's process, and does not wait until it is ready. The process is killed when the test ends. If
// the test has failed, the end of the node's log is logged.
func StartChild(t testing.TB, c launch.Command) *launch.ChildNode {
	t.Helper()
	n, err := launch.StartChild(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		n.Kill()
		if t.Failed() {
			t.Logf("last output of the node in %s:\n%s", c.DataDir, n.Tail(60))
		}
	})
	return n
}

// WaitReady waits until a node of either kind is ready. It fails the test if the node does not start.
func WaitReady(t testing.TB, n interface{ Ready(context.Context) error }) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), readyTimeout)
	defer cancel()
	if err := n.Ready(ctx); err != nil {
		t.Fatal(err)
	}
}
