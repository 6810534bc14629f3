package core

import (
	"maps"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// This file is the part of Core that moves a shard from one parameter server to another during training. The new owner
// copies the shard while the old owner keeps applying gradients and tracks the changes. Training then pauses with every
// server at the same cut, and the new owner fetches the changes and the ledger. Finally a new assignment names the new
// owner. Only then does the new owner serve the shard and the old owner drop it.
//
// # Live shard handover
//
// Placement (core/placement.go) uses rendezvous hashing with bounded loads, so few shards move when the members change.
//
// The map from shards to owners has a number (Assignment.Routes), which every request, report and grant carries. On a new map, every
// partition rejoins by the ordinary takeover, so handover needs no protocol of its own.
//
//   - If a move fails, the shard stays with its owner and training resumes within a second. A leaving server gets 10 s and immediate
//     retries, because its exit with shards rewinds the job.
//   - The set of changed rows moves with the shard, so the next snapshot stays incremental.
//
// Rejected:
//   - Copying at the quiet point. The stall would grow with the shard.
//   - Forwarding pushes while both servers apply them. There is no stall, but two ledgers must agree and every failure is a special case.
//   - Moving all shards at one quiet point. The stall is as long as all single stalls together, and one failure loses every move.

// incomingShard is a shard that is being copied to this server.
type incomingShard struct {
	id     uint64       // ID of the request in progress; 0 if none
	copy   uint64       // number of the owner's newest reply; 0 if the shard is not copied yet
	ledger *wire.Ledger // the owner's ledger; nil until the copy is complete
}

// startShardCopy begins to copy a shard from its owner.
func (c *Core) startShardCopy(ev *Event) {
	if !c.canAdoptShard(ev) {
		return
	}
	if c.shards[ev.Shard] {
		c.refuse(ev.ID, tidemill.ErrConflict, "this server already owns shard %d", ev.Shard)
		return
	}
	if was := c.in[ev.Shard]; was != nil && was.id != 0 {
		c.refuse(was.id, tidemill.ErrConflict, "the request was superseded by a later one")
	}
	c.in[ev.Shard] = &incomingShard{id: ev.ID}
	c.emit(Effect{Kind: Fetch, ID: ev.ID, Shard: ev.Shard})
}

// handleShardFetched handles the result of a Fetch effect and answers the Adopt request.
func (c *Core) handleShardFetched(ev *Event) {
	in := c.in[ev.Shard]
	if in == nil || in.id != ev.ID {
		return // a later request has superseded this one
	}
	in.id = 0
	if ev.Err != nil {
		delete(c.in, ev.Shard)
		c.emit(Effect{Kind: Discard, Shard: ev.Shard})
		c.emit(Effect{Kind: Refuse, ID: ev.ID, Err: ev.Err})
		return
	}
	in.copy = ev.Copy
	c.emit(Effect{Kind: Accept, ID: ev.ID})
}

// fetchFinalChanges fetches the changes that the owner has applied to a shard since it was copied. Every server must be at the
// event's cut.
func (c *Core) fetchFinalChanges(ev *Event) {
	if !c.canAdoptShard(ev) {
		return
	}
	in := c.in[ev.Shard]
	switch {
	case in == nil || in.copy == 0:
		c.refuse(ev.ID, tidemill.ErrConflict, "shard %d has not been copied", ev.Shard)
		return
	case in.ledger != nil && isLedgerAtRoundAndCut(in.ledger, ev):
		c.emit(Effect{Kind: Accept, ID: ev.ID}) // repeated request
		return
	case c.ready && !c.isExactlyAtCut(ev):
		c.refuse(ev.ID, tidemill.ErrConflict, "this server is at round %d and cut %v, but the request is for round %d and cut %v", c.round, c.Cut(), ev.Round, ev.Cut)
		return
	}
	if in.id != 0 {
		c.refuse(ev.ID, tidemill.ErrNotReady, "shard %d is being fetched", ev.Shard)
		return
	}
	in.id, in.ledger = ev.ID, nil
	c.emit(Effect{Kind: FetchRest, ID: ev.ID, Shard: ev.Shard, Copy: in.copy, Round: ev.Round, Cut: ev.Cut})
}

// handleFinalChanges handles the result of a FetchRest effect and answers the Settle request.
func (c *Core) handleFinalChanges(ev *Event) {
	in := c.in[ev.Shard]
	if in == nil || in.id != ev.ID {
		return
	}
	in.id = 0
	if ev.Err != nil {
		// Only some of the changes may have arrived, so the copy is no longer usable.
		delete(c.in, ev.Shard)
		c.emit(Effect{Kind: Discard, Shard: ev.Shard})
		c.emit(Effect{Kind: Refuse, ID: ev.ID, Err: ev.Err})
		return
	}
	in.ledger = ev.Ledger
	c.emit(Effect{Kind: Accept, ID: ev.ID})
}

// serveShardCopy answers a server that copies a shard. It sends the entire shard if ev.Copy is 0, and otherwise the changes since
// the previous reply.
func (c *Core) serveShardCopy(ev *Event) {
	if !c.isRequestCurrent(ev) || !c.ownsShard(ev) {
		return
	}
	if ev.Copy != 0 && !c.continuesLastShardCopy(ev) {
		return
	}
	c.copies++
	c.outgoing[ev.Shard] = c.copies
	c.emit(Effect{Kind: Give, ID: ev.ID, Shard: ev.Shard, Copy: c.copies, Whole: ev.Copy == 0})
}

// sendFinalShardChanges answers a server that needs only the final changes and the ledger to take over a shard.
func (c *Core) sendFinalShardChanges(ev *Event) {
	if !c.isRequestCurrent(ev) || !c.ownsShard(ev) {
		return
	}
	if !c.continuesLastShardCopy(ev) {
		return
	}
	if !c.isExactlyAtCut(ev) {
		c.refuse(ev.ID, tidemill.ErrConflict, "this server is at round %d and cut %v, but the request is for round %d and cut %v", c.round, c.Cut(), ev.Round, ev.Cut)
		return
	}
	c.copies++
	c.outgoing[ev.Shard] = c.copies
	l := &wire.Ledger{Round: c.round, Examples: c.examples, Epochs: slices.Clone(c.epochs), Committed: c.basis.committed, Tried: c.basis.tried}
	for _, m := range c.ledger {
		l.Marks = append(l.Marks, wire.Mark{Floor: m.floor, Next: m.next, Applied: slices.Clone(m.last)})
	}
	c.emit(Effect{Kind: GiveRest, ID: ev.ID, Shard: ev.Shard, Copy: c.copies, Ledger: l})
}

// continuesLastShardCopy reports whether a request for a shard's changes continues from this server's newest reply for that shard. If
// not, it refuses the request. Each reply has its own number, and the changes that it carried are no longer tracked. A
// server that missed a reply, because the request was duplicated or the reply was lost, must therefore start again.
func (c *Core) continuesLastShardCopy(ev *Event) bool {
	if ev.Copy != 0 && c.outgoing[ev.Shard] == ev.Copy {
		return true
	}
	c.refuse(ev.ID, tidemill.ErrConflict, "copy %d of shard %d is not the newest", ev.Copy, ev.Shard)
	return false
}

// ownsShard reports whether this server owns the event's shard. If not, it refuses the event.
func (c *Core) ownsShard(ev *Event) bool {
	if ev.Shard < 0 || ev.Shard >= len(c.shards) || !c.shards[ev.Shard] {
		c.refuse(ev.ID, tidemill.ErrInvalid, "this server does not own shard %d", ev.Shard)
		return false
	}
	return true
}

// canAdoptShard reports whether this server can take over the event's shard, and refuses the event if not. The generation
// and shard map must be current, and the shard number valid. The state must be restored, unless this server owns no
// shard and so has nothing to restore.
func (c *Core) canAdoptShard(ev *Event) bool {
	if !c.checkRouting(ev) {
		return false
	}
	if ev.Shard < 0 || ev.Shard >= len(c.shards) {
		c.refuse(ev.ID, tidemill.ErrInvalid, "shard %d is out of range; the job has %d shards", ev.Shard, len(c.shards))
		return false
	}
	if !c.ready && slices.Contains(c.shards, true) {
		c.refuse(ev.ID, tidemill.ErrNotReady, "generation %d is being restored", c.generation)
		return false
	}
	return true
}

// isExactlyAtCut reports whether this server is exactly after the event's round and at its cut, with no push buffered.
func (c *Core) isExactlyAtCut(ev *Event) bool {
	return len(c.gathered) == 0 && c.round == ev.Round && slices.Equal(c.Cut(), ev.Cut)
}

// isLedgerAtRoundAndCut reports whether l is at the event's round and cut.
func isLedgerAtRoundAndCut(l *wire.Ledger, ev *Event) bool {
	if l.Round != ev.Round || len(l.Marks) != len(ev.Cut) {
		return false
	}
	for p, m := range l.Marks {
		if m.Next != ev.Cut[p] {
			return false
		}
	}
	return true
}

// applyShardMap applies the shard map of an assignment of the same generation. It installs newly assigned shards and drops
// the shards that have moved away.
func (c *Core) applyShardMap(ev *Event) {
	if ev.Routes <= c.routes {
		return
	}
	c.routes = ev.Routes
	for _, w := range c.waiting {
		c.refuse(w.id, tidemill.ErrFenced, "shards have moved between servers")
	}
	c.waiting = c.waiting[:0]
	if w := c.deltas.pending; w != nil {
		c.refuse(w.ID, tidemill.ErrFenced, "shards have moved between servers")
	}
	c.deltas.pending, c.deltas.last = nil, 0
	restoring := !c.ready && slices.Contains(c.shards, true)
	for s, mine := range ev.Shards {
		switch have := s < len(c.shards) && c.shards[s]; {
		case have && !mine:
			c.emit(Effect{Kind: Drop, Shard: s})
		case mine && !have:
			in := c.in[s]
			if restoring || in == nil || in.ledger == nil || c.ready && !c.isAtLedgerPosition(in.ledger) {
				// The shard was never handed over, or training has continued since the handover. Only a rewind can
				// repair this, so all further requests are refused.
				c.broken = true
				continue
			}
			if !c.ready {
				c.adoptLedger(in.ledger)
			}
			delete(c.in, s)
			c.emit(Effect{Kind: Install, Shard: s, Whole: !c.basis.matchesLedger(in.ledger)})
		}
	}
	c.shards = slices.Clone(ev.Shards)
	for _, s := range slices.Sorted(maps.Keys(c.in)) { // discard the copies in progress: their requests carry the old shard map and would be refused
		c.emit(Effect{Kind: Discard, Shard: s})
	}
	clear(c.in)
	for _, s := range slices.Sorted(maps.Keys(c.outgoing)) {
		c.emit(Effect{Kind: Forget, Shard: s})
	}
	clear(c.outgoing)
	if !slices.Contains(c.shards, true) {
		c.ready = false // a server without shards gets no pushes, so its ledger of applied offsets becomes outdated
	}
}

// isAtLedgerPosition reports whether this server is at the same round, example count and cut as l, with no push buffered.
func (c *Core) isAtLedgerPosition(l *wire.Ledger) bool {
	return len(c.gathered) == 0 && c.round == l.Round && c.examples == l.Examples &&
		slices.EqualFunc(c.ledger, l.Marks, func(a ledgerEntry, b wire.Mark) bool { return a.next == b.Next })
}

// adoptLedger adopts the ledger that arrived with this server's first shard.
func (c *Core) adoptLedger(l *wire.Ledger) {
	c.round, c.examples, c.ready = l.Round, l.Examples, true
	c.basis.committed, c.basis.tried = l.Committed, l.Tried
	c.ledger = c.ledger[:0]
	for p, m := range l.Marks {
		c.ledger = append(c.ledger, ledgerEntry{floor: m.Floor, next: m.Next, last: slices.Clone(m.Applied)})
		c.growLedger(p)
	}
	for p, e := range l.Epochs {
		c.growLedger(p)
		c.epochs[p] = max(c.epochs[p], e)
	}
}

// Admits reports whether the state is ready for a request with the given generation and shard map version.
func (c *Core) Admits(generation, routes uint64) bool {
	return c.ready && !c.broken && generation == c.generation && routes == c.routes
}
