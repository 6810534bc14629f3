package core

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
)

func tally(owners []string, amount func(shard int) int) map[string]int {
	sums := map[string]int{}
	for s, id := range owners {
		sums[id] += amount(s)
	}
	return sums
}

// The servers' dense parameters differ by about one shard's at most. Each server keeps its number of shards, and a second placement
// moves nothing.
func TestDenseParametersAreSpread(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := New(Config{Job: "m", Dense: make([]int, 64)})
		for i := range rapid.IntRange(1, 6).Draw(t, "servers") {
			c.eligibleServers = append(c.eligibleServers, fmt.Sprint("p", i))
		}
		for range rapid.IntRange(0, 10).Draw(t, "blocks") {
			c.cfg.Dense[rapid.IntRange(0, 63).Draw(t, "shard")] += rapid.IntRange(worthSwap, tidemill.BlockSize).Draw(t, "values")
		}
		owners := c.shardOwners(make([]string, 64))
		one := func(int) int { return 1 }
		if got, want := tally(owners, one), tally(Place("m", 64, c.eligibleServers, nil, nil), one); !maps.Equal(got, want) {
			t.Fatalf("shards by server: %v, want %v", got, want)
		}
		loads := slices.Collect(maps.Values(tally(owners, func(s int) int { return c.cfg.Dense[s] })))
		if slices.Max(loads)-slices.Min(loads) > slices.Max(c.cfg.Dense)+2*worthSwap {
			t.Fatalf("dense parameters by server: %v", loads)
		}
		if again := c.shardOwners(owners); !slices.Equal(again, owners) {
			t.Fatalf("%v became %v", owners, again)
		}
	})
}

func TestOneNode(t *testing.T) {
	for _, c := range []struct {
		name           string
		ps, workers    []string
		owner          string // the current owner of all shards and partitions
		server, worker string // the expected owners; "" accepts any
	}{
		{"a node with both roles", []string{"a", "b", "c"}, []string{"b", "d"}, "", "b", "b"},
		{"the job moves to such a node", []string{"a", "b"}, []string{"b", "d"}, "a", "b", "b"},
		{"and stays there", []string{"a", "b", "c"}, []string{"a", "b", "c"}, "c", "c", "c"},
		{"separate roles", []string{"a", "b"}, []string{"c", "d"}, "b", "b", ""},
		{"its worker stays", []string{"a", "b"}, []string{"c", "d", "e"}, "d", "", "d"},
	} {
		core := New(Config{Job: "m", OneNode: true})
		core.eligibleServers, core.workerSlots = c.ps, map[string]int{}
		for _, id := range c.workers {
			core.workerSlots[id] = 2
		}
		core.assignment.Shards = slices.Repeat([]tidemill.Owner{{Member: c.owner}}, 8)
		core.assignment.Partitions = core.assignment.Shards[:3]
		servers, workers := slices.Compact(core.shardOwners(slices.Repeat([]string{c.owner}, 8))), slices.Compact(core.partitionOwners())
		if len(servers) != 1 || len(workers) != 1 || c.server != "" && servers[0] != c.server || c.worker != "" && workers[0] != c.worker {
			t.Errorf("%s: servers %v, workers %v", c.name, servers, workers)
		}
	}
}
