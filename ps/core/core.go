package core

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// Core is the protocol state of one job in one parameter server: which workers may push, which ranges were applied, and
// which requests are waiting. It is a step function (state, event) → (state, effects) without I/O, clock or goroutine.
// The simulator and Server run the same Core. The caller (the runner) holds the rows and tensors.
//
// All shards of a process see every push, even an empty one, so they share one ledger of applied offsets.
type Core struct {
	staleness       int
	generation      uint64 // current generation; 0 before the first assignment
	seq             uint64 // sequence number of the newest assignment
	routes          uint64 // version of the shard map from which Core.shards was set
	ready           bool   // the state is usable: it was restored to the generation's cut, or arrived with the first shard from another server
	broken          bool   // a shard that is assigned to this server is missing
	shards          []bool // whether this server owns a shard, indexed by shard
	in              map[int]*incomingShard
	outgoing        map[int]uint64 // number of the newest copy sent to another server, by shard
	copies          uint64         // number of shard copies sent so far
	round           int64          // last round applied (staleness 0)
	examples        int64          // number of examples applied so far, over all partitions
	ledger          []ledgerEntry
	epochs          []uint64      // newest known epoch, indexed by partition
	members         []int         // partitions that take part in the incomplete round
	gathered        []pendingPush // buffered pushes of the incomplete round, by ascending partition
	waiting         []waitingPull // pulls that cannot be served yet
	pendingSnapshot *Event        // snapshot request that waits for its round or cut; nil if none
	basis           baseSnapshots // possible bases of the next snapshot
	deltas          deltaState
	out             []Effect
}

// ledgerEntry records which offsets of one partition have been applied. This server has applied all offsets below ledgerEntry.next,
// and every shard has applied all offsets below ledgerEntry.floor. ledgerEntry.last lists the ranges between these two offsets as
// they were pushed.
type ledgerEntry struct {
	floor, next int64
	last        []tidemill.Range
}

type pendingPush struct {
	partition int
	rng       tidemill.Range
	examples  int64
	payload   any
}

// waitingPull is a pull that cannot be served yet. At staleness 0 it waits until the previous round is applied. Otherwise it
// waits until the partition's offsets below waitingPull.after are applied.
type waitingPull struct {
	id        uint64
	round     int64
	partition int
	after     int64
}

// EventKind is the type of an Event.
type EventKind uint8

// Kinds of events.
const (
	// Assign reports a newer assignment. It sets Seq, Generation, Epochs (by partition), Routes, Shards (the shards of
	// this server) and Cut. Cut is the position at which the generation begins. A partition that was added later also
	// begins at its offset in Cut.
	Assign EventKind = iota + 1
	// Restored reports that the runner has restored the state of Generation to Cut, Round and Examples. Number is the
	// snapshot that was loaded, or 0 if there was none.
	Restored
	// Pull requests parameters. At staleness 0 they must be the parameters after round Round−1. Otherwise they must
	// include the partition's offsets below After.
	Pull
	// Push delivers the gradient of Range as an opaque Payload. Examples is the number of its examples, and Members
	// lists the partitions of the round. Every shard has applied all offsets below Floor.
	Push
	// Fence makes Epoch the only epoch that may push for Partition from now on.
	Fence
	// Snapshot requests the state after Round (at staleness 0) or at Cut, for snapshot Number. Base is the last
	// committed snapshot, or 0 if there is none.
	Snapshot
	// An Adopt event asks this server to copy Shard from its owner. A Settle event asks it to fetch the shard's
	// remaining changes while training is paused after Round and at Cut.
	Adopt
	Settle
	// Fetched and Settled report the end of the Fetch or FetchRest effect of request ID. Fetched carries the number of
	// the owner's last reply in Copy, and Settled carries the owner's Ledger. If the effect failed, Err is set.
	Fetched
	Settled
	// A Copy event is another server's request for the contents of Shard. If the field Copy is 0, it requests the
	// entire shard, and otherwise the changes since the reply with that number. A CopyRest event requests the remaining
	// changes and the ledger of applied batches, after Round and at Cut.
	Copy
	CopyRest
	// Changes requests delta Number, after Round (at staleness 0) or at Cut. The delta holds the rows that have changed
	// since delta Base. If Base is 0, it holds the rows that have changed since the last snapshot, whose number must be
	// at most Since.
	Changes
)

// Event is one input of the core. Fields that are not documented for its kind are ignored.
type Event struct {
	Kind       EventKind
	ID         uint64 // identifies the request in the effects that answer it
	Generation uint64
	Partition  int
	Epoch      uint64
	Round      int64
	Range      tidemill.Range
	Floor      int64
	After      int64
	Members    []int // partitions of the round, ascending; the core does not keep the slice
	Examples   int64
	Cut        tidemill.Cut
	Epochs     []uint64 // for Assign: current epochs, indexed by partition
	Number     int64
	Base       int64
	Since      int64
	Seq        uint64
	Routes     uint64 // version of the shard map that the sender of the request used
	Shards     []bool // for Assign: whether this server owns a shard, indexed by shard
	Shard      int
	Copy       uint64
	Ledger     *wire.Ledger
	Err        error
	Payload    any
}

// EffectKind is the type of an Effect, an action that the runner must carry out.
type EffectKind uint8

// Kinds of effects.
const (
	// Refuse answers request ID with Err.
	Refuse EffectKind = iota + 1
	// Restore restores rows, tensors and transform state to the cut of Generation. The runner then reports Restored.
	Restore
	// Serve answers the pull ID from the current state.
	Serve
	// Apply applies Payload, the gradient of Range in Partition. Before is the number of examples applied earlier. At
	// staleness 0 the Apply effects of a round are consecutive and in ascending partition order, and all but the last
	// have More set.
	Apply
	// Accept answers the push ID: its range is applied or buffered.
	Accept
	// Fenced answers the fence request ID. The field Held gives this server's progress on the partition, from which the
	// partition's new owner resumes.
	Fenced
	// Capture answers the snapshot request ID. The runner marks the state copy-on-write now, and writes it later as an
	// increment on Base. Attempt is the sequence number of the capture.
	Capture
	// Fetch copies Shard from its owner, and then reports Fetched for ID. FetchRest fetches the changes since reply
	// number Copy, and then reports Settled.
	Fetch
	FetchRest
	// Discard drops the fetched copy of Shard, and Install makes that copy part of the job. Install sets Whole if the
	// shard's former owner tracked changes relative to other snapshots than this server does, so that its record of
	// changed rows is unusable here.
	Discard
	Install
	// Drop releases Shard, which now belongs to another server.
	Drop
	// Give answers request ID of a server that copies Shard; Copy is the number of the reply. The runner marks Shard
	// copy-on-write and starts to track its changes. It sends the entire shard if Whole is set, and otherwise the
	// changes since the previous reply. The effect GiveRest also sends Ledger and the small parts of the state, such as
	// dense blocks. The effect Forget stops tracking the changes.
	Give
	GiveRest
	Forget
	// GiveChanges answers the delta request ID. The runner marks the state copy-on-write and starts to track further
	// changes. It sends the rows that have changed since the last delta or, if Whole is set, since the last snapshot.
	// ForgetChanges stops tracking the changes.
	GiveChanges
	ForgetChanges
)

// Effect is one output of the core. The runner must carry out effects in order.
type Effect struct {
	Kind       EffectKind
	ID         uint64
	Generation uint64
	Partition  int
	Range      tidemill.Range
	Before     int64
	Payload    any
	Held       wire.Held
	Err        error
	Base       Base
	Attempt    int64
	Shard      int
	Copy       uint64
	Whole      bool
	Round      int64
	Cut        tidemill.Cut
	Ledger     *wire.Ledger
	More       bool // for Apply: the next effect is another Apply of the same round
}

// New returns a core that has no assignment yet and refuses everything but Assign.
func New(staleness int) *Core {
	return &Core{staleness: staleness, in: map[int]*incomingShard{}, outgoing: map[int]uint64{}}
}

// Step applies an event. The returned effects are valid until the next Step.
func (c *Core) Step(ev *Event) []Effect {
	c.out = c.out[:0]
	switch ev.Kind {
	case Assign:
		c.handleAssignment(ev)
	case Restored:
		c.handleShardsRestored(ev)
	case Pull:
		if c.admitRequest(ev) {
			c.pull(ev)
		}
	case Push:
		if c.admitRequest(ev) {
			c.push(ev)
		}
	case Fence:
		c.fence(ev)
	case Snapshot:
		c.handleSnapshotRequest(ev)
	case Adopt:
		c.startShardCopy(ev)
	case Settle:
		c.fetchFinalChanges(ev)
	case Fetched:
		c.handleShardFetched(ev)
	case Settled:
		c.handleFinalChanges(ev)
	case Copy:
		c.serveShardCopy(ev)
	case CopyRest:
		c.sendFinalShardChanges(ev)
	case Changes:
		c.handleDeltaRequest(ev)
	}
	return c.out
}

// Generation returns the generation the core is in, and whether its state is restored.
func (c *Core) Generation() (uint64, bool) { return c.generation, c.ready }

// Examples returns the number of examples applied.
func (c *Core) Examples() int64 { return c.examples }

// Round returns the last round applied.
func (c *Core) Round() int64 { return c.round }

// Cut returns the offsets below which everything is applied.
func (c *Core) Cut() tidemill.Cut {
	cut := make(tidemill.Cut, len(c.ledger))
	for i, m := range c.ledger {
		cut[i] = m.next
	}
	return cut
}

func (c *Core) emit(e Effect) { c.out = append(c.out, e) }

func (c *Core) refuse(id uint64, kind error, format string, args ...any) {
	c.emit(Effect{Kind: Refuse, ID: id, Err: fmt.Errorf("ps: "+format+": %w", append(args, kind)...)})
}

func (c *Core) handleAssignment(ev *Event) {
	if ev.Generation < c.generation {
		return
	}
	c.seq = max(c.seq, ev.Seq)
	if ev.Generation == c.generation {
		for p := len(c.ledger); p < len(ev.Epochs); p++ {
			c.growLedger(p)
			if p < len(ev.Cut) {
				c.ledger[p] = ledgerEntry{floor: ev.Cut[p], next: ev.Cut[p]}
			}
		}
		for p, e := range ev.Epochs {
			c.epochs[p] = max(c.epochs[p], e)
		}
		c.applyShardMap(ev)
		return
	}
	// A new generation begins. All waiting requests belong to the old one and are refused.
	for _, w := range c.waiting {
		c.refuse(w.id, tidemill.ErrFenced, "the job was rewound to its last snapshot")
	}
	if c.pendingSnapshot != nil {
		c.refuse(c.pendingSnapshot.ID, tidemill.ErrFenced, "the job was rewound to its last snapshot")
	}
	if w := c.deltas.pending; w != nil {
		c.refuse(w.ID, tidemill.ErrFenced, "the job was rewound to its last snapshot")
	}
	c.deltas = deltaState{}
	c.generation, c.ready = ev.Generation, false
	c.waiting, c.gathered, c.members, c.pendingSnapshot = c.waiting[:0], c.gathered[:0], c.members[:0], nil
	c.ledger = make([]ledgerEntry, len(ev.Epochs))
	c.epochs = slices.Clone(ev.Epochs)
	for _, s := range slices.Sorted(maps.Keys(c.in)) {
		if in := c.in[s]; in.id != 0 {
			c.refuse(in.id, tidemill.ErrFenced, "the job was rewound to its last snapshot")
		}
		c.emit(Effect{Kind: Discard, Shard: s})
	}
	for _, s := range slices.Sorted(maps.Keys(c.outgoing)) {
		c.emit(Effect{Kind: Forget, Shard: s})
	}
	clear(c.in)
	clear(c.outgoing)
	had := slices.Contains(c.shards, true)
	c.shards, c.routes, c.broken = slices.Clone(ev.Shards), ev.Routes, false
	if slices.Contains(c.shards, true) || had {
		c.emit(Effect{Kind: Restore, Generation: ev.Generation})
	}
}

func (c *Core) handleShardsRestored(ev *Event) {
	if ev.Generation != c.generation || c.ready || !slices.Contains(c.shards, true) {
		return
	}
	c.ready = true
	c.round, c.examples = ev.Round, ev.Examples
	c.basis.resetTo(ev.Number)
	for p, next := range ev.Cut {
		c.growLedger(p)
		c.ledger[p] = ledgerEntry{floor: next, next: next}
	}
}

func (c *Core) growLedger(p int) {
	for len(c.ledger) <= p {
		c.ledger = append(c.ledger, ledgerEntry{})
	}
	for len(c.epochs) <= p {
		c.epochs = append(c.epochs, 0)
	}
}

// isRequestCurrent reports whether the event has the current generation and shard map, and the state is restored. If not, it
// refuses the event.
func (c *Core) isRequestCurrent(ev *Event) bool {
	if !c.checkRouting(ev) {
		return false
	}
	if !c.ready {
		c.refuse(ev.ID, tidemill.ErrNotReady, "generation %d is being restored", c.generation)
	}
	return c.ready
}

// checkRouting reports whether the event has the current generation and shard map, and no assigned shard is missing. If
// not, it refuses the event.
func (c *Core) checkRouting(ev *Event) bool {
	switch {
	case ev.Generation < c.generation:
		c.refuse(ev.ID, tidemill.ErrFenced, "generation %d is outdated; the current one is %d", ev.Generation, c.generation)
	case ev.Generation > c.generation:
		c.refuse(ev.ID, tidemill.ErrNotReady, "this server has not received generation %d yet", ev.Generation)
	case ev.Routes < c.routes:
		c.refuse(ev.ID, tidemill.ErrFenced, "shard map %d is outdated; the current one is %d", ev.Routes, c.routes)
	case ev.Routes > c.routes:
		c.refuse(ev.ID, tidemill.ErrNotReady, "this server has not received shard map %d yet", ev.Routes)
	case c.broken:
		c.refuse(ev.ID, tidemill.ErrConflict, "shard map %d assigns this server a shard that it does not hold", c.routes)
	default:
		return true
	}
	return false
}

// admitRequest reports whether a pull or push has the current generation, shard map and partition epoch. If not, it refuses
// the event.
func (c *Core) admitRequest(ev *Event) bool {
	if !c.isRequestCurrent(ev) {
		return false
	}
	if !c.hasPartition(ev) {
		return false
	}
	if ev.Epoch < c.epochs[ev.Partition] {
		c.refuse(ev.ID, tidemill.ErrFenced, "epoch %d of partition %d is outdated; the current one is %d", ev.Epoch, ev.Partition, c.epochs[ev.Partition])
		return false
	}
	if ev.Epoch > c.epochs[ev.Partition] {
		c.refuse(ev.ID, tidemill.ErrNotReady, "epoch %d of partition %d has not fenced its predecessor", ev.Epoch, ev.Partition)
		return false
	}
	return true
}

// hasPartition reports whether the event's partition is in the newest assignment that this server has received. If not, it
// refuses the event.
func (c *Core) hasPartition(ev *Event) bool {
	if ev.Partition >= len(c.ledger) && ev.Epoch > c.seq {
		c.refuse(ev.ID, tidemill.ErrNotReady, "partition %d was added in assignment %d, but this server has only received assignment %d", ev.Partition, ev.Epoch, c.seq)
		return false
	}
	if ev.Partition < 0 || ev.Partition >= len(c.ledger) {
		c.refuse(ev.ID, tidemill.ErrInvalid, "partition %d is out of range; the job has %d partitions", ev.Partition, len(c.ledger))
		return false
	}
	return true
}

func (c *Core) pull(ev *Event) {
	w := waitingPull{ev.ID, ev.Round, ev.Partition, ev.After}
	if c.canServePull(w) {
		c.emit(Effect{Kind: Serve, ID: ev.ID})
		return
	}
	if c.staleness == 0 && ev.Round <= c.round {
		// The pull is for a round that is already applied. That should not happen, because a round is not complete
		// until every partition that pulled for it has pushed.
		c.refuse(ev.ID, tidemill.ErrConflict, "round %d is already applied; the parameters are at round %d", ev.Round, c.round)
		return
	}
	c.waiting = append(c.waiting, w)
}

// canServePull reports whether the current parameters satisfy a pull.
func (c *Core) canServePull(w waitingPull) bool {
	if c.staleness == 0 {
		return w.round == c.round+1
	}
	return c.ledger[w.partition].next >= w.after
}

// answerWaitingRequests is called after pushes have been applied. It answers the snapshot request, the delta request and the pulls
// that were waiting for these pushes.
func (c *Core) answerWaitingRequests() {
	c.captureSnapshotIfDue()
	c.captureDeltaIfDue()
	keep := c.waiting[:0]
	for _, w := range c.waiting {
		if c.canServePull(w) {
			c.emit(Effect{Kind: Serve, ID: w.id})
		} else {
			keep = append(keep, w)
		}
	}
	c.waiting = keep
}

func (c *Core) push(ev *Event) {
	m := &c.ledger[ev.Partition]
	if applied, bad := m.isApplied(ev.Range); applied {
		c.emit(Effect{Kind: Accept, ID: ev.ID})
		return
	} else if bad {
		c.refuse(ev.ID, tidemill.ErrInvalid, "range %v of partition %d overlaps the offsets below %d, which are already applied", ev.Range, ev.Partition, m.next)
		return
	}
	if ev.Range.First > m.next {
		c.refuse(ev.ID, tidemill.ErrNotReady, "range %v of partition %d leaves a gap after %d", ev.Range, ev.Partition, m.next)
		return
	}
	e := pendingPush{ev.Partition, ev.Range, ev.Examples, ev.Payload}
	if c.staleness != 0 {
		c.applyPush(e, ev.Floor, false)
		c.emit(Effect{Kind: Accept, ID: ev.ID})
		c.answerWaitingRequests()
		return
	}
	if ev.Round != c.round+1 {
		c.refuse(ev.ID, tidemill.ErrNotReady, "push for round %d, but the next round is %d", ev.Round, c.round+1)
		return
	}
	if len(c.gathered) == 0 {
		c.members = append(c.members[:0], ev.Members...)
	} else if !slices.Equal(c.members, ev.Members) {
		c.refuse(ev.ID, tidemill.ErrInvalid, "round %d has partitions %v, but this push lists %v", ev.Round, c.members, ev.Members)
		return
	}
	at, found := slices.BinarySearchFunc(c.gathered, ev.Partition, func(e pendingPush, p int) int { return e.partition - p })
	if found {
		if c.gathered[at].rng != ev.Range {
			c.refuse(ev.ID, tidemill.ErrInvalid, "round %d holds range %v of partition %d, not %v", ev.Round, c.gathered[at].rng, ev.Partition, ev.Range)
			return
		}
		c.emit(Effect{Kind: Accept, ID: ev.ID})
		return
	}
	if !slices.Contains(c.members, ev.Partition) {
		c.refuse(ev.ID, tidemill.ErrInvalid, "partition %d takes no part in round %d", ev.Partition, ev.Round)
		return
	}
	m.raiseFloor(ev.Floor)
	c.gathered = slices.Insert(c.gathered, at, e)
	if len(c.gathered) == len(c.members) {
		for i, e := range c.gathered {
			c.applyPush(e, c.ledger[e.partition].floor, i+1 < len(c.gathered))
		}
		clear(c.gathered)
		c.gathered = c.gathered[:0]
		c.round++
	}
	c.emit(Effect{Kind: Accept, ID: ev.ID})
	if len(c.gathered) == 0 {
		c.answerWaitingRequests()
	}
}

// isApplied reports whether the offset range r is already applied. The result bad is true if r overlaps applied offsets but
// does not equal an applied range.
func (m *ledgerEntry) isApplied(r tidemill.Range) (applied, bad bool) {
	if r.First >= m.next {
		return false, false
	}
	if r.Next <= m.floor || slices.Contains(m.last, r) {
		return true, false
	}
	return false, true
}

func (m *ledgerEntry) raiseFloor(floor int64) {
	m.floor = max(m.floor, min(floor, m.next))
	for len(m.last) > 0 && m.last[0].Next <= m.floor {
		m.last = slices.Delete(m.last, 0, 1)
	}
}

func (c *Core) applyPush(e pendingPush, floor int64, more bool) {
	m := &c.ledger[e.partition]
	m.raiseFloor(floor)
	m.last = append(m.last, e.rng)
	m.next = e.rng.Next
	c.emit(Effect{Kind: Apply, Partition: e.partition, Range: e.rng, Before: c.examples, Payload: e.payload, More: more})
	c.examples += e.examples
}

func (c *Core) fence(ev *Event) {
	if !c.isRequestCurrent(ev) || !c.hasPartition(ev) {
		return
	}
	if ev.Epoch < c.epochs[ev.Partition] {
		c.refuse(ev.ID, tidemill.ErrFenced, "epoch %d of partition %d is outdated; the current one is %d", ev.Epoch, ev.Partition, c.epochs[ev.Partition])
		return
	}
	c.epochs[ev.Partition] = ev.Epoch
	h := wire.Held{Round: c.round, Applied: c.ledger[ev.Partition].next}
	for _, e := range c.gathered {
		if e.partition == ev.Partition {
			h.Buffered = e.rng
		}
	}
	c.emit(Effect{Kind: Fenced, ID: ev.ID, Held: h})
}

func (c *Core) handleSnapshotRequest(ev *Event) {
	if !c.isRequestCurrent(ev) {
		return
	}
	if c.pendingSnapshot != nil && c.pendingSnapshot.ID != ev.ID {
		c.refuse(c.pendingSnapshot.ID, tidemill.ErrConflict, "the snapshot request was superseded by a later one")
	}
	e := *ev
	c.pendingSnapshot = &e
	c.captureSnapshotIfDue()
}

// captureSnapshotIfDue emits the Capture effect for the waiting snapshot request once its round or cut is reached.
func (c *Core) captureSnapshotIfDue() {
	ev := c.pendingSnapshot
	if ev == nil {
		return
	}
	now, missed := c.hasReachedCut(ev)
	if missed != nil {
		c.pendingSnapshot = nil
		c.emit(*missed)
	}
	if !now {
		return
	}
	c.pendingSnapshot = nil
	base, attempt := c.basis.beginCapture(ev.Number, ev.Base)
	c.emit(Effect{Kind: Capture, ID: ev.ID, Base: base, Attempt: attempt})
	c.stopDeltaTrackingIfIdle()
}

// hasReachedCut reports whether this server has applied the round and reached the cut that the request ev names. If training
// has already passed that cut, it also returns an effect that refuses the request.
func (c *Core) hasReachedCut(ev *Event) (now bool, missed *Effect) {
	if c.staleness == 0 && len(c.gathered) == 0 && c.round < ev.Round {
		return false, nil
	}
	for p, next := range ev.Cut {
		if p < len(c.ledger) && c.ledger[p].next > next {
			return false, &Effect{Kind: Refuse, ID: ev.ID, Err: fmt.Errorf("ps: partition %d is at offset %d, past the requested cut at %d: %w", p, c.ledger[p].next, next, tidemill.ErrConflict)}
		}
		if p >= len(c.ledger) || c.ledger[p].next < next {
			return false, nil
		}
	}
	return true, nil
}
