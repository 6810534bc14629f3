package core

// This file is the part of Core that rebalances shards by load. It only changes the planned owner of each shard. The
// shards then move as they do after a change of members, one at a time and during training. The new owners stay until
// the members change.

// overloadReports is the number of consecutive load reports that must show an overloaded server before shards move.
const overloadReports = 5

// handleShardLoads handles a report of the shards' loads. It ignores loads that were measured under another shard map, or while
// shards are moving.
func (c *Core) handleShardLoads(ev *Event) {
	p := &c.plan
	if c.phase != phaseRunning || ev.Routes != c.routes || p.hold || p.move != nil || len(c.leaving) > 0 || c.cfg.OneNode || len(p.target) != len(c.assignment.Shards) {
		p.overloads = 0
		return
	}
	owners := make([]string, len(c.assignment.Shards))
	for i, o := range c.assignment.Shards {
		owners[i] = o.Member
		if p.target[i] != o.Member {
			p.overloads = 0
			return
		}
	}
	moves := Relieve(ev.Loads, owners, c.eligibleServers, nil)
	if len(moves) == 0 {
		p.overloads = 0
		return
	}
	if p.overloads++; p.overloads < overloadReports {
		return
	}
	p.overloads = 0
	for _, m := range moves {
		p.target[m.Shard] = m.To
	}
}
