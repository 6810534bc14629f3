package core

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// Core is a worker's protocol for one partition. It fences the previous owner and finds out where that owner stopped.
// It then takes the granted batches in order: it pulls, computes, and pushes until every parameter server has accepted
// the batch. The pull of a batch may overlap the push of the previous one (PROTOCOL 41).
//
// Core is a step function without I/O, clock or goroutine; the simulator and the worker run the same one. A new
// assignment creates a new Core.
type Core struct {
	cfg    Config
	phase  loopPhase
	held   []wire.Held
	asked  perServerRequests // the fence requests, and later the pulls of the current batch
	pushes perServerRequests // the pushes of the last computed batch
	queue  []tidemill.Run
	keep   rowReuseState
	cur    Batch // the most recently started batch
	next   int64 // every parameter server has all offsets below this one
	out    []Effect
}

// perServerRequests tracks one request to each parameter server.
type perServerRequests struct {
	kind    EffectKind
	batch   Batch
	pending []bool // whether a server has yet to reply with success, indexed by server
	wait    int    // the number of pending requests
}

// Config configures a Core.
type Config struct {
	Partition int
	Staleness int
	PS        int // number of parameter servers
	// Keep is the number of later batches that may reuse a pulled row without pulling it again. 0 disables reuse. At a
	// staleness above 0, the grants limit reuse further.
	Keep int
	// Pages is true if the job has windowed aggregates, whose pulled state depends on earlier pushes. At any staleness,
	// a batch that only some parameter servers have applied then cannot be recomputed for the others.
	Pages bool
	// Overlap sends the pulls of the next batch together with the pushes of the current one, so that a batch takes one round trip.
	// The runner must then not wait for a pull while a push is unanswered. It has no effect with Pages at a staleness other than 0.
	Overlap bool
}

// Batch is one granted batch.
type Batch struct {
	Round   int64
	Range   tidemill.Range
	Members []int
	// Number counts the batches that the core has started, from 1. A cached row may be used if it was pulled for a
	// batch with number Oldest or higher. If Oldest is above Number, no cached row may be used.
	Number, Oldest int64
}

type loopPhase uint8

const (
	phaseNew loopPhase = iota
	phaseFencing
	phaseIdle    // the current batch is computed; its push may still be in progress
	phasePulling // the current batch waits for its pulls, or for the pushes of the previous batch
	phaseComputing
	phaseOver
)

// EventKind is the type of an Event.
type EventKind uint8

// Kinds of events.
const (
	// Begin starts the core, which sends a fence to every parameter server.
	Begin EventKind = iota + 1
	// Fenced, Pulled and Pushed report the reply of parameter server number PS. Err is its error, if any. Fenced also
	// sets Held.
	Fenced
	Pulled
	Pushed
	// Granted reports that the trainer has granted Run.
	Granted
	// Computed reports that the gradient of the current batch is ready, or that computing it failed with Err. The error
	// may come from an additional pull.
	Computed
)

// Event is one input of the core. Fields that are not documented for its kind are ignored.
type Event struct {
	Kind EventKind
	PS   int
	Held wire.Held
	Err  error
	Run  tidemill.Run
}

// EffectKind is the type of an Effect, an action that the runner must carry out.
type EffectKind uint8

// Kinds of effects.
const (
	// SendFence, SendPull and SendPush send a request to parameter server number PS. If Again is set, the last attempt
	// failed with a transient error, and the runner must pause first.
	SendFence EffectKind = iota + 1
	SendPull
	SendPush
	// Joined tells the runner to report to the trainer that every parameter server has all offsets below Next.
	Joined
	// Compute computes the current batch from the pulled parameters.
	Compute
	// Acked means that every parameter server has accepted the pushed batch, and so has all offsets below Next.
	Acked
	// Torn means that the job must rewind, for example because the parameter servers have applied different batches.
	// The runner reports this to the trainer.
	Torn
	// Fault means that Err is a permanent error. The runner reports it to the trainer, which fails the job.
	Fault
	// Over means that another owner or generation has taken over. The runner stops.
	Over
)

// Effect is one output of the core. The runner must carry out effects in order.
type Effect struct {
	Kind  EffectKind
	PS    int
	Again bool
	Next  int64
	Batch Batch // for SendPull, Compute and SendPush; Batch.Members is read-only
	Err   error
}

// New returns a core that waits for Begin.
func New(cfg Config) *Core {
	c := &Core{cfg: cfg, held: make([]wire.Held, cfg.PS)}
	c.asked.pending, c.pushes.pending = make([]bool, cfg.PS), make([]bool, cfg.PS)
	return c
}

// Config returns the core's configuration.
func (c *Core) Config() Config { return c.cfg }

// Step applies an event. The returned effects are valid until the next Step.
func (c *Core) Step(ev *Event) []Effect {
	c.out = c.out[:0]
	if c.phase == phaseOver {
		return nil
	}
	switch ev.Kind {
	case Begin:
		if c.phase == phaseNew {
			c.phase = phaseFencing
			c.sendToAllServers(&c.asked, SendFence)
		}
	case Fenced:
		if c.handleReply(&c.asked, SendFence, ev) {
			c.held[ev.PS] = ev.Held
			if c.asked.wait == 0 {
				c.findResumePoint()
			}
		}
	case Granted:
		c.enqueueGrant(ev.Run)
	case Pulled:
		c.handleReply(&c.asked, SendPull, ev)
	case Computed:
		switch {
		case c.phase != phaseComputing:
		case ev.Err != nil:
			c.stopAfterFatalError(c.cur.Range, ev.Err)
		default:
			c.phase = phaseIdle
			c.sendToAllServers(&c.pushes, SendPush)
		}
	case Pushed:
		if c.handleReply(&c.pushes, SendPush, ev) && c.pushes.wait == 0 {
			c.next = c.pushes.batch.Range.Next
			c.emit(Effect{Kind: Acked, Next: c.next})
		}
	}
	switch {
	case c.phase == phaseIdle && (c.pushes.wait == 0 || c.canPullBeforeAck()):
		c.startNextBatch()
	case c.phase == phasePulling && c.asked.wait == 0 && c.pushes.wait == 0:
		// Wait for the pushes too, because computing overwrites the gradient that a retried push would send.
		c.phase = phaseComputing
		c.emit(Effect{Kind: Compute, Batch: c.cur})
	}
	return c.out
}

// canPullBeforeAck reports whether a pull may be sent before the preceding push is acknowledged. The parameter server delays
// such a pull until it has applied the push. Servers of earlier releases do so only at staleness 0, and the state of
// windowed aggregates would be wrong without the last push.
func (c *Core) canPullBeforeAck() bool {
	return c.cfg.Overlap && (c.cfg.Staleness == 0 || !c.cfg.Pages)
}

// Next returns the offset below which every parameter server has all batches.
func (c *Core) Next() int64 { return c.next }

// Ahead returns the offsets of the batch after the most recently started one, if that batch is granted.
func (c *Core) Ahead() (tidemill.Range, bool) {
	if len(c.queue) == 0 {
		return tidemill.Range{}, false
	}
	p, _ := c.queue[0].Part(c.cfg.Partition)
	return p.Batch(0), true
}

func (c *Core) emit(e Effect) { c.out = append(c.out, e) }

// sendToAllServers sends a request for the current batch to every parameter server.
func (c *Core) sendToAllServers(r *perServerRequests, kind EffectKind) {
	r.kind, r.batch, r.wait = kind, c.cur, c.cfg.PS
	for i := range r.pending {
		r.pending[i] = true
		c.emit(Effect{Kind: kind, PS: i, Batch: c.cur})
	}
}

// handleReply handles the reply to a request of the given kind, and reports whether it is that server's first success.
// After an error it retries the request or aborts.
func (c *Core) handleReply(r *perServerRequests, kind EffectKind, ev *Event) bool {
	if r.kind != kind || !r.pending[ev.PS] {
		return false
	}
	switch err := ev.Err; {
	case err == nil:
		r.pending[ev.PS] = false
		r.wait--
		return true
	case Repeats(err):
		c.emit(Effect{Kind: kind, PS: ev.PS, Again: true, Batch: r.batch})
	default:
		c.stopAfterFatalError(r.batch.Range, err)
	}
	return false
}

// Repeats reports whether a request to a parameter server that failed with err should be retried unchanged.
func Repeats(err error) bool {
	return wire.IsTransient(err) && !errors.Is(err, tidemill.ErrFenced) && !errors.Is(err, tidemill.ErrConflict)
}

// stopAfterFatalError ends the core after an error that a retry cannot fix. Only a permanent error fails the job.
func (c *Core) stopAfterFatalError(rng tidemill.Range, err error) {
	c.phase = phaseOver
	switch {
	case errors.Is(err, tidemill.ErrFenced):
		c.emit(Effect{Kind: Over, Err: err})
	case wire.IsTransient(err):
		// After ErrConflict, one server has applied a round that others lack. After any other transient error, the
		// batch is half computed and cannot be read again.
		c.emit(Effect{Kind: Torn})
	default:
		c.emit(Effect{Kind: Fault, Err: fmt.Errorf("partition %d, offsets %v: %w", c.cfg.Partition, rng, err)})
	}
}

// findResumePoint determines where the previous owner stopped. One server may have applied a batch that another has neither
// applied nor buffered. At staleness 0, or with windowed aggregates, the state from which that batch was computed is
// then gone, and the job must rewind (PROTOCOL 9). Otherwise the batch is computed again for the servers that lack it.
func (c *Core) findResumePoint() {
	below := func(h wire.Held) int64 {
		if !h.Buffered.Empty() {
			return h.Buffered.Next
		}
		return h.Applied
	}
	least := below(c.held[0])
	for _, h := range c.held[1:] {
		least = min(least, below(h))
	}
	if c.cfg.Staleness == 0 || c.cfg.Pages {
		for _, h := range c.held {
			if h.Applied > least {
				c.phase = phaseOver
				c.emit(Effect{Kind: Torn})
				return
			}
		}
	}
	c.next = least
	c.phase = phaseIdle
	c.emit(Effect{Kind: Joined, Next: least})
}

// enqueueGrant queues the batches of a run that are neither done nor already queued. The trainer may repeat grants.
func (c *Core) enqueueGrant(run tidemill.Run) {
	if c.phase == phaseNew || c.phase == phaseFencing {
		return
	}
	p, ok := run.Part(c.cfg.Partition)
	if !ok || p.Step <= 0 {
		return
	}
	known := max(c.next, c.cur.Range.Next)
	for _, q := range c.queue {
		r, _ := q.Part(c.cfg.Partition)
		known = r.First + q.Count*r.Step
	}
	skip := int64(0)
	if known > p.First {
		skip = (known - p.First) / p.Step
	}
	if skip >= run.Count {
		return
	}
	if p.First+skip*p.Step != known {
		// An earlier grant was lost, so request all grants again.
		c.emit(Effect{Kind: Joined, Next: c.next})
		return
	}
	parts := slices.Clone(run.Parts)
	for i := range parts {
		parts[i].First += skip * parts[i].Step
	}
	c.queue = append(c.queue, tidemill.Run{Round: run.Round + skip, Count: run.Count - skip, Parts: parts})
	c.recordGrantArrival()
}

// startNextBatch takes the next granted batch.
func (c *Core) startNextBatch() {
	if len(c.queue) == 0 {
		return
	}
	run := &c.queue[0]
	p, _ := run.Part(c.cfg.Partition)
	if !samePartitions(c.cur.Members, run.Parts) {
		// Allocate a new slice, because a push in progress may still reference the old one.
		c.cur.Members = make([]int, len(run.Parts))
		for i, q := range run.Parts {
			c.cur.Members[i] = q.Partition
		}
	}
	c.cur.Round, c.cur.Range = run.Round, p.Batch(0)
	c.numberCurrentBatch()
	run.Round++
	run.Count--
	for i := range run.Parts {
		run.Parts[i].First += run.Parts[i].Step
	}
	if run.Count == 0 {
		c.queue = slices.Delete(c.queue, 0, 1)
		c.forgetOldestGrantArrival()
	}
	c.phase = phasePulling
	c.sendToAllServers(&c.asked, SendPull)
}

func samePartitions(m []int, parts []tidemill.PartRun) bool {
	return slices.EqualFunc(m, parts, func(a int, p tidemill.PartRun) bool { return a == p.Partition })
}

// String describes the core's state for debugging.
func (c *Core) String() string {
	name := [...]string{"new", "fencing", "idle", "pulling", "computing", "over"}[c.phase]
	if c.pushes.wait > 0 && c.phase != phaseOver {
		name = fmt.Sprintf("pushing %v, %s", c.pushes.batch.Range, name)
	}
	return fmt.Sprintf("partition %d %s round %d %v next %d queued %d", c.cfg.Partition, name, c.cur.Round, c.cur.Range, c.next, len(c.queue))
}
