package node

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// Requests and their predictions appear in the log topic, under the id that the client gave.
func TestRequestsAreLogged(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, RoleStream, RoleServing)
	cfg.Models, cfg.RequestLog, cfg.RequestShare = []string{"m"}, "asked", 1
	n, _ := start(t, cfg)
	if err := snapshot.WriteVersion(t.Context(), n.Bucket(), predicttest.RandomVersionFiles(t, "m", 1)); err != nil {
		t.Fatal(err)
	}
	chain, err := registry.ChampionChain(n.Bucket(), "m")
	if err == nil {
		err = registry.AppendChampion(t.Context(), chain, tidemill.Champion{Model: "m", Seq: 1, Version: 1, Kind: "gate", By: "gate", Why: "test"})
	}
	if err != nil {
		t.Fatal(err)
	}
	until(t, "a version serves", func() bool { return n.Serving().Live("m") == 1 })
	resp, err := http.Post("http://"+n.Info().HTTP+"/v2/models/m/infer", "application/json", strings.NewReader(strings.Replace(oneRow, "{", `{"id":"order-7",`, 1)))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	http.DefaultClient.CloseIdleConnections()
	topic, err := n.Stream().Open(t.Context(), "asked")
	if err != nil {
		t.Fatal(err)
	}
	defer topic.Close()
	r, err := topic.Reader(t.Context(), 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	b, err := r.Next(ctx, 10)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Rows.Release()
	text := func(column int) string { return b.Rows.Column(column).(*array.String).Value(0) }
	if b.Rows.NumRows() != 1 || text(1) != "m" || text(3) != "order-7" || !strings.HasPrefix(text(5), "0.") || text(6) != `{"price":1.5,"count":3,"city":"x","flag":true}` {
		t.Errorf("%v", b.Rows)
	}
}
