package core

// This file plans cuts while an endless job is behind its stream. Each cut becomes a version, and the judge scores the rows after it
// with that version. The cuts get closer towards the end, so that the newest version is judged on the newest rows.

const (
	// minBacklog is the minimum number of waiting rows that count as a backlog.
	minBacklog = 2500
	// The distance between cuts is a quarter of the rows trained since the backlog began, but at least firstStep rows.
	// Near the backlog's end, each cut halves the remaining rows, down to a distance of lastStep rows.
	// With Config.BacklogSpacing, the distance is all of those rows, and near the end each cut leaves a quarter.
	firstStep = 4000
	lastStep  = 250
)

// backlogTracker tracks how far the job is behind its stream. A position is a sum of offsets over all of the job's partitions
// or lanes.
type backlogTracker struct {
	active bool  // the job is in a backlog, and cuts are planned for it
	began  int64 // the last position at which the job was caught up, before the current backlog began
	end    int64 // the position of the last planned cut; 0 while that is unknown
	tick   int64 // the position at the last timed snapshot
	usual  int64 // number of rows granted in the last complete snapshot interval
}

// grantedOffsetSum returns the sum of the offsets below which rows are granted.
func (c *Core) grantedOffsetSum() (at int64) {
	for p := range c.workUnits {
		at += c.workUnits[p].next
	}
	return at
}

// ungrantedRows returns the number of known rows that are not granted yet, and whether these are all that the stream has.
func (c *Core) ungrantedRows() (rows int64, all bool) {
	all = c.laneCount() == 0 || c.mergedLog.caughtUp
	if c.laneCount() > 0 {
		rows = c.mergedLog.queue.Rows()
	}
	for p := c.laneCount(); p < len(c.workUnits); p++ {
		for _, o := range c.workUnits[p].offers {
			rows += o.Step * o.Count
		}
	}
	return rows, all
}

// endBacklogSnapshotInterval ends a snapshot interval.
func (c *Core) endBacklogSnapshotInterval() {
	if b, at := &c.backlog, c.grantedOffsetSum(); b.tick > 0 {
		b.usual, b.tick = max(0, at-b.tick), at
	}
}

// updateBacklog starts, extends and ends a backlog. A job is behind if more rows wait than it usually trains between two snapshots.
func (c *Core) updateBacklog() {
	if !c.cfg.CutBacklogs {
		return
	}
	b, at := &c.backlog, c.grantedOffsetSum()
	if at < c.cfg.Existing || at == 0 { // Config.Proofs already has the cuts for the initial backlog
		return
	}
	if b.tick == 0 {
		*b = backlogTracker{began: at, tick: at}
	}
	if b.active && b.end > 0 && at-c.rowsSinceCut >= b.end {
		b.active, b.began = false, at
	}
	waiting, all := c.ungrantedRows()
	if !b.active && all {
		b.began = at
	}
	// The limit includes a quarter of the rows granted since the last timed snapshot. Otherwise a stream that has just
	// become fast would count as one backlog after another.
	limit := max(minBacklog, b.usual, (at-b.tick)/4)
	if waiting > limit || !b.active && at-b.began+waiting > limit {
		b.active, b.end = true, 0
	}
	if b.active && b.end == 0 && all {
		b.end = at + waiting
	}
}

// rowsUntilBacklogCut returns how many rows may be granted at a position before the next planned cut, or false if none is planned.
func (c *Core) rowsUntilBacklogCut(at int64) (int64, bool) {
	b, last := &c.backlog, at-c.rowsSinceCut
	if !b.active || b.end > 0 && last >= b.end {
		return 0, false
	}
	sparse, least := c.cfg.BacklogSpacing > 0, max(lastStep, c.cfg.BacklogSpacing)
	step := max(firstStep, (last-b.began)/4)
	if sparse {
		step = max(firstStep, last-b.began)
	}
	switch rest := b.end - last; {
	case b.end == 0:
	case rest < 2*least:
		step = rest
	case sparse:
		step = min(step, rest-max(least, rest/4))
	default:
		step = min(step, rest/2)
	}
	return step - c.rowsSinceCut, true
}
