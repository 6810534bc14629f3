package core

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// rewind discards all training after the last committed snapshot. The fence record ensures that no commit of this
// trainer or a predecessor can succeed after that snapshot has been determined.
func (c *Core) rewind() {
	if c.phase == phaseFencing {
		return
	}
	c.phase = phaseFencing
	c.snapshot, c.unfinishedRuns, c.runsSinceCut, c.rowsSinceCut, c.cutRequested = nil, nil, nil, 0, false
	c.plan.move, c.plan.inARow = nil, 0
	c.deltas, c.backlog = deltaState{due: c.deltas.due}, backlogTracker{}
	c.emit(Effect{Kind: AppendFence})
}

func (c *Core) handleJobRecovered(ev *Event) {
	if c.phase != phaseFencing {
		return
	}
	r := &ev.Assignment
	c.nextChainNumber, c.lastCommitted = ev.Number, r.Snapshot
	if len(r.Spec.Label.Classes) > 0 {
		c.assignment.Spec = r.Spec
	}
	c.recordCommittedRowCounts(ev)
	c.assignment.Generation = max(c.assignment.Generation, r.Generation) + 1
	n := c.partitionCount()
	c.assignment.Snapshot, c.assignment.Cut, c.assignment.Round, c.assignment.Examples = r.Snapshot, r.Cut.Clone(), r.Round, r.Examples
	for p := len(c.assignment.Cut); p < n; p++ { // partitions that joined after the cut restart at their first offset
		c.assignment.Cut = append(c.assignment.Cut, c.assignment.Origin(p).First)
	}
	c.assignment.Lanes = r.Lanes.Clone()
	if len(r.Lanes) == 0 {
		c.assignment.Lanes = order.InitialLaneOffsets(&c.assignment)
	}
	c.beginMergedLog()
	c.deltas.setBaseSnapshot(r.Snapshot, order.Start(&c.assignment), c.assignment.Cut)
	c.nextRound = r.Round + 1
	c.phase = phaseAssigning
	// All shards are restored from the snapshot, so they can be placed anew at no cost.
	c.assignment.Shards = nil
	c.assignment.Partitions = make([]tidemill.Owner, min(len(c.assignment.Partitions), c.workUnitCount()))
	c.assignOwners(true)
}
