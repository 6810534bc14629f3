package node

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

func TestMain(m *testing.M) {
	testrun.ReduceTestCost()
	// A gossip probe in progress outlives memberlist's Shutdown by up to eight probe intervals.
	probe := goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode")
	goleak.VerifyTestMain(proctest.GoroutineExitWaiter{M: m, Ignore: []goleak.Option{probe}}, probe)
}

// patience is an upper limit on waiting. No test's result depends on its exact value.
const patience = 2 * time.Minute

// localConfig returns a configuration that uses free loopback ports.
func localConfig(t *testing.T, roles ...string) Config {
	return Config{ServePoll: 100 * time.Millisecond,
		DataDir: filepath.Join(t.TempDir(), "data"), Roles: roles,
		GRPC: "127.0.0.1:0", HTTP: "127.0.0.1:0", RPC: "127.0.0.1:0", Gossip: "127.0.0.1:0", Stream: "127.0.0.1:0",
		Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
}

// secured returns the rpc.TransportSecurity for the named certificate in a directory written by MakeCerts.
func secured(dir, name string) rpc.TransportSecurity {
	return rpc.TransportSecurity{Cert: filepath.Join(dir, name+".pem"), Key: filepath.Join(dir, name+"-key.pem"), CA: filepath.Join(dir, "ca.pem")}
}

// start starts a node and waits until it is ready. The node runs until the test ends or stop is called.
func start(t *testing.T, cfg Config) (n *Node, stop func()) {
	t.Helper()
	n, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	stop, ready := launch(t, n)
	if !ready() {
		t.FailNow()
	}
	return n, stop
}

// launch is like start, but does not wait. The returned ready function waits, and may be called from any goroutine.
func launch(t *testing.T, n *Node) (stop func(), ready func() bool) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("the node ended with: %v", err)
		}
	})
	t.Cleanup(stop)
	return stop, func() bool {
		select {
		case <-n.Ready():
			return true
		case err := <-done:
			done <- nil
			t.Errorf("the node did not start: %v", err)
		case <-time.After(patience):
			t.Error("the node did not start in time")
		}
		return false
	}
}

// refusal runs a node that must fail to start, and returns its error.
func refusal(t *testing.T, cfg Config) error {
	t.Helper()
	n, err := New(cfg)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	select {
	case err = <-done:
	case <-n.Ready():
		cancel()
		<-done
		t.Fatal("the node started")
	}
	if err == nil {
		t.Fatal("the node did not start and did not say why")
	}
	return err
}
