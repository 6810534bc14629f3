package versions_test

import (
	"context"
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
)

// The addresses of the node against which the examples run.
var rpcAddress, httpAddress string

func TestMain(m *testing.M) {
	testrun.ReduceTestCost()
	goleak.VerifyTestMain(proctest.GoroutineExitWaiter{M: withExampleNode{m}})
}

// withExampleNode runs the tests beside a node for the examples, which cannot start one themselves.
type withExampleNode struct{ m *testing.M }

// Run implements goleak.TestingM.
func (w withExampleNode) Run() (code int) {
	dir, err := os.MkdirTemp("", "tidemill-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	err = launch.WithRunningNode(context.Background(), node.Config{DataDir: dir, GRPC: "-"}, func(ctx context.Context, n *launch.InProcessNode) error {
		if _, err := n.Leader(ctx); err != nil {
			return err
		}
		rpcAddress, httpAddress = n.Info().RPC, n.Info().HTTP
		post(ctx, httpAddress, "/v1/topics/clicks/rows", clicks(300))
		code = w.m.Run()
		return nil
	})
	if err != nil {
		panic(err)
	}
	return code
}
