package bench

import (
	"testing"

	"github.com/tidemill/tidemill/internal/node"
)

// All ports of a fleet must differ, because two processes cannot listen on the same port.
func TestAFleetsPortsDiffer(t *testing.T) {
	f, err := newFleet("tidemill", t.TempDir(), 1, map[string]int{
		node.RoleStream: 1, node.RoleTrainer: 10, node.RolePS: 10, node.RoleWorker: 10, node.RoleServing: 10,
	}, false)
	if err != nil {
		t.Fatal(err)
	}
	defer f.close()
	taken := map[string]string{}
	for _, s := range f.nodes {
		for _, addr := range []string{s.rpc.Inside, s.gossip.Inside, s.stream.Inside, s.grpc.Inside} {
			if other := taken[addr]; other != "" && addr != "" {
				t.Errorf("%s and %s both have %s", other, s.name, addr)
			}
			taken[addr] = s.name
		}
	}
}
