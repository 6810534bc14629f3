package core

import (
	"slices"

	"github.com/tidemill/tidemill"
)

// This file is the part of Core that has parameter servers say what has changed, for the versions that serve. At staleness 0 nothing waits
// for that: the cut is that of the last round granted, and granting goes on. A server that is past the cut when it is asked refuses, and the
// next delta begins at the last snapshot. At other staleness nothing is granted until all servers have captured their state.

// deltas is how far what serves was told of changes in this generation.
type deltas struct {
	due    bool         // one was asked for
	number int64        // of the last one
	base   int64        // the last one, if all servers have given it under the present map of shards; else 0
	cut    tidemill.Cut // of base
	open   bool         // number is on its way
	holds  bool         // and nothing is granted until it is captured
	// since is the last snapshot that was asked for, and from its cut; 0: there is none.
	since int64
	from  tidemill.Cut
	// offsets and fromOffsets are cut and from by the job's partitions.
	offsets, fromOffsets tidemill.Cut
}

// begins notes where the state of a generation, or the next snapshot, stands.
func (d *deltas) begins(snapshot int64, cut, offsets tidemill.Cut) {
	d.since, d.from, d.fromOffsets = snapshot, cut.Clone(), offsets.Clone()
}

// emptyTries bounds the attempts at a first delta while nothing is granted.
const emptyTries = 3

// takeDelta asks for a delta if one is due and something was granted since the last.
func (c *Core) takeDelta() {
	d := &c.deltas
	if !d.due || d.open || c.writing || d.since == 0 || len(c.psIDs) == 0 {
		return
	}
	cut, from, fromOffsets := c.granted(), d.from, d.fromOffsets
	if d.base != 0 {
		from, fromOffsets = d.cut, d.offsets
	}
	// The first delta of a generation is taken even if it is empty: it tells the judge of a snapshot that is newer than the serving version.
	if slices.Equal(cut, from) && (d.base != 0 || d.number >= emptyTries) {
		return
	}
	d.number++
	d.due, d.open, d.holds = false, true, c.cfg.Staleness != 0
	d.cut, d.offsets = cut, c.grantedOffsets()
	c.emit(Effect{
		Kind: TakeDelta, Number: d.number, Base: d.base, Since: d.since, Round: c.round - 1, PS: c.psIDs,
		Cut: cut.Clone(), From: from.Clone(), Offsets: d.offsets.Clone(), FromOffsets: fromOffsets.Clone(),
	})
}

// deltaOver takes the news of a delta.
func (c *Core) deltaOver(ev *Event) {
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
