package doctor

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/topicctl"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/refusals"
)

// A refused append is reported in the same words through the data directory and through a node's address.
func TestRefusedAppendsAreReported(t *testing.T) {
	dir := t.TempDir()
	n := launchtest.Start(t, node.Config{DataDir: dir, Stream: "127.0.0.1:0", HTTP: "127.0.0.1:0"})
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.Info().HTTP+"/v1/topics/t/rows", strings.NewReader("{broken\n"))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/x-ndjson")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	findings := func(p connect.Target) []Finding {
		read := func(ctx context.Context) ([]refusals.Count, error) { return topicctl.Refusals(ctx, &p) }
		e := &checker{cfg: Config{RPC: p.Server, Refusals: read, Now: time.Now}, running: p.Server == ""}
		e.checkRefusedAppends(t.Context())
		return e.found
	}
	var want []Finding
	proctest.Until(t, time.Minute, "a warning of the append", func() bool {
		want = findings(connect.Target{DataDir: dir})
		return len(want) == 1 && want[0].Status == Warn
	})
	if got := findings(connect.Target{DataDir: t.TempDir(), Server: n.Info().RPC}); !slices.Equal(got, want) {
		t.Errorf("the node reports %+v, want %+v", got, want)
	}
}
