package versions

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/quality/history"
)

// Each call of the History service gives the leader's own answer, on the leader and on a node that forwards it.
func TestHistoryCallsOnEveryNode(t *testing.T) {
	s := e2e.Start(t, t.TempDir(), node.Config{Gossip: "127.0.0.1:0", Stream: "127.0.0.1:0"})
	yaml, csv := e2e.PowerExampleJobAndRows(t, 3000)
	doc := e2e.Parse(t, yaml, nil)
	model := doc.Spec.Model
	s.Produce(doc.Spec.Stream.Topic, 1, csv)
	s.Submit(doc)
	s.Finish(model)
	_, longer := e2e.PowerExampleJobAndRows(t, 4500) // the first 3000 rows are already in the topic, and the others stay unseen
	s.Produce(doc.Spec.Stream.Topic, 1, longer)
	worker := e2e.StartWithoutWaiting(t, t.TempDir(), node.Config{Gossip: "127.0.0.1:0", Join: []string{s.Info().Gossip}, Roles: []string{node.RoleWorker}})

	encode := func(v any, err error) string {
		t.Helper()
		if m, ok := v.(*history.Matters); ok && m != nil {
			m.At = min(m.At, 1) // each call measures anew
		}
		data, merr := json.Marshal(v)
		if err != nil || merr != nil {
			t.Fatal(err, merr)
		}
		return string(data)
	}
	for _, n := range []*e2e.System{s, worker} {
		conn, err := rpc.Dial(n.Info().RPC, rpc.ClientConfig{Protocols: node.SupportedProtocolVersions()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		c := history.NewClient(conn)
		for name, calls := range map[string][2]func() (any, error){
			"judged":  {func() (any, error) { return s.Judge().History(s.Ctx, model, 0, 0) }, func() (any, error) { return c.Judged(s.Ctx, model, 0, 0) }},
			"learned": {func() (any, error) { return s.Jobs().LearningCurve(s.Ctx, model) }, func() (any, error) { return c.Learned(s.Ctx, model) }},
			"matters": {func() (any, error) { return s.Judge().Importance(s.Ctx, model) }, func() (any, error) { return c.Matters(s.Ctx, model) }},
			"rivals":  {func() (any, error) { return s.Judge().Contenders(s.Ctx, model) }, func() (any, error) { return c.Rivals(s.Ctx, model) }},
		} {
			local, remote := calls[0], calls[1]
			var want, got string
			s.Until("the judge makes no decision between the calls", func() bool {
				want, got = encode(local()), encode(remote())
				return want == encode(local())
			})
			if got != want {
				t.Errorf("%s: the client gets\n%s\nthe node has\n%s", name, got, want)
			}
		}
		if e, err := c.Curves(s.Ctx, model); err != nil || e.Rows == 0 {
			t.Errorf("curves: %+v, %v", e, err)
		}
		if _, err := c.Rivals(s.Ctx, "other"); !errors.Is(err, tidemill.ErrNotFound) {
			t.Errorf("rivals of an unknown model: %v", err)
		}
	}
}
