package core

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// This file is the part of Core that schedules a job with lanes (PROTOCOL 34 to 36). A sequencer merges the topic's
// partitions into one log, in which a position is called a rank. Each lane trains a share of every round's rows. Lanes
// do not offer batches: the sequencer reports the available ranks, and the core grants each round to its lanes
// together. Every cut therefore lies at one rank, which corresponds to one cut of the topic.

// mergedLogState is the core's state of the merged log.
type mergedLogState struct {
	sequencer  int64            // number of the sequencer whose results count
	queue      *order.SpanQueue // the rows of the merged log that are not granted yet; nil if the job has no lanes
	due        int64            // rows before this position of the merged log no longer wait for enough rows to fill a round
	overdue    int64            // rows before this position no longer wait for train.min_batch rows either
	caughtUp   bool             // the sequencer last reported that the topic has no further rows
	first, end int64            // the positions in the merged log at which the job begins and, if it is bounded, ends
	since      order.Span       // the range of the merged log that was granted since the last cut
	tail       []order.Span     // the range of the merged log for each unfinished grant (Core.unfinishedRuns) that involves lanes
}

const (
	// orderedAhead is the number of positions in the merged log by which the sequencer may be ahead of the grants.
	orderedAhead = 1 << 15
	// mostOrderBytes limits the size in bytes of the row order that is recorded since the last cut. Reaching the limit
	// triggers the next cut.
	mostOrderBytes = 32 << 20
)

// laneCount returns the number of lanes; 0 if the job reads its partitions directly.
func (c *Core) laneCount() int { return len(c.assignment.Lanes) }

// startSequencer starts a new sequencer at the given position of the merged log, the first one that is not granted. The
// second argument is the corresponding cut of the topic.
func (c *Core) startSequencer(rank int64, at tidemill.Cut) {
	m := &c.mergedLog
	m.sequencer++
	m.queue, m.due, m.overdue, m.caughtUp = order.NewSpanQueue(rank, at), 0, 0, false
	c.emit(Effect{Kind: Sequence, Number: m.sequencer, Next: rank, Cut: at.Clone()})
}

// beginMergedLog begins the merged log of a generation, if the job has lanes.
func (c *Core) beginMergedLog() {
	c.mergedLog = mergedLogState{sequencer: c.mergedLog.sequencer}
	if c.laneCount() > 0 {
		at := order.ToTopicOffsets(&c.assignment, c.assignment.Cut)
		c.mergedLog.first, c.mergedLog.end = order.JobFirstRank(&c.assignment), order.JobEndRank(&c.assignment)
		c.mergedLog.since = order.Span{Rank: c.assignment.Lanes.Rows(), From: at}
		c.startSequencer(c.assignment.Lanes.Rows(), at)
	}
}

// addPartitionsToMergedLog adds the topic's newly joined partitions to the merged log. The lanes get new epochs, so that only workers
// that know these partitions accept the next grants.
func (c *Core) addPartitionsToMergedLog() {
	at, all := c.mergedLog.queue.Cut(), order.ToTopicOffsets(&c.assignment, c.assignment.Cut)
	if len(all) == len(at) {
		return
	}
	c.mergedLog.since.From = slices.Concat(c.mergedLog.since.From, all[len(at):])
	c.startSequencer(c.mergedLog.queue.Rank(), slices.Concat(at, all[len(at):]))
	for lane := range c.laneCount() {
		c.assignment.Partitions[lane].Epoch = c.assignment.Seq + 1
	}
}

// enqueueOrderedRows queues the rows that the sequencer has added to the merged log, so that they can be granted.
func (c *Core) enqueueOrderedRows(ev *Event) {
	if m := &c.mergedLog; m.queue != nil && ev.Number == m.sequencer {
		m.queue.Add(ev.Picks)
		m.due, m.overdue, m.caughtUp = max(m.due, ev.Due), max(m.overdue, ev.Overdue), ev.CaughtUp
	}
}

// WantsOrder reports whether the core can accept further results of the sequencer.
func (c *Core) WantsOrder() bool {
	return c.mergedLog.queue != nil && c.mergedLog.queue.Rows() < orderedAhead+order.MaxRoundRows(&c.assignment.Spec.Train)
}

// nextGrantableRounds returns the rounds that the lanes can be granted next.
func (c *Core) nextGrantableRounds() order.EqualSizeRounds {
	q := c.mergedLog.queue
	last := c.cfg.End != nil && q.Rank()+q.Rows() >= c.mergedLog.end
	due := c.mergedLog.due
	if q.Rows() < int64(c.assignment.Spec.Train.MinBatch) {
		due = c.mergedLog.overdue
	}
	return order.Next(&c.assignment.Spec, q.Rank()-c.mergedLog.first, q.Rows(), last || q.Rank() < due)
}

// updateLaneOffers sets the lanes' offers to their shares of the next rounds.
func (c *Core) updateLaneOffers() {
	if c.laneCount() == 0 {
		return
	}
	r := c.nextGrantableRounds()
	for lane := range c.laneCount() {
		q := &c.workUnits[lane]
		q.offers, q.atEnd = q.offers[:0], r.Count > 0 || c.mergedLog.caughtUp
		if i := lane - r.FirstLane; r.Count > 0 && i >= 0 && i < r.Lanes {
			q.offers = append(q.offers, wire.Offer{First: q.next, Step: r.Step(i), Count: r.Count})
		}
	}
}

// grantLanesAsync grants the lanes their next rounds at a staleness other than 0, and reports whether it did.
// A positive staleness bounds the rounds that are granted after the oldest unfinished one.
func (c *Core) grantLanesAsync() bool {
	c.updateLaneOffers()
	run, rows := tidemill.Run{Count: 1 << 40}, int64(0)
	for lane := range c.laneCount() {
		q := &c.workUnits[lane]
		if !q.joined {
			return false
		}
		for _, o := range q.offers {
			run.Parts = append(run.Parts, tidemill.PartRun{Partition: lane, First: o.First, Step: o.Step})
			run.Count, rows = min(run.Count, o.Count, c.grantableRowCount(q)/o.Step), rows+o.Step
		}
	}
	if rows == 0 {
		return false
	}
	run.Count = min(run.Count, (c.rowsUntilNextCut()+rows-1)/rows)
	if c.cfg.Staleness > 0 {
		run.Count = min(run.Count, int64(c.cfg.Staleness)+1-c.unfinishedRounds())
	}
	if run.Count <= 0 {
		return false
	}
	for _, p := range run.Parts {
		c.takeOfferedBatches(p.Partition, run.Count)
	}
	c.rowsSinceCut += rows * run.Count
	c.grantRun(run)
	return true
}

// unfinishedRounds returns the number of granted rounds, counted from the oldest one that some lane has not finished.
func (c *Core) unfinishedRounds() (n int64) {
	for _, run := range c.unfinishedRuns {
		if !c.runIncludesLanes(&run) {
			continue
		}
		finished := int64(0)
		if n == 0 {
			finished = run.Count
			for _, p := range run.Parts {
				finished = min(finished, max(0, c.workUnits[p.Partition].acked-p.First)/p.Step)
			}
		}
		n += run.Count - finished
	}
	return n
}

// runIncludesLanes reports whether a run of granted batches includes batches from the merged log, which lanes train.
func (c *Core) runIncludesLanes(run *tidemill.Run) bool {
	return run.Parts[0].Partition < c.laneCount()
}

// dequeueMergedRows removes the rows of a run of batches that is being granted from the queue of merged rows, and returns their
// range of the merged log.
func (c *Core) dequeueMergedRows(run *tidemill.Run) order.Span {
	if !c.runIncludesLanes(run) {
		return order.Span{}
	}
	m := &c.mergedLog
	span := m.queue.Take(run.Count * order.LaneShareOf(run, 0, c.laneCount()).Every)
	m.tail = append(m.tail, span)
	m.since.Rows, m.since.Picks = m.since.Rows+span.Rows, append(m.since.Picks, span.Picks...)
	c.cutRequested = c.cutRequested || len(m.since.Picks) > mostOrderBytes
	return span
}

// grantEffectFor returns the effect that grants a run of batches to one of its lanes or partitions. span is the run's range of
// the merged log.
func (c *Core) grantEffectFor(part int, run tidemill.Run, span order.Span) Effect {
	q := &c.workUnits[part]
	e := Effect{Kind: Grant, Member: q.owner.Member, Partition: part, Run: run, Next: q.next}
	if part < c.laneCount() {
		e.Order, e.Floor = span, c.mergedLog.tail[0].Rank
	}
	return e
}

// takeRowOrderSinceCut returns the order of the rows since the last cut, and starts recording the order for the next.
func (c *Core) takeRowOrderSinceCut() order.Span {
	m := &c.mergedLog
	since := m.since
	if m.queue != nil {
		m.since = order.Span{Rank: m.queue.Rank(), From: m.queue.Cut()}
	}
	return since
}

// grantedOffsets returns the cut below which everything is granted, by the job's partitions.
func (c *Core) grantedOffsets() tidemill.Cut {
	if c.laneCount() == 0 {
		return c.grantedCut()
	}
	return order.NewPartitionLaneMap(&c.assignment).Offsets(c.grantedCut(), c.mergedLog.queue.Cut())
}

// Trained returns a cut of the topic before which the lanes need no more rows in this generation. The caller must not
// change it.
func (c *Core) Trained() tidemill.Cut {
	switch {
	case c.mergedLog.queue == nil:
		return nil
	case len(c.mergedLog.tail) > 0:
		return c.mergedLog.tail[0].From
	}
	return c.mergedLog.queue.Cut()
}

// Offsets returns a function that converts a cut that a parameter server reports in this generation to offsets in the
// job's partitions. The function stays valid after further steps, but knows only the rows that were granted before this
// call.
func (c *Core) Offsets() func(tidemill.Cut) tidemill.Cut {
	if c.mergedLog.queue == nil {
		return tidemill.Cut.Clone
	}
	parts, tail, granted := order.NewPartitionLaneMap(&c.assignment), slices.Clone(c.mergedLog.tail), c.mergedLog.queue.Cut()
	return func(cut tidemill.Cut) tidemill.Cut {
		rank := cut[:min(len(cut), parts.Lanes)].Rows()
		if i := slices.IndexFunc(tail, func(s order.Span) bool { return rank < s.End() }); i >= 0 {
			return parts.Offsets(cut, tail[i].CutAt(rank))
		}
		return parts.Offsets(cut, granted)
	}
}
