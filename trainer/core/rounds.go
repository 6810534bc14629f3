package core

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// This file is the part of Core that schedules training: it decides the batches of each round, and the positions of
// cuts.

// regrant sends the new owner of a partition or lane the granted batches that its former owner did not finish.
func (c *Core) regrant(partition int, next int64) {
	p := &c.workUnits[partition]
	c.emit(Effect{Kind: Grant, Member: p.owner.Member, Partition: partition, Next: p.next})
	spans := c.mergedLog.tail
	for _, run := range c.unfinishedRuns {
		var span order.Span
		if c.runIncludesLanes(&run) {
			span, spans = spans[0], spans[1:]
		}
		q, ok := run.Part(partition)
		if !ok {
			continue
		}
		skip := int64(0)
		if next > q.First {
			skip = (next - q.First) / q.Step
		}
		if skip >= run.Count {
			continue
		}
		if partition < c.laneCount() {
			skip = 0 // a lane gets the grant's entire range of the merged log, and skips the finished batches itself
		}
		c.emit(c.grantEffectFor(partition, dropFirstBatches(run, skip), span))
	}
}

// dropFirstBatches returns run without its first k batches.
func dropFirstBatches(run tidemill.Run, k int64) tidemill.Run {
	parts := slices.Clone(run.Parts)
	for i := range parts {
		parts[i].First += k * parts[i].Step
	}
	return tidemill.Run{Round: run.Round + k, Count: run.Count - k, Parts: parts}
}

// grantWorkAndCutIfDue grants as much work as the limits allow, and takes a cut when one is due.
func (c *Core) grantWorkAndCutIfDue() {
	if c.writingAssignment {
		return
	}
	c.dropFinishedRuns()
	c.updateLaneOffers()
	c.updateBacklog()
	if c.snapshot != nil && len(c.snapshot.marked) < len(c.shardServers) || c.deltas.holds {
		return // wait until all servers have reached the cut
	}
	turn := c.plan.inARow >= mostInARow // let training continue for a while before further shards move
	if !turn && c.advancePlannedChanges() {
		return
	}
	if c.isSnapshotCutDue() {
		if c.snapshot == nil {
			c.takeCut()
		}
		return
	}
	still := c.paused || c.resting
	switch {
	case still:
	case c.cfg.Staleness == 0:
		c.grantRounds()
	default:
		c.grantPartitionsAsync() // directly read partitions come first, or a backlog would keep replayed rows waiting
		for c.grantLanesAsync() {
		}
	}
	if turn && c.plan.inARow > 0 && (still || c.allOwnersReported()) { // the pause between shard moves is over, because there are no rows to train
		c.plan.inARow = 0
		if c.advancePlannedChanges() {
			return
		}
	}
	if still {
		return
	}
	if c.snapshot == nil && c.isSnapshotCutDue() {
		c.takeCut()
	}
}

// hasGrantedAllRows reports whether a bounded job has granted all its rows.
func (c *Core) hasGrantedAllRows() bool {
	if c.cfg.End == nil {
		return false
	}
	if c.laneCount() > 0 && c.mergedLog.queue.Rank() < c.mergedLog.end {
		return false
	}
	for i := c.laneCount(); i < len(c.workUnits); i++ {
		p := c.partitionOfWorkUnit(i)
		end := c.assignment.Origin(p).End
		if p < len(c.cfg.End) {
			end = c.cfg.End[p]
		}
		if c.workUnits[i].next < end {
			return false
		}
	}
	return true
}

// finalStateAtNextCut returns the terminal state that the next cut leads to, if any.
func (c *Core) finalStateAtNextCut() string {
	switch {
	case c.endState != "" && c.hasReachedFinishPoint():
		return c.endState
	case c.hasGrantedAllRows():
		return tidemill.JobFinished
	}
	return ""
}

// hasReachedFinishPoint reports whether a job that was told to finish has granted all rows up to the position it had at that time.
// After a rewind, these rows must first be granted again. A paused job grants no more, so the result is true for it.
func (c *Core) hasReachedFinishPoint() bool {
	if c.laneCount() > 0 && c.mergedLog.queue.Rank() < c.endCut[:min(len(c.endCut), c.laneCount())].Rows() {
		return c.paused
	}
	for p, next := range c.endCut {
		if p >= c.laneCount() && p < len(c.workUnits) && c.workUnits[p].next < next {
			return c.paused
		}
	}
	return true
}

func (c *Core) isSnapshotCutDue() bool {
	switch {
	case c.endState != "" && c.hasReachedFinishPoint():
		return true
	case c.hasGrantedAllRows():
		return !c.paused || c.rowsSinceCut > 0
	case c.rowsSinceCut == 0:
		return c.writeWhole && c.cutRequested
	}
	return c.cutRequested || c.rowsUntilNextCut() <= 0
}

// rowsUntilNextCut returns how many rows may be granted before the next scheduled cut.
func (c *Core) rowsUntilNextCut() int64 {
	left := int64(1) << 40
	if c.cfg.Every > 0 {
		left = c.cfg.Every - c.rowsSinceCut
	}
	at := c.grantedOffsetSum()
	if rows, planned := c.rowsUntilBacklogCut(at); planned {
		left = min(left, rows)
	}
	for _, proof := range c.cfg.Proofs {
		if at-c.rowsSinceCut < proof { // the last cut was before this position
			left = min(left, proof-at)
			break
		}
	}
	return left
}

func (c *Core) takeCut() {
	cut := make(tidemill.Cut, len(c.workUnits))
	for p := range c.workUnits {
		if !c.workUnits[p].joined {
			return // the owner has not joined, so the granted batches may not have reached any worker
		}
		cut[p] = c.workUnits[p].next
	}
	c.snapshot = &pendingSnapshot{
		number: c.nextChainNumber, cut: cut, offsets: c.grantedOffsets(), rowOrder: c.takeRowOrderSinceCut(), round: c.nextRound - 1, schedule: c.runsSinceCut,
		marked: map[string]bool{}, written: map[string]bool{},
	}
	c.runsSinceCut, c.rowsSinceCut, c.cutRequested = nil, 0, false
	c.deltas.setBaseSnapshot(c.snapshot.number, cut, c.snapshot.offsets)
	base := c.lastCommitted
	if c.writeWhole {
		base, c.writeWhole, c.lastWrittenWhole = 0, false, c.snapshot.number
	}
	c.emit(Effect{Kind: TakeSnapshot, Number: c.snapshot.number, Base: base, Round: c.snapshot.round, Cut: cut.Clone(), PS: c.shardServers})
}

// handleDamagedSnapshot handles the report of a damaged snapshot. Later incremental snapshots depend on it, so the next one is
// written whole, without waiting for new rows. If that whole snapshot is damaged too, its successor does wait for rows,
// so that a failing disk is not written to continuously.
func (c *Core) handleDamagedSnapshot(number int64) {
	if number >= c.lastWrittenWhole {
		c.writeWhole, c.cutRequested = true, c.cutRequested || number > c.lastWrittenWhole
	}
}

func (c *Core) handleSnapshotPartWritten(ev *Event) {
	b := c.snapshot
	if b == nil || b.number != ev.Number {
		return
	}
	b.marked[ev.Member], b.written[ev.Member] = true, true
	if len(b.written) == len(c.shardServers) && !b.committing {
		b.committing = true
		c.emit(Effect{Kind: Commit, Number: b.number, Cut: b.cut, Offsets: b.offsets, Order: b.rowOrder, Round: b.round, Schedule: b.schedule})
	}
}

func (c *Core) handleSnapshotCommitted(ev *Event) {
	b := c.snapshot
	if b == nil || b.number != ev.Number {
		return
	}
	c.snapshot = nil
	c.lastCommitted = b.number
	c.nextChainNumber++
	// A bounded job with too many bad rows does not finish, so that they can be fixed and replayed first. A paused job
	// does not finish by itself either: an operator must resume or finish it.
	if spent := c.pauseIfTooManyBadRows(ev); !spent && c.finalStateAtNextCut() != "" && (!c.paused || c.endState != "") && slices.Equal(b.cut, c.grantedCut()) {
		c.assignment.State = c.finalStateAtNextCut()
		if c.endState == "" && ev.NoExamples != "" {
			c.assignment.State, c.assignment.Reason = tidemill.JobFailed, ev.NoExamples
		}
		c.writeAssignment()
	}
}

func (c *Core) grantedCut() tidemill.Cut {
	cut := make(tidemill.Cut, len(c.workUnits))
	for p := range c.workUnits {
		cut[p] = c.workUnits[p].next
	}
	return cut
}

// grantRounds forms rounds, each with one batch of every partition that has one. It waits for a partition whose worker
// has not reported the end of its log, so that a round's content depends on the stream and not on the workers' speed.
func (c *Core) grantRounds() {
	for c.grantNextRun(false) || c.grantNextRun(true) {
	}
}

// grantNextRun grants the next series of rounds, and reports whether there was one. A partition that is to start in a
// later round is left out, unless the argument is true. The caller passes true when no other partition has rows,
// because that later round would then never come.
func (c *Core) grantNextRun(early bool) bool {
	var run tidemill.Run
	run.Round = c.nextRound
	run.Count = 1 << 40
	var perRound int64
	c.updateLaneOffers()
	for p := range c.workUnits {
		q := &c.workUnits[p]
		if first := c.firstRoundOfWorkUnit(p); first > c.nextRound && !early {
			run.Count = min(run.Count, first-c.nextRound)
			continue
		}
		if !q.joined {
			return false
		}
		if len(q.offers) == 0 {
			if !q.atEnd {
				return false
			}
			continue
		}
		o := q.offers[0]
		run.Parts = append(run.Parts, tidemill.PartRun{Partition: p, First: o.First, Step: o.Step})
		run.Count = min(run.Count, o.Count, c.grantableRowCount(q)/o.Step)
		perRound += o.Step
	}
	if len(run.Parts) == 0 || run.Count <= 0 {
		return false
	}
	left := c.rowsUntilNextCut()
	if left <= 0 {
		return false
	}
	run.Count = min(run.Count, (left+perRound-1)/perRound)
	if early {
		run.Count = 1 // grant a single round, so that the other partitions take part again as soon as they have a row
	}
	for _, p := range run.Parts {
		c.takeOfferedBatches(p.Partition, run.Count)
	}
	c.nextRound += run.Count
	c.rowsSinceCut += perRound * run.Count
	c.grantRun(run)
	return true
}

// firstRoundOfWorkUnit returns the first round in which a lane or partition is trained.
func (c *Core) firstRoundOfWorkUnit(part int) int64 {
	if part < c.laneCount() {
		return 0
	}
	return c.assignment.Origin(c.partitionOfWorkUnit(part)).Round
}

// whileMoving is the maximum number of outstanding batches per partition while a shard moves. The move can finish only
// when no batch is in flight, and the limit keeps that wait short.
const whileMoving = 16

// grantableRowCount returns how many more rows may be granted to a lane or partition. It is at least one batch if none is
// outstanding.
func (c *Core) grantableRowCount(q *workUnit) int64 {
	window := c.cfg.Window
	if c.plan.move != nil && len(q.offers) > 0 {
		window = min(window, whileMoving*q.offers[0].Step)
	}
	room := window - (q.next - q.acked)
	if q.next == q.acked && len(q.offers) > 0 {
		room = max(room, q.offers[0].Step)
	}
	return room
}

// grantPartitionsAsync grants batches to each partition independently, at most Staleness batches ahead of the slowest active
// partition (Ho et al., NIPS 2013). A negative staleness removes that bound.
func (c *Core) grantPartitionsAsync() {
	left := c.rowsUntilNextCut()
	for progress := true; progress; {
		progress = false
		slowest := int64(1) << 62
		for p := c.laneCount(); p < len(c.workUnits); p++ {
			q := &c.workUnits[p]
			if q.joined && (len(q.offers) > 0 || q.grantedBatches > q.ackedBatches) {
				slowest = min(slowest, q.ackedBatches)
			}
		}
		for p := c.laneCount(); p < len(c.workUnits); p++ {
			q := &c.workUnits[p]
			if !q.joined || len(q.offers) == 0 {
				continue
			}
			if q.grantedBatches == q.ackedBatches && q.ackedBatches < slowest {
				q.grantedBatches, q.ackedBatches = slowest, slowest
			}
			o := q.offers[0]
			n := min(o.Count, c.grantableRowCount(q)/o.Step)
			if c.cfg.Staleness > 0 {
				n = min(n, slowest+int64(c.cfg.Staleness)+1-q.grantedBatches)
			}
			n = min(n, (left+o.Step-1)/o.Step)
			if n <= 0 {
				continue
			}
			c.takeOfferedBatches(p, n)
			q.grantedBatches += n
			c.rowsSinceCut += n * o.Step
			left -= n * o.Step
			c.grantRun(tidemill.Run{Count: n, Parts: []tidemill.PartRun{{Partition: p, First: o.First, Step: o.Step}}})
			progress = true
		}
	}
}

// takeOfferedBatches moves n batches of a partition from offered to granted.
func (c *Core) takeOfferedBatches(partition int, n int64) {
	q := &c.workUnits[partition]
	o := &q.offers[0]
	o.First += n * o.Step
	o.Count -= n
	q.next = o.First
	if o.Count == 0 {
		q.offers = q.offers[1:]
	}
}

func (c *Core) grantRun(run tidemill.Run) {
	c.plan.inARow = 0
	c.unfinishedRuns = append(c.unfinishedRuns, run)
	if c.cfg.Staleness == 0 { // only at staleness 0 are there rounds that can be replayed
		c.runsSinceCut = c.runsSinceCut.Append(dropFirstBatches(run, 0))
	}
	span := c.dequeueMergedRows(&run)
	for _, p := range run.Parts {
		c.emit(c.grantEffectFor(p.Partition, run, span))
	}
}

// dropFinishedRuns drops the runs whose batches have all reached every parameter server, and counts the finished batches.
func (c *Core) dropFinishedRuns() {
	keep, spans := c.unfinishedRuns[:0], 0
	for _, run := range c.unfinishedRuns {
		open := spans > 0 && c.runIncludesLanes(&run) // grants from the merged log are dropped in order, so keep this one if an earlier one is unfinished
		for _, p := range run.Parts {
			if c.workUnits[p.Partition].acked < p.First+run.Count*p.Step {
				open = true
			}
		}
		if !open {
			continue
		}
		keep = append(keep, run)
		if c.runIncludesLanes(&run) {
			spans++
		}
	}
	c.mergedLog.tail = slices.Delete(c.mergedLog.tail, 0, len(c.mergedLog.tail)-spans)
	clear(c.unfinishedRuns[len(keep):])
	c.unfinishedRuns = keep
	if c.cfg.Staleness == 0 {
		return
	}
	for p := c.laneCount(); p < len(c.workUnits); p++ {
		q := &c.workUnits[p]
		out := int64(0)
		for _, run := range c.unfinishedRuns {
			if r, ok := run.Part(p); ok {
				out += run.Count - max(0, (q.acked-r.First)/r.Step)
			}
		}
		q.ackedBatches = q.grantedBatches - out
	}
}
