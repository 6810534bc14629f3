package versions

import (
	"errors"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/trainer/trainerpb"
)

// The verbs that the previous release sends get their answers, from the leader and from a node that forwards them.
func TestCommandsOfThePreviousRelease(t *testing.T) {
	s := e2e.Start(t, t.TempDir(), node.Config{Gossip: "127.0.0.1:0", Stream: "127.0.0.1:0"})
	yaml, csv := e2e.PowerExampleJobAndRows(t, 3000)
	s.Produce("power", 1, csv)
	s.Submit(e2e.Parse(t, yaml, nil))
	s.Finish("power")
	worker := e2e.StartWithoutWaiting(t, t.TempDir(), node.Config{Gossip: "127.0.0.1:0", Join: []string{s.Info().Gossip}, Roles: []string{node.RoleWorker}})
	for _, n := range []*e2e.System{s, worker} {
		conn := must(rpc.Dial(n.Info().RPC, rpc.ClientConfig{Protocols: node.SupportedProtocolVersions()}))
		t.Cleanup(func() { _ = conn.Close() })
		for _, c := range []struct {
			verb, version string
			want          string // part of the answer; "" if the command is invalid
		}{
			{"jobs", "", `[{"job":"power"`},
			{"members", "", `"roles":`},
			{"spec", "", `model: power`},
			{"versions", "", `"version":1,`},
			{"explain", "1", `"decisions":[`},
			{"promote", "2", `"kind":"promote"`},
			{"rollback", "1", `"by":"ann"`},
			{"label", "1", `{"canary":1}`},
			{"label", "champion", ""},
			{"pause", "", ""},
		} {
			args := map[string]string{"model": "power", "version": c.version, "name": "canary", "why": "a try"}
			reply, err := trainerpb.NewTrainerClient(conn).Command(s.Ctx, &trainerpb.CommandRequest{Job: "power", Verb: c.verb, Args: args, By: "ann"})
			if errors.Is(err, tidemill.ErrInvalid) != (c.want == "") || !strings.Contains(string(reply.GetJson()), c.want) {
				t.Errorf("%s %s: %s, %v", c.verb, c.version, reply.GetJson(), err)
			}
		}
	}
}
