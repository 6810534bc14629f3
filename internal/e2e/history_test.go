package e2e

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/history"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/trainer/link"
)

// Each typed call of the History service gives the same answer as the equivalent untyped command, on the leader and on
// a node that forwards it.
func TestHistoryCallsEqualTheirVerbs(t *testing.T) {
	s := start(t, t.TempDir(), node.Config{Gossip: "127.0.0.1:0", Stream: "127.0.0.1:0"})
	yaml, csv := power(t, 3000)
	doc := parse(t, yaml, nil)
	model := doc.Spec.Model
	s.produce(doc.Spec.Stream.Topic, 1, csv)
	s.submit(doc)
	s.finish(model)
	_, longer := power(t, 4500) // the first 3000 rows are already in the topic, and the others stay unseen
	s.produce(doc.Spec.Stream.Topic, 1, longer)
	worker := launch(t, t.TempDir(), node.Config{Gossip: "127.0.0.1:0", Join: []string{s.Info().Gossip}, Roles: []string{node.RoleWorker}})

	encode := func(v any, err error) string {
		t.Helper()
		data, merr := json.Marshal(v)
		if err != nil || merr != nil {
			t.Fatal(err, merr)
		}
		return string(data)
	}
	for _, n := range []*system{s, worker} {
		conn, err := rpc.Dial(n.Info().RPC, rpc.ClientConfig{Protocols: node.DefaultProtocols()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		c := history.NewClient(conn, nil) // without a Commander, the client cannot fall back to untyped commands
		for verb, typed := range map[string]func() string{
			history.VerbJudged:  func() string { return encode(c.Judged(s.ctx, model, 0, 0)) },
			history.VerbLearned: func() string { return encode(c.Learned(s.ctx, model)) },
			history.VerbMatters: func() string { return encode(c.Matters(s.ctx, model)) },
			history.VerbRivals:  func() string { return encode(c.Rivals(s.ctx, model)) },
		} {
			untyped := func() string {
				data, err := link.NewCommander(conn).Command(s.ctx, model, verb, map[string]string{"model": model})
				return encode(json.RawMessage(data), err)
			}
			var want, got string
			s.until("the judge makes no decision between the calls", func() bool {
				want, got = untyped(), typed()
				return want == untyped()
			})
			if got != want {
				t.Errorf("%s: the typed call gives\n%s\nthe verb gives\n%s", verb, got, want)
			}
		}
		if e, err := c.Curves(s.ctx, model); err != nil || e.Rows == 0 {
			t.Errorf("curves: %+v, %v", e, err)
		}
		if _, err := c.Rivals(s.ctx, "other"); !errors.Is(err, tidemill.ErrNotFound) {
			t.Errorf("rivals of an unknown model: %v", err)
		}
	}
}
