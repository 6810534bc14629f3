package streams

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
)

// A stream node that restarts on an empty directory exits. The other nodes continue once it is back with the right
// directory.
func TestEmptyStreamAtTheOldAddress(t *testing.T) {
	testrun.SkipUnlessSlow(t, "nodes wait for their stream to come back")
	right := t.TempDir()
	cfg := node.Config{Roles: []string{node.RoleStream}, Gossip: "127.0.0.1:0", Stream: "127.0.0.1:0"}
	stream := e2e.StartWithoutWaiting(t, right, cfg)
	cfg.Gossip, cfg.Stream = stream.Info().Gossip, strings.TrimPrefix(stream.Info().Stream, "nats://")
	others := e2e.Start(t, t.TempDir(), node.Config{
		Roles: []string{node.RoleTrainer, node.RolePS, node.RoleWorker}, Gossip: "127.0.0.1:0", Join: []string{cfg.Gossip},
	})
	yaml, csv := e2e.PowerExampleJobAndRows(t, 400)
	others.Produce("power", 1, csv)
	others.Submit(e2e.Parse(t, yaml, func(s *tidemill.Spec) { s.Train.UntilEnd = false }))
	others.Until("the rows are trained", func() bool { return others.Status("power").Examples == 400 })
	stream.Stop()

	wrong := cfg
	wrong.DataDir, wrong.RPC, wrong.GRPC, wrong.HTTP = t.TempDir(), stream.Info().RPC, "-", "-"
	if err := e2e.StartExpectingError(t, wrong); !errors.Is(err, tidemill.ErrConflict) || !strings.Contains(err.Error(), "--begin-anew") {
		t.Fatalf("an empty stream at the old address: %v", err)
	}

	cfg.RPC = stream.Info().RPC
	e2e.StartWithoutWaiting(t, right, cfg)
	others.AwaitLeadership()
	others.Until("the job is there", func() bool {
		sctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		st, err := others.Jobs().Status(sctx, "power")
		return err == nil && st.Examples == 400
	})
}
