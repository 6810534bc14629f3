package core

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/wire"
)

// Core is the protocol of one partition at its worker: fence the predecessor, learn where it
// stopped, then take granted batches one after the other: pull, compute, push, until every ps
// has it. The pull of a batch may overlap the push of the one before (PROTOCOL 41). It is a step
// function without I/O, clock or goroutine; the simulator and the runner use the same one.
// A new assignment makes a new Core.
type Core struct {
	cfg    Config
	phase  phase
	held   []wire.Held
	asked  requests // the fences, and later the pulls of cur
	pushes requests // the pushes of the batch that was computed last
	queue  []tidemill.Run
	keep   keeping
	cur    Batch // the newest batch that was begun
	next   int64 // every ps holds everything below
	out    []Effect
}

// requests is one request to every ps.
type requests struct {
	kind    EffectKind
	batch   Batch
	pending []bool // by ps: it has not yet answered with success
	wait    int    // the number of pending requests
}

// Config says what the core works on.
type Config struct {
	Partition int
	Staleness int
	PS        int // number of parameter servers
	// Keep is for how many batches after the one that it was pulled for a row may be used again
	// without being pulled; 0: none are kept. At Staleness above 0 grants bound it further.
	Keep int
	// Pages: what a pull answers tells what was pushed before (columns that remember), so that a batch which some ps have cannot
	// be computed for others alone, at any staleness.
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
	// Number counts the batches that the core has begun, from 1. A row that was pulled for one
	// with number Oldest or above may be used as it was then; Oldest above Number: none may.
	Number, Oldest int64
}

type phase uint8

const (
	phaseNew phase = iota
	phaseFencing
	phaseIdle    // cur is computed, and may still be pushed
	phasePulling // cur waits for its pulls, or for the pushes of the batch before
	phaseComputing
	phaseOver
)

// EventKind says what happened.
type EventKind uint8

// Events.
const (
	// Begin starts: fence at every ps.
	Begin EventKind = iota + 1
	// Fenced, Pulled, Pushed: ps number PS answered with Err, or Held.
	Fenced
	Pulled
	Pushed
	// Granted: the trainer grants Run.
	Granted
	// Computed: the gradient of the current batch is there, or computing it failed with Err, which may come from a further pull.
	Computed
)

// Event is one input of the core. Fields that a kind does not name are ignored.
type Event struct {
	Kind EventKind
	PS   int
	Held wire.Held
	Err  error
	Run  tidemill.Run
}

// EffectKind says what the runner has to do.
type EffectKind uint8

// Effects.
const (
	// SendFence, SendPull, SendPush: ask ps number PS; Again: not before a pause, since the
	// last attempt failed in a way that may pass.
	SendFence EffectKind = iota + 1
	SendPull
	SendPush
	// Joined: everything below Next is held by every ps; tell the trainer.
	Joined
	// Compute the current batch from what was pulled.
	Compute
	// Acked: every ps has the batch that was pushed, and everything below Next.
	Acked
	// Torn: the job has to rewind, as when the parameter servers disagree on what was applied; tell the trainer.
	Torn
	// Fault: Err is not transient; tell the trainer, which fails the job.
	Fault
	// Over: another owner or generation has taken over; stop.
	Over
)

// Effect is one output of the core, to be carried out in order.
type Effect struct {
	Kind  EffectKind
	PS    int
	Again bool
	Next  int64
	Batch Batch // SendPull, Compute, SendPush; Members must not be changed
	Err   error
}

// New returns a core that waits for Begin.
func New(cfg Config) *Core {
	c := &Core{cfg: cfg, held: make([]wire.Held, cfg.PS)}
	c.asked.pending, c.pushes.pending = make([]bool, cfg.PS), make([]bool, cfg.PS)
	return c
}

// Config returns what the core was made of.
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
			c.ask(&c.asked, SendFence)
		}
	case Fenced:
		if c.answered(&c.asked, SendFence, ev) {
			c.held[ev.PS] = ev.Held
			if c.asked.wait == 0 {
				c.join()
			}
		}
	case Granted:
		c.granted(ev.Run)
	case Pulled:
		c.answered(&c.asked, SendPull, ev)
	case Computed:
		switch {
		case c.phase != phaseComputing:
		case ev.Err != nil:
			c.abort(c.cur.Range, ev.Err)
		default:
			c.phase = phaseIdle
			c.ask(&c.pushes, SendPush)
		}
	case Pushed:
		if c.answered(&c.pushes, SendPush, ev) && c.pushes.wait == 0 {
			c.next = c.pushes.batch.Range.Next
			c.emit(Effect{Kind: Acked, Next: c.next})
		}
	}
	switch {
	case c.phase == phaseIdle && (c.pushes.wait == 0 || c.overlaps()):
		c.start()
	case c.phase == phasePulling && c.asked.wait == 0 && c.pushes.wait == 0:
		// Computing overwrites the gradient that a repeated push would send.
		c.phase = phaseComputing
		c.emit(Effect{Kind: Compute, Batch: c.cur})
	}
	return c.out
}

// overlaps reports whether a pull may be sent before the preceding push is acknowledged. The ps holds such a pull until it has
// applied the push. A ps of an earlier release does so only at staleness 0, and pages that lack the last push would be wrong.
func (c *Core) overlaps() bool {
	return c.cfg.Overlap && (c.cfg.Staleness == 0 || !c.cfg.Pages)
}

// Next returns the offset below which every ps holds everything.
func (c *Core) Next() int64 { return c.next }

// Ahead returns the offsets of the batch that follows the newest begun one, if it is granted.
func (c *Core) Ahead() (tidemill.Range, bool) {
	if len(c.queue) == 0 {
		return tidemill.Range{}, false
	}
	p, _ := c.queue[0].Part(c.cfg.Partition)
	return p.Batch(0), true
}

func (c *Core) emit(e Effect) { c.out = append(c.out, e) }

// ask sends one request about the current batch to every ps.
func (c *Core) ask(r *requests, kind EffectKind) {
	r.kind, r.batch, r.wait = kind, c.cur, c.cfg.PS
	for i := range r.pending {
		r.pending[i] = true
		c.emit(Effect{Kind: kind, PS: i, Batch: c.cur})
	}
}

// answered takes the answer to a request of a kind, and reports whether it is that server's first success. After an error it repeats
// the request or aborts.
func (c *Core) answered(r *requests, kind EffectKind, ev *Event) bool {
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
		c.abort(r.batch.Range, err)
	}
	return false
}

// Repeats reports whether a request to a ps that failed with err is sent again unchanged.
func Repeats(err error) bool {
	return wire.Transient(err) && !errors.Is(err, tidemill.ErrFenced) && !errors.Is(err, tidemill.ErrConflict)
}

// abort ends the core after an error that repeating a request cannot cure. Only an error that is not transient fails the job.
func (c *Core) abort(rng tidemill.Range, err error) {
	c.phase = phaseOver
	switch {
	case errors.Is(err, tidemill.ErrFenced):
		c.emit(Effect{Kind: Over, Err: err})
	case wire.Transient(err):
		// After ErrConflict a ps has applied a round that others lack. After any other, the batch is half computed and cannot be read again.
		c.emit(Effect{Kind: Torn})
	default:
		c.emit(Effect{Kind: Fault, Err: fmt.Errorf("partition %d, offsets %v: %w", c.cfg.Partition, rng, err)})
	}
}

// join finds out where the predecessor stopped. A ps that has applied a batch which another
// one neither applied nor buffers has gone on to parameters from which that batch can no
// longer be computed as it was (PROTOCOL 9); at other staleness it is computed anew for those
// that lack it.
func (c *Core) join() {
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

// granted queues what of a run is not done or queued yet; a trainer may repeat itself.
func (c *Core) granted(run tidemill.Run) {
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
		// A grant before this one was lost: ask for all of them again.
		c.emit(Effect{Kind: Joined, Next: c.next})
		return
	}
	parts := slices.Clone(run.Parts)
	for i := range parts {
		parts[i].First += skip * parts[i].Step
	}
	c.queue = append(c.queue, tidemill.Run{Round: run.Round + skip, Count: run.Count - skip, Parts: parts})
	c.queued()
}

// start takes the next granted batch.
func (c *Core) start() {
	if len(c.queue) == 0 {
		return
	}
	run := &c.queue[0]
	p, _ := run.Part(c.cfg.Partition)
	if !sameMembers(c.cur.Members, run.Parts) {
		// A new slice: the old one may still be on its way to a ps.
		c.cur.Members = make([]int, len(run.Parts))
		for i, q := range run.Parts {
			c.cur.Members[i] = q.Partition
		}
	}
	c.cur.Round, c.cur.Range = run.Round, p.Batch(0)
	c.number()
	run.Round++
	run.Count--
	for i := range run.Parts {
		run.Parts[i].First += run.Parts[i].Step
	}
	if run.Count == 0 {
		c.queue = slices.Delete(c.queue, 0, 1)
		c.unqueued()
	}
	c.phase = phasePulling
	c.ask(&c.asked, SendPull)
}

func sameMembers(m []int, parts []tidemill.PartRun) bool {
	return slices.EqualFunc(m, parts, func(a int, p tidemill.PartRun) bool { return a == p.Partition })
}

// String tells a person where the core stands.
func (c *Core) String() string {
	name := [...]string{"new", "fencing", "idle", "pulling", "computing", "over"}[c.phase]
	if c.pushes.wait > 0 && c.phase != phaseOver {
		name = fmt.Sprintf("pushing %v, %s", c.pushes.batch.Range, name)
	}
	return fmt.Sprintf("partition %d %s round %d %v next %d queued %d", c.cfg.Partition, name, c.cur.Round, c.cur.Range, c.next, len(c.queue))
}
