package cli_test

import (
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/jobctl"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// A node's load counts only running jobs, and work on a node that has left is ignored.
func TestNodes(t *testing.T) {
	rate := 1500.0
	members := []wire.Session{
		{Member: tidemill.Member{ID: "a", Addr: "10.0.0.1:7947"}, Roles: []string{"worker", "ps"}, Version: "0.9", Unreached: []string{"b"}},
		{Member: tidemill.Member{ID: "b", Addr: "10.0.0.2:7947"}, Roles: []string{"ps"}},
	}
	runs := jobs.Status{State: tidemill.JobRunning, Partitions: []string{"a", "a", "gone"}, Shards: map[string]int{"a": 3, "b": 5}, PSLoads: []jobs.PSLoad{{PS: "b", RowsPerSecond: &rate}, {PS: "a"}}}
	over := runs
	over.State = tidemill.JobFinished
	all := jobctl.SumNodeLoads(members, []jobs.Status{runs, over})
	if a, b := all[0], all[1]; a.Partitions != 2 || a.Shards != 3 || b.Partitions != 0 || b.Shards != 5 || b.Rows != 1500 {
		t.Errorf("%+v", all)
	}
}
