package node

import (
	"errors"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

// With TLS, a worker lets its callers read topics, and immediately refuses the changes that the stream would not accept
// from it.
func TestAWorkerChangesNoTopic(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if _, err := rpc.MakeCerts(rpc.CertConfig{Dir: dir}); err != nil {
		t.Fatal(err)
	}
	nodes := map[string]*Node{}
	for _, role := range []string{RoleStream, RoleWorker} {
		cfg := localConfig(t, role)
		cfg.Security, cfg.GossipKey = secured(dir, role), []byte("0123456789abcdef")
		if role != RoleStream {
			cfg.Join = []string{nodes[RoleStream].Info().Gossip}
		}
		nodes[role], _ = start(t, cfg)
	}
	ctx, schema := t.Context(), arrow.NewSchema([]arrow.Field{{Name: "x", Type: arrow.PrimitiveTypes.Int64}}, nil)
	made, err := nodes[RoleStream].permissionCheckedStream().Create(ctx, "rows", 1, schema)
	if err != nil {
		t.Fatal(err)
	}
	defer made.Close()
	offered := nodes[RoleWorker].permissionCheckedStream()
	topic, err := offered.Open(ctx, "rows")
	if err != nil {
		t.Fatal(err)
	}
	defer topic.Close()
	_, create := offered.Create(ctx, "more", 1, schema)
	_, add := topic.Append(ctx, 0, nil, "")
	for what, err := range map[string]error{"create": create, "append": add, "evolve": topic.Evolve(ctx, schema), "delete": offered.Delete(ctx, "rows")} {
		if !errors.Is(err, tidemill.ErrDenied) {
			t.Errorf("%s: %v, want a refusal", what, err)
		}
	}
}
