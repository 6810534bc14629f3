package core

import (
	"slices"

	"github.com/tidemill/tidemill"
)

// This file is the part of Core that requests deltas from the parameter servers, for live updates. At staleness 0
// training does not wait for a delta: its cut is that of the last granted round, and granting continues. A server that
// is already past the cut refuses, and the next delta then starts at the last snapshot. At any other staleness, no work
// is granted until all servers have captured their state.

// deltaState is the state of the live updates in this generation.
type deltaState struct {
	due    bool         // a delta has been requested
	number int64        // number of the last delta
	base   int64        // number of the last delta if all servers delivered it under the current shard map; otherwise 0
	cut    tidemill.Cut // cut of the last requested delta
	open   bool         // the last delta is still being fetched
	holds  bool         // no work is granted until the servers have captured the open delta
	// The field since is the number of the last requested snapshot, or 0 if there is none. deltaState.from holds that
	// snapshot's cut.
	since int64
	from  tidemill.Cut
	// offsets is the cut of the last requested delta, and fromOffsets is the cut of the last requested snapshot. Both
	// are indexed by the job's partitions, not like Core.workUnits.
	offsets, fromOffsets tidemill.Cut
}

// setBaseSnapshot records the snapshot from which deltas can start: the one that the generation restored, or one that has just
// been requested.
func (d *deltaState) setBaseSnapshot(snapshot int64, cut, offsets tidemill.Cut) {
	d.since, d.from, d.fromOffsets = snapshot, cut.Clone(), offsets.Clone()
}

// No delta is taken while the last cut is more than farBehind rows before the end of the initial backlog. Such a delta would be large,
// and its state would not be fresh anyway.
const farBehind = 10_000

// emptyTries bounds the attempts at a generation's first delta while no rows are granted.
const emptyTries = 3

// requestDeltaIfDue requests a delta if one is due and rows have been granted since the last one.
func (c *Core) requestDeltaIfDue() {
	d := &c.deltas
	if !d.due || d.open || c.writingAssignment || d.since == 0 || len(c.shardServers) == 0 {
		return
	}
	if lastCut := c.grantedOffsetSum() - c.rowsSinceCut; c.cfg.Existing-lastCut > farBehind {
		return
	}
	cut, from, fromOffsets := c.grantedCut(), d.from, d.fromOffsets
	if d.base != 0 {
		from, fromOffsets = d.cut, d.offsets
	}
	// The first delta of a generation is taken even if it is empty, because it informs the judge of a snapshot that is
	// newer than the serving version.
	if slices.Equal(cut, from) && (d.base != 0 || d.number >= emptyTries) {
		return
	}
	d.number++
	d.due, d.open, d.holds = false, true, c.cfg.Staleness != 0
	d.cut, d.offsets = cut, c.grantedOffsets()
	c.emit(Effect{
		Kind: TakeDelta, Number: d.number, Base: d.base, Since: d.since, Round: c.nextRound - 1, PS: c.shardServers,
		Cut: cut.Clone(), From: from.Clone(), Offsets: d.offsets.Clone(), FromOffsets: fromOffsets.Clone(),
	})
}

// handleDeltaProgress handles the events that report a delta's progress.
func (c *Core) handleDeltaProgress(ev *Event) {
	d := &c.deltas
	if !d.open || ev.Number != d.number {
		return
	}
	d.holds = false
	switch ev.Kind {
	case DeltaTaken:
		d.open, d.base = false, d.number
	case DeltaMissed:
		d.open, d.base = false, 0
	}
}
