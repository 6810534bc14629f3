package e2e

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/testrun"
)

// A stream node that restarts on an empty directory exits. The other nodes continue once it is back with the right
// directory.
func TestEmptyStreamAtTheOldAddress(t *testing.T) {
	testrun.Slow(t, "nodes wait for their stream to come back")
	right := t.TempDir()
	cfg := node.Config{Roles: []string{node.RoleStream}, Gossip: "127.0.0.1:0", Stream: "127.0.0.1:0"}
	stream := launch(t, right, cfg)
	cfg.Gossip, cfg.Stream = stream.Info().Gossip, strings.TrimPrefix(stream.Info().Stream, "nats://")
	others := start(t, t.TempDir(), node.Config{
		Roles: []string{node.RoleTrainer, node.RolePS, node.RoleWorker}, Gossip: "127.0.0.1:0", Join: []string{cfg.Gossip},
	})
	yaml, csv := power(t, 400)
	others.produce("power", 1, csv)
	others.submit(parse(t, yaml, func(s *tidemill.Spec) { s.Train.UntilEnd = false }))
	others.until("the rows are trained", func() bool { return others.status("power").Examples == 400 })
	stream.stop()

	wrong := cfg
	wrong.DataDir, wrong.RPC, wrong.GRPC, wrong.HTTP = t.TempDir(), stream.Info().RPC, "-", "-"
	n, err := node.New(wrong)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if err := n.Run(ctx); !errors.Is(err, tidemill.ErrConflict) || !strings.Contains(err.Error(), "--begin-anew") {
		t.Fatalf("an empty stream at the old address: %v", err)
	}

	cfg.RPC = stream.Info().RPC
	launch(t, right, cfg)
	others.until("the others lead again", func() bool { tr := others.Jobs(); return tr != nil && tr.Leads() })
	others.until("the job is there", func() bool {
		sctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		st, err := others.Jobs().Status(sctx, "power")
		return err == nil && st.Examples == 400
	})
}
