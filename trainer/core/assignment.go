package core

import (
	"slices"

	"github.com/tidemill/tidemill"
)

func (c *Core) handleMembers(ev *Event) {
	was := c.desiredShardServers()
	c.members = liveMembers{ev.Workers, ev.PS, ev.Profiles}
	c.setEligibleMembers()
	c.leaving = ev.Leaving
	c.plan.hold, c.plan.failures = false, 0
	switch c.phase {
	case phaseIdle, phaseFencing, phaseOver:
		return
	}
	if c.needsOtherNumericProfile() {
		c.rewind()
		return
	}
	for _, o := range c.assignment.Shards {
		if o.Member != "" && !slices.Contains(c.eligibleServers, o.Member) && !c.leaving[o.Member] {
			c.rewind()
			return
		}
	}
	if !slices.Equal(was, c.desiredShardServers()) {
		c.planShardOwners()
	}
	c.assignOwners(false)
}

// isWorkerAlive reports whether a worker is alive, even if it is leaving.
func (c *Core) isWorkerAlive(id string) bool {
	_, ok := c.workerSlots[id]
	return ok || c.leaving[id]
}

// assignOwners assigns the shards and partitions that have no live owner. If fresh is true, the job is being restored,
// and all are assigned anew. Partitions that should move between live workers do so later, when no batch is in flight.
func (c *Core) assignOwners(fresh bool) {
	a := &c.assignment
	if a.Shards == nil {
		c.pinProfile()
	}
	if len(c.workerSlots) == 0 || a.Shards == nil && len(c.eligibleServers) == 0 {
		c.unassignDeadWorkers()
		return
	}
	changed := fresh
	seq := a.Seq + 1
	if a.Shards == nil {
		owners := c.shardOwners(make([]string, c.cfg.Shards))
		a.Shards = make([]tidemill.Owner, len(owners))
		for i, m := range owners {
			a.Shards[i] = tidemill.Owner{Member: m, Epoch: seq}
		}
		c.planShardOwners()
		changed = true
	}
	for len(a.Partitions) < c.workUnitCount() {
		a.Partitions = append(a.Partitions, tidemill.Owner{})
	}
	c.plan.partitions = false
	for i, m := range c.partitionOwners() {
		switch o := &a.Partitions[i]; {
		case o.Member == m && !fresh:
		case !fresh && c.isWorkerAlive(o.Member):
			c.plan.partitions = true
		default:
			*o = tidemill.Owner{Member: m, Epoch: seq}
			changed = true
		}
	}
	if changed {
		c.writeAssignment()
	}
}

// unassignDeadWorkers removes dead workers as owners of partitions, so that a returning worker with the same name gets
// a new epoch.
func (c *Core) unassignDeadWorkers() {
	for i, o := range c.assignment.Partitions {
		if o.Member != "" && !c.isWorkerAlive(o.Member) {
			c.assignment.Partitions[i] = tidemill.Owner{}
			if i < len(c.workUnits) {
				c.workUnits[i].joined = false
			}
		}
	}
}

// writeAssignment emits a write of the assignment. If one is in progress, the new write follows when that has finished.
func (c *Core) writeAssignment() {
	if c.writingAssignment {
		c.assignmentChanged = true
		return
	}
	c.assignmentChanged = false
	c.assignment.Seq++
	if c.assignment.State == "" || c.assignment.State == tidemill.JobSubmitted || c.assignment.State == tidemill.JobValidating {
		c.assignment.State = tidemill.JobRunning
	}
	// Owners that were assigned since the last write get this write's Seq as their epoch.
	for _, owners := range [][]tidemill.Owner{c.assignment.Partitions, c.assignment.Shards} {
		for i := range owners {
			owners[i].Epoch = min(owners[i].Epoch, c.assignment.Seq)
		}
	}
	c.syncWorkUnitsToAssignment()
	c.shardServers = c.assignment.PSes()
	a := c.assignment
	a.Partitions, a.Shards, a.Cut, a.Origins = slices.Clone(a.Partitions), slices.Clone(a.Shards), a.Cut.Clone(), slices.Clone(a.Origins)
	c.writingAssignment = true
	c.emit(Effect{Kind: WriteAssignment, Assignment: a})
}
