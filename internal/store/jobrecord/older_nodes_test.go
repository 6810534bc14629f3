package jobrecord

import (
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

func TestOlderNodesAreRemembered(t *testing.T) {
	member := func(id string, format int) wire.SessionLeaseValue {
		return wire.SessionLeaseValue{Session: wire.Session{Member: tidemill.Member{ID: id}}, TopicFormat: format}
	}
	const older, current = 0, wire.TopicFormat
	var nodes OlderNodes
	for _, c := range []struct {
		what    string
		minutes int64
		leases  []wire.SessionLeaseValue
		want    int
	}{
		{"all are current", 0, []wire.SessionLeaseValue{member("node-a-01", current)}, 0},
		{"two older nodes join", 1, []wire.SessionLeaseValue{member("node-b-01", older), member("node-c-01", older)}, 2},
		{"they run for long", 60, []wire.SessionLeaseValue{member("node-b-02", older), member("node-c-01", older)}, 2},
		{"the stream restarts", 61, nil, 2},
		{"an older lease outlives its upgrade", 61, []wire.SessionLeaseValue{member("node-b-02", older), member("node-b-03", current)}, 2},
		{"one is upgraded", 62, []wire.SessionLeaseValue{member("node-b-03", current)}, 1},
		{"the other may still return", 70, nil, 1},
		{"it is given up", 71, nil, 0},
	} {
		if nodes = nodes.Step(c.leases, time.Unix(1e9+60*c.minutes, 0)); len(nodes) != c.want {
			t.Fatalf("%s: %v", c.what, nodes)
		}
	}
}
