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
	"github.com/tidemill/tidemill/trainer/link"
)

// Each typed call of the History service gives the same answer as the equivalent untyped command, on the leader and on
// a node that forwards it.
func TestHistoryCallsEqualTheirVerbs(t *testing.T) {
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
		c := history.NewClient(conn, nil) // without a Commander, the client cannot fall back to untyped commands
		for verb, typed := range map[string]func() string{
			history.VerbJudged:  func() string { return encode(c.Judged(s.Ctx, model, 0, 0)) },
			history.VerbLearned: func() string { return encode(c.Learned(s.Ctx, model)) },
			history.VerbMatters: func() string { return encode(c.Matters(s.Ctx, model)) },
			history.VerbRivals:  func() string { return encode(c.Rivals(s.Ctx, model)) },
		} {
			untyped := func() string {
				data, err := link.NewCommander(conn).Command(s.Ctx, model, verb, map[string]string{"model": model})
				return encode(json.RawMessage(data), err)
			}
			var want, got string
			s.Until("the judge makes no decision between the calls", func() bool {
				want, got = untyped(), typed()
				return want == untyped()
			})
			if got != want {
				t.Errorf("%s: the typed call gives\n%s\nthe verb gives\n%s", verb, got, want)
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
