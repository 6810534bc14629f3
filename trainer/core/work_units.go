package core

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// workUnit is the trainer's state of one unit of work that a worker owns. That is either a lane, which is a share of
// the topic's merged partitions, or a partition that is read directly.
type workUnit struct {
	owner  tidemill.Owner
	joined bool  // the owner has fenced its predecessor
	next   int64 // rows before this offset are granted
	acked  int64 // rows before this offset have reached every parameter server
	offers []wire.Offer
	atEnd  bool // the last report said that the log has no further rows
	// The numbers of batches in this generation, for the staleness bound.
	grantedBatches int64
	ackedBatches   int64
}

// partitionCount returns how many partitions the job has.
func (c *Core) partitionCount() int {
	return max(c.cfg.Partitions, len(c.assignment.Origins), len(c.assignment.Cut))
}

// workUnitCount returns the number of the job's work units: its lanes and its directly read partitions.
func (c *Core) workUnitCount() int {
	if c.laneCount() == 0 {
		return c.partitionCount()
	}
	n := c.laneCount()
	for _, o := range c.assignment.Origins {
		if o.Topic != "" && o.Topic != c.assignment.Spec.Stream.Topic {
			n++
		}
	}
	return n
}

// partitionOfWorkUnit returns the job's partition for an index into Core.workUnits, or -1 if the index is that of a
// lane.
func (c *Core) partitionOfWorkUnit(part int) int {
	switch {
	case c.laneCount() == 0:
		return part
	case part < c.laneCount():
		return -1
	}
	return order.NewPartitionLaneMap(&c.assignment).Partition(part)
}

// syncWorkUnitsToAssignment updates Core.workUnits from the assignment. A new generation starts from its cut, and a new
// owner must report that it has joined before it gets work.
func (c *Core) syncWorkUnitsToAssignment() {
	if c.workUnitsGeneration != c.assignment.Generation {
		c.workUnitsGeneration = c.assignment.Generation
		c.workUnits = nil
	}
	start := order.Start(&c.assignment)
	for p := len(c.workUnits); p < c.workUnitCount(); p++ {
		var from int64
		if p < len(start) {
			from = start[p]
		}
		c.workUnits = append(c.workUnits, workUnit{next: from, acked: from})
	}
	if r := c.assignment.Routes(); r != c.routes {
		// Shards have changed owners, so every partition's worker must join again at the new servers.
		c.routes = r
		c.deltas.base = 0
		for p := range c.workUnits {
			q := &c.workUnits[p]
			q.joined, q.atEnd, q.offers = false, false, nil
		}
	}
	for len(c.assignment.Partitions) < len(c.workUnits) {
		c.assignment.Partitions = append(c.assignment.Partitions, tidemill.Owner{})
	}
	for p := range c.workUnits {
		q := &c.workUnits[p]
		if q.owner != c.assignment.Partitions[p] {
			q.owner = c.assignment.Partitions[p]
			q.joined, q.atEnd, q.offers = false, false, nil
		}
	}
}

func (c *Core) handleReport(r *wire.Report) {
	if tidemill.JobOver(c.assignment.State) { // the job has ended, and only its record is still being written
		return
	}
	if r.Generation != c.assignment.Generation || r.Partition < 0 || r.Partition >= len(c.workUnits) || c.phase == phaseFencing {
		return
	}
	p := &c.workUnits[r.Partition]
	if r.Epoch != p.owner.Epoch || r.Routes != c.routes {
		return
	}
	switch {
	case r.Fault != "":
		c.assignment.Reason = r.Fault
		c.stop(tidemill.JobFailed)
		return
	case r.Torn:
		c.rewind()
		return
	case r.Joined:
		// An owner that was disconnected joins again too, because it may have lost its grants.
		if !p.joined {
			p.joined, p.offers, p.atEnd = true, nil, false
		}
		c.advanceAckedOffset(p, r.Next)
		c.regrant(r.Partition, r.Next)
	}
	if !p.joined {
		return
	}
	c.advanceAckedOffset(p, r.Acked)
	if r.Partition < c.laneCount() {
		return
	}
	known := p.next
	for _, o := range p.offers {
		known = o.First + o.Step*o.Count
	}
	for _, o := range r.Offers {
		// A worker may offer the same batches again in a later report, so keep only the new ones.
		if o.Step <= 0 || o.Count <= 0 {
			continue
		}
		if o.First < known {
			skip := (known - o.First) / o.Step
			if (known-o.First)%o.Step != 0 || skip >= o.Count {
				continue
			}
			o.First += skip * o.Step
			o.Count -= skip
		}
		if o.First != known {
			continue
		}
		p.offers = append(p.offers, o)
		known += o.Step * o.Count
	}
	// A worker's report that the log has ended counts only if that end is also the end of the offered batches.
	p.atEnd = r.AtEnd && r.End == known
}

func (c *Core) advanceAckedOffset(p *workUnit, below int64) {
	if below > p.acked {
		p.acked = below
	}
}
