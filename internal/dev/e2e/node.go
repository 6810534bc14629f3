package e2e

import (
	"cmp"
	"context"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/node"
)

// System is a node under test. Its methods fail the test on an error.
type System struct {
	*launch.InProcessNode
	T      *testing.T
	Ctx    context.Context // ends when Stop is called or the test ends
	cancel context.CancelFunc
}

// Start runs a node in a data directory, and waits until it leads. cfg holds the settings specific to the test.
func Start(t *testing.T, dir string, cfg node.Config) *System {
	t.Helper()
	s := StartWithoutWaiting(t, dir, cfg)
	s.AwaitLeadership()
	return s
}

// StartWithoutWaiting is like Start, but does not wait until the node leads. The node has an HTTP port only if cfg gives one.
func StartWithoutWaiting(t *testing.T, dir string, cfg node.Config) *System {
	t.Helper()
	cfg.DataDir = dir
	cfg.HTTP = cmp.Or(cfg.HTTP, "-")
	s := &System{InProcessNode: launchtest.Start(t, cfg), T: t}
	s.Ctx, s.cancel = context.WithCancel(t.Context())
	return s
}

// AwaitLeadership waits until the node's trainer leads.
func (s *System) AwaitLeadership() {
	s.T.Helper()
	ctx, cancel := context.WithTimeout(s.Ctx, WaitTimeout)
	defer cancel()
	if _, err := s.Leader(ctx); err != nil {
		s.T.Fatal(err)
	}
}

// Stop stops the node and waits for it. It may be called more than once. If the node ended with an error, the test
// fails when it ends.
func (s *System) Stop() {
	s.cancel()
	_ = s.InProcessNode.Stop() // launchtest reports the error
}

// StartExpectingError starts a node that must not run, and returns the error with which it ends.
func StartExpectingError(t *testing.T, cfg node.Config) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), WaitTimeout)
	defer cancel()
	return launch.WithRunningNode(ctx, cfg, func(ctx context.Context, _ *launch.InProcessNode) error {
		<-ctx.Done()
		return nil
	})
}

// WaitTimeout limits every wait. It is only a safety net, and no test result depends on its value.
const WaitTimeout = 2 * time.Minute

// Until checks its condition after pauses of a tenth of the time that it has waited, within these bounds. A short wait
// then ends promptly, and a long one uses little CPU time.
const (
	leastPause = 3 * time.Millisecond
	mostPause  = 50 * time.Millisecond
)

// Until waits for a condition.
func (s *System) Until(what string, holds func() bool) {
	s.T.Helper()
	began := time.Now()
	for !holds() {
		waited := time.Since(began)
		if waited > WaitTimeout {
			s.T.Fatalf("waited %v for: %s", WaitTimeout, what)
		}
		<-time.After(min(max(waited/10, leastPause), mostPause))
	}
}
