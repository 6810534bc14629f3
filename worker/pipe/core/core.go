package core

import (
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
)

// Config is the initial state of a partition. All offsets refer to the source topic.
type Config struct {
	Begin int64 // offset of the first row that the pipe reads
	Noted int64 // checkpointed offset: all earlier rows have been processed; 0 if there is no checkpoint
	End   int64 // offset at which reading ends; -1 if the pipe has no end
	// Last holds, for each target partition, the source offset recorded in the key of the last append. It is 0 if there
	// is no append yet, and the constant Never if no row goes to that partition.
	Last []int64
}

// Never is the value in Config.Last for a target partition that receives no rows from this source partition.
const Never = -1

// Part is a group of rows from a chunk that are appended together to one target partition. Parts with the same target
// are in offset order.
type Part struct {
	Target  int
	Offsets []int64 // source offsets of the part's rows, ascending
}

// EventKind identifies the type of an Event.
type EventKind uint8

// Kinds of events.
const (
	Begun    EventKind = iota // initial event, which requests the first effect
	Read                      // the offsets in Event.Range were read, and Event.Parts holds the rows to append
	Appended                  // the rows of the last Append effect are stored durably
	Refused                   // the append conflicted with another; Event.Last is the number of the target partition's last key
)

// Event is the result of the last effect.
type Event struct {
	Kind  EventKind
	Range tidemill.Range
	Parts []Part
	Last  int64
}

// EffectKind identifies the action that an Effect requests.
type EffectKind uint8

// Kinds of effects.
const (
	Fetch  EffectKind = iota // read rows starting at From, covering at most Most offsets (0 means no limit)
	Append                   // append the rows of Effect.Part except the first Effect.Skip, under the key AFTER..NEXT
	End                      // stop, because all rows have been read
)

// Effect is the next action for the caller. The caller must complete it before calling Step again.
type Effect struct {
	Kind        EffectKind
	From, Most  int64
	Part, Skip  int
	Target      int // target partition of Part
	After, Next int64
}

// Core tracks the progress of one source partition. Only Step changes it.
type Core struct {
	pos, end int64
	last     []int64
	chunk    tidemill.Range
	parts    []Part
	at       int // index in parts of the part that is being appended
}

// New returns a Core that starts after the rows that are known to be in the target.
func New(cfg Config) *Core {
	c := &Core{pos: max(cfg.Begin, cfg.Noted), end: cfg.End, last: slices.Clone(cfg.Last)}
	if used := slices.DeleteFunc(slices.Clone(cfg.Last), func(n int64) bool { return n == Never }); len(used) > 0 {
		c.pos = max(c.pos, slices.Min(used))
	}
	return c
}

// Position returns the source offset before which every row has been processed.
func (c *Core) Position() int64 { return c.pos }

// Step applies an event and returns the next effect. It returns an error if the event does not match the last effect.
func (c *Core) Step(ev Event) (Effect, error) {
	busy := c.at < len(c.parts)
	switch {
	case ev.Kind == Begun:
	case ev.Kind == Read && !busy:
		if ev.Range.First != c.pos || ev.Range.Empty() {
			return Effect{}, fmt.Errorf("read rows %v, but expected rows from offset %d: %w", ev.Range, c.pos, tidemill.ErrCorrupt)
		}
		c.chunk, c.parts, c.at = ev.Range, ev.Parts, 0
	case ev.Kind == Appended && busy:
		c.last[c.parts[c.at].Target] = c.offsetForIdempotencyKey()
		c.at++
	case ev.Kind == Refused && busy:
		to := c.parts[c.at].Target
		if ev.Last < c.last[to] {
			return Effect{}, fmt.Errorf("the last key is at offset %d, but was at %d before: the target has lost rows: %w", ev.Last, c.last[to], tidemill.ErrCorrupt)
		}
		c.last[to] = ev.Last
	default:
		return Effect{}, fmt.Errorf("unexpected event %d while appending part %d of %d: %w", ev.Kind, c.at, len(c.parts), tidemill.ErrInvalid)
	}
	return c.nextAppend(), nil
}

// nextAppend returns an Append for the first rows of the chunk that the target lacks. If the target has them all, it advances
// past the chunk.
func (c *Core) nextAppend() Effect {
	for ; c.at < len(c.parts); c.at++ {
		p := &c.parts[c.at]
		if there, _ := slices.BinarySearch(p.Offsets, c.last[p.Target]); there < len(p.Offsets) {
			return Effect{Kind: Append, Part: c.at, Skip: there, Target: p.Target, After: c.last[p.Target], Next: c.offsetForIdempotencyKey()}
		}
	}
	c.pos = max(c.pos, c.chunk.Next)
	c.parts, c.at = nil, 0
	if c.end >= 0 && c.pos >= c.end {
		return Effect{Kind: End}
	}
	e := Effect{Kind: Fetch, From: c.pos}
	if c.end >= 0 {
		e.Most = c.end - c.pos
	}
	return e
}

// offsetForIdempotencyKey returns the source offset to record in the key of the current append: the offset after its last row. The last
// append of a chunk to each target partition records the offset after the whole chunk, so that a resuming process need
// not reread rows that the pipe leaves out.
func (c *Core) offsetForIdempotencyKey() int64 {
	p := &c.parts[c.at]
	for _, later := range c.parts[c.at+1:] {
		if later.Target == p.Target {
			return p.Offsets[len(p.Offsets)-1] + 1
		}
	}
	return c.chunk.Next
}
