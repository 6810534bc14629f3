package core

import "github.com/tidemill/tidemill"

// This file holds a parameter server's decisions about deltas, which carry recently changed rows to the serving
// versions. Training does not depend on deltas. A delta that cannot be produced is therefore skipped, and the next one
// starts again from the last snapshot.

// deltaState is the state of the sequence of deltas that this server produces.
type deltaState struct {
	pending  *Event // delta request that waits for its round or cut; nil if none
	last     int64  // number of the last delta; 0 if none since the last restore or shard move
	tracking bool   // changes are being tracked for the next delta
	idle     int    // number of snapshots since the last delta
}

// maxIdleSnapshots is the number of snapshots without a delta request after which changes are no longer tracked. It is
// above 1 because snapshots may be more frequent than deltas.
const maxIdleSnapshots = 10

// handleDeltaRequest handles a delta request.
func (c *Core) handleDeltaRequest(ev *Event) {
	if !c.isRequestCurrent(ev) {
		return
	}
	if w := c.deltas.pending; w != nil {
		c.refuse(w.ID, tidemill.ErrConflict, "the delta request was superseded by a later one")
	}
	e := *ev
	c.deltas.pending = &e
	c.captureDeltaIfDue()
}

// captureDeltaIfDue answers the waiting delta request once its round or cut is reached.
func (c *Core) captureDeltaIfDue() {
	ev := c.deltas.pending
	if ev == nil {
		return
	}
	now, missed := c.hasReachedCut(ev)
	if missed != nil {
		c.deltas.pending = nil
		c.emit(*missed)
		return
	}
	if !now {
		return
	}
	c.deltas.pending = nil
	switch last := c.basis.lastSnapshotNumber(); {
	case ev.Base != 0 && ev.Base != c.deltas.last:
		c.refuse(ev.ID, tidemill.ErrConflict, "delta %d is based on delta %d, but this server's last delta was %d", ev.Number, ev.Base, c.deltas.last)
		return
	case ev.Base == 0 && last > ev.Since:
		c.refuse(ev.ID, tidemill.ErrConflict, "delta %d is based on snapshot %d, but snapshot %d has been captured since", ev.Number, ev.Since, last)
		return
	}
	c.deltas.last, c.deltas.tracking, c.deltas.idle = ev.Number, true, 0
	c.emit(Effect{Kind: GiveChanges, ID: ev.ID, Whole: ev.Base == 0})
}

// stopDeltaTrackingIfIdle counts a snapshot, and stops tracking changes if deltas are no longer being requested.
func (c *Core) stopDeltaTrackingIfIdle() {
	if c.deltas.idle++; c.deltas.tracking && c.deltas.idle >= maxIdleSnapshots {
		c.deltas.last, c.deltas.tracking = 0, false
		c.emit(Effect{Kind: ForgetChanges})
	}
}
