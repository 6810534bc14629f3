package core

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tidemill/tidemill"
)

// This file is the part of Core that chooses the owners of partitions and shards.

// desiredShardServers returns the parameter servers that should own shards, sorted.
func (c *Core) desiredShardServers() []string {
	if !c.cfg.OneNode || len(c.eligibleServers) < 2 {
		return c.eligibleServers
	}
	candidates := slices.DeleteFunc(slices.Clone(c.eligibleServers), func(id string) bool { _, works := c.workerSlots[id]; return !works })
	if len(candidates) == 0 {
		candidates = c.eligibleServers
	}
	return []string{c.mostFrequentOwner(candidates, c.assignment.Shards)}
}

// mostFrequentOwner returns the candidate that occurs most often among the given owners. Ties are broken by Lot, a
// pseudo-random score per job, so that jobs spread over a cluster.
func (c *Core) mostFrequentOwner(candidates []string, owners []tidemill.Owner) string {
	owns := map[string]int{}
	for _, o := range owners {
		owns[o.Member]++
	}
	lot := func(id string) uint64 { return Lot(c.cfg.Job, id, max(1, c.workerSlots[id])) }
	return slices.MaxFunc(candidates, func(a, b string) int { return cmp.Or(cmp.Compare(owns[a], owns[b]), cmp.Compare(lot(a), lot(b))) })
}

// partitionOwners returns the worker that should own each partition.
func (c *Core) partitionOwners() []string {
	prev := make([]string, len(c.assignment.Partitions))
	for i, o := range c.assignment.Partitions {
		prev[i] = o.Member
	}
	names := slices.Sorted(maps.Keys(c.workerSlots))
	if c.cfg.OneNode && len(names) > 1 {
		if server := c.desiredShardServers(); len(server) == 1 && slices.Contains(names, server[0]) {
			names = server
		} else {
			names = []string{c.mostFrequentOwner(names, c.assignment.Partitions)}
		}
	}
	return Place(c.cfg.Job, len(prev), names, c.workerSlots, prev)
}

// shardOwners returns the parameter server that should own each shard, given the present owners.
func (c *Core) shardOwners(now []string) []string {
	owners := Place(c.cfg.Job, len(now), c.desiredShardServers(), nil, now)
	if len(c.cfg.Dense) == len(owners) {
		balanceDenseParameters(owners, c.cfg.Dense)
	}
	return owners
}

// worthSwap is the minimum number of dense parameters by which a swap of two shards must relieve a server.
const worthSwap = 1024

// balanceDenseParameters evens out the servers' dense parameters, which every round pulls and pushes. It swaps pairs of shards, so
// that each server keeps its number of shards. It stops when no swap relieves the more loaded of two servers by
// worthSwap. dense is indexed by shard.
func balanceDenseParameters(owners []string, dense []int) {
	load := map[string]int{}
	var heavy []int
	for s, id := range owners {
		load[id] += dense[s]
		if dense[s] >= worthSwap {
			heavy = append(heavy, s)
		}
	}
	for {
		// The best swap lowers the sum of the squared loads the most.
		from, to, best := 0, 0, 0
		for _, a := range heavy {
			for b := range owners {
				moved := dense[a] - dense[b]
				left := load[owners[a]] - load[owners[b]] - moved
				if min(moved, left) >= worthSwap && moved*left > best {
					from, to, best = a, b, moved*left
				}
			}
		}
		if best == 0 {
			return
		}
		load[owners[from]] -= dense[from] - dense[to]
		load[owners[to]] += dense[from] - dense[to]
		owners[from], owners[to] = owners[to], owners[from]
	}
}
