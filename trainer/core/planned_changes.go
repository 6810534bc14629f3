package core

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// This file is the part of Core that changes a job's owners and partitions during training. Planned changes wait for a
// quiet point, at which granting is paused and every parameter server has all granted batches. No round is partly
// applied then, so a change needs no rewind, and the generation stays the same.

// plannedChanges lists the changes to make at the next quiet point.
type plannedChanges struct {
	grow       []tidemill.Origin // partitions to add
	partitions bool              // some partition should move from a live worker to another
	target     []string          // the parameter server that should own each shard
	move       *shardMove        // the handover in progress; nil if there is none
	moves      int64             // number of shard transfers started so far
	hold       bool              // a move has failed, so no other starts before the next Members event
	failures   int               // number of consecutive failed moves
	inARow     int               // number of moves since the last grant
	overloads  int               // number of consecutive load reports that showed an overloaded server
}

// mostInARow is the maximum number of moves before training resumes. Each move pauses training, and the
// pauses add up.
const mostInARow = 3

// mostTogether is the maximum number of shards that a leaving server hands over in one move.
const mostTogether = 16

// mostFailures is the number of consecutive failures after which the moves from leaving servers wait for the next Members event too.
const mostFailures = 5

// shardMove is the handover of shards from one parameter server to another.
type shardMove struct {
	number   int64 // number of the first shard's transfer; those of the others follow
	shards   []int
	from, to string
	done     uint32 // one bit for each shard that has finished the current stage
	copied   bool   // the shards are copied, and their last changes can be fetched once no batch is in flight
	settling bool   // the shards' last changes are being fetched
}

// finishStage records that the shard with the given transfer number has finished the current stage, and reports whether all have.
func (m *shardMove) finishStage(number int64) bool {
	m.done |= 1 << (number - m.number)
	return m.done == 1<<len(m.shards)-1
}

// isAtQuietPoint reports whether every parameter server has all granted batches, and no snapshot or write of the job's record is
// in progress. It is false while a partition's new owner has not joined, because the previous owner may still be
// pushing.
func (c *Core) isAtQuietPoint() bool {
	for p := range c.workUnits {
		if q := &c.workUnits[p]; !q.joined || q.acked < q.next {
			return false
		}
	}
	return c.snapshot == nil && !c.writingAssignment
}

// advancePlannedChanges carries out the planned changes as soon as possible. It reports whether granting must pause meanwhile.
func (c *Core) advancePlannedChanges() bool {
	c.startNextShardMove()
	// Training continues while a change waits for a snapshot to be written (PROTOCOL 16). A job that has granted all
	// its rows needs no more changes, except to add partitions for replayed rows.
	if !c.isPlannedChangeReady() || c.snapshot != nil || c.endState != "" || c.hasGrantedAllRows() && len(c.plan.grow) == 0 {
		return false
	}
	if c.isAtQuietPoint() {
		c.writePlannedChanges()
	}
	return c.writingAssignment || c.isPlannedChangeReady() || c.phase != phaseRunning
}

// allOwnersReported reports whether the owner of every lane and partition has joined, and has since offered batches or
// reported the end of its log.
func (c *Core) allOwnersReported() bool {
	for p := range c.workUnits {
		if q := &c.workUnits[p]; !q.joined || len(q.offers) == 0 && !q.atEnd {
			return false
		}
	}
	return true
}

// isPlannedChangeReady reports whether a planned change waits only for the batches in flight to finish, or is being made while
// training is paused.
func (c *Core) isPlannedChangeReady() bool {
	p := &c.plan
	return len(p.grow) > 0 || p.partitions || p.move != nil && (p.move.copied || p.move.settling)
}

// writePlannedChanges writes an assignment with the planned changes. If there are none, it requests the last changes of a copied
// shard.
func (c *Core) writePlannedChanges() {
	if m := c.plan.move; m != nil && m.settling {
		return
	}
	changed := c.addPlannedPartitions()
	c.plan.partitions = false
	if changed && c.laneCount() == 0 && order.InitialLaneOffsets(&c.assignment) != nil {
		c.rewind() // the topic has grown beyond one partition, and the next generation merges them
		return
	}
	if len(c.workerSlots) > 0 {
		for i, m := range c.partitionOwners() {
			if o := &c.assignment.Partitions[i]; o.Member != m {
				*o = tidemill.Owner{Member: m, Epoch: c.assignment.Seq + 1}
				changed = true
			}
		}
	}
	if changed {
		c.writeAssignment()
		return
	}
	if m := c.plan.move; m != nil && m.copied {
		m.settling, m.done = true, 0
		for i, shard := range m.shards {
			c.emit(Effect{Kind: SettleShard, Number: m.number + int64(i), Shard: shard, Member: m.to, Round: c.nextRound - 1, Cut: c.grantedCut()})
		}
	}
}

// planShardOwners computes the target owner of each shard, after the set of eligible parameter servers has changed.
func (c *Core) planShardOwners() {
	p := &c.plan
	p.hold, p.overloads = false, 0
	now := make([]string, len(c.assignment.Shards))
	for i, o := range c.assignment.Shards {
		now[i] = o.Member
	}
	if len(c.eligibleServers) == 0 { // no server can take the shards, so the leaving servers keep them
		p.target = now
	} else {
		p.target = c.shardOwners(now)
	}
	if m := p.move; m != nil && slices.ContainsFunc(m.shards, func(shard int) bool { return p.target[shard] != m.to }) {
		p.move = nil
	}
}

// nextShardToMove returns a shard whose target is another server, or -1 if there is none. The shards of leaving servers come
// first, because those servers wait only for a limited time.
func (c *Core) nextShardToMove() int {
	next := -1
	for i, o := range c.assignment.Shards {
		switch {
		case c.plan.target[i] == o.Member:
		case c.leaving[o.Member]:
			return i
		case next < 0:
			next = i
		}
	}
	return next
}

// startNextShardMove starts the handover of a shard whose target is another server. A leaving server hands over several
// at once, after the receiver has loaded the model for its first.
func (c *Core) startNextShardMove() {
	p := &c.plan
	if p.move != nil || p.hold || c.finalStateAtNextCut() != "" || len(p.target) != len(c.assignment.Shards) {
		return
	}
	i := c.nextShardToMove()
	if i < 0 {
		return
	}
	m := &shardMove{number: p.moves + 1, shards: []int{i}, from: c.assignment.Shards[i].Member, to: p.target[i]}
	together := c.leaving[m.from] && slices.ContainsFunc(c.assignment.Shards, func(o tidemill.Owner) bool { return o.Member == m.to })
	for k := i + 1; together && k < len(p.target) && len(m.shards) < mostTogether; k++ {
		if c.assignment.Shards[k].Member == m.from && p.target[k] == m.to {
			m.shards = append(m.shards, k)
		}
	}
	for _, shard := range m.shards {
		p.moves++
		c.emit(Effect{Kind: CopyShard, Number: p.moves, Shard: shard, Member: m.to})
	}
	p.move = m
}

// handleShardMoveProgress handles the events that report a handover's progress.
func (c *Core) handleShardMoveProgress(ev *Event) {
	m := c.plan.move
	if m == nil || ev.Number < m.number || ev.Number >= m.number+int64(len(m.shards)) {
		return
	}
	switch {
	case ev.Kind == Copied:
		m.copied = m.copied || m.finishStage(ev.Number)
	case ev.Kind == Settled && m.settling && c.isAtQuietPoint():
		if !m.finishStage(ev.Number) {
			return
		}
		c.plan.move, c.plan.failures = nil, 0
		c.plan.inARow++
		for _, shard := range m.shards {
			c.assignment.Shards[shard] = tidemill.Owner{Member: m.to, Epoch: c.assignment.Seq + 1}
		}
		c.writeAssignment()
	default: // the move failed, or a member was lost meanwhile, so the shards stay with their owner
		c.abandonShardMove()
	}
}

// abandonShardMove ends a move that has failed. While a server is leaving, the next move starts at once, because the job
// rewinds if that server exits with shards. Otherwise no move starts before the next Members event.
func (c *Core) abandonShardMove() {
	p := &c.plan
	p.move = nil
	p.failures++
	draining := slices.ContainsFunc(c.assignment.Shards, func(o tidemill.Owner) bool { return c.leaving[o.Member] })
	p.hold = !draining || p.failures >= mostFailures
}

// addPlannedPartitions adds the planned partitions to the job, starting at the next round. For a partition that a bounded job already
// reads, it may raise the end. It reports whether the assignment changed.
func (c *Core) addPlannedPartitions() bool {
	a := &c.assignment
	raised := false
	n, was := c.partitionCount(), c.partitionCount()
	for _, o := range c.plan.grow {
		if i := slices.IndexFunc(c.partitionSources(), o.SameLog); i >= 0 {
			if i < len(a.Origins) && a.Origins[i].Topic != "" && o.End > a.Origins[i].End {
				a.Origins[i].End, raised = o.End, true
			}
			continue
		}
		o.Round = 0
		if c.cfg.Staleness == 0 {
			o.Round = c.nextRound
		}
		for len(a.Origins) < n {
			a.Origins = append(a.Origins, tidemill.Origin{})
		}
		a.Origins = append(a.Origins, o)
		a.Cut = append(a.Cut, o.First)
		n++
	}
	for len(a.Partitions) < c.workUnitCount() {
		a.Partitions = append(a.Partitions, tidemill.Owner{})
	}
	c.plan.grow = nil
	if c.laneCount() > 0 {
		c.addPartitionsToMergedLog()
	}
	return n > was || raised
}

// partitionSources returns the log that each of the job's partitions reads.
func (c *Core) partitionSources() []tidemill.Origin {
	all := make([]tidemill.Origin, c.partitionCount())
	for p := range all {
		all[p] = c.assignment.Origin(p)
	}
	return all
}
