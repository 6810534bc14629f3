package follow

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/route"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// A Cursor reads a JobTopic in order. It belongs to one goroutine.
type Cursor struct {
	// Next is the position after the rows that Read has returned.
	Next tidemill.Cut
	// Prompt returns rows as soon as they arrive, although the job waits a moment for those of other partitions.
	Prompt bool
	// AwaitLoads is as in merged.Config.
	AwaitLoads bool

	log    *JobTopic
	merged bool       // whether partitions must be merged by time
	run    *route.Run // nil if the log has no pipes
	// copies reads the event times by which the rows of the job's history are left out. It is nil if the log has no such rows.
	copies *feature.Clock
}

// A TopicBatch is a batch of one partition, or of the merged log. If the log has pipes, it holds the rows that they will
// write, and its offsets have no meaning.
type TopicBatch struct {
	tidemill.Batch
	// Span locates the rows of a merged log in their partitions. It is nil for a batch of one partition.
	Span *order.Span
}

// Cursor returns a Cursor at the given position. With merge it returns the rows of all partitions in time order, and
// otherwise only each partition in its own order. It leaves out the rows that the job's history has.
func (l *JobTopic) Cursor(from tidemill.Cut, merge bool) *Cursor {
	c := &Cursor{Next: from.Clone(), log: l, merged: merge}
	if l.route != nil {
		c.run = l.route.Start()
	}
	if l.history != nil && (l.history.Overlaps || !l.own) {
		c.copies = l.clock()
	}
	return c
}

// Read returns the rows up to the cut to, in pieces of about most rows. If to is nil, it waits for new rows until ctx
// ends. A piece may have no rows. As with source.Scan, each piece is released after the loop's body, and an error ends
// the sequence.
func (c *Cursor) Read(ctx context.Context, to tidemill.Cut, most int) iter.Seq2[TopicBatch, error] {
	return func(yield func(TopicBatch, error) bool) {
		read := c.readPartitions
		if len(c.Next) > 1 && (to == nil || c.merged && c.Next.Max(to).Rows() > c.Next.Rows()) {
			read = c.readMerged
		}
		err := read(ctx, to, most, func(p TopicBatch) (more bool, err error) {
			if c.run != nil {
				if p.Rows, err = c.run.Apply(p.Rows); err != nil {
					return false, err
				}
				defer p.Rows.Release()
			}
			if c.copies != nil {
				p.Batch = windowed.DropFromBatch(p.Batch, feature.RowsWithTime(c.copies, p.Rows, c.log.IsInHistory))
				defer p.Rows.Release()
			}
			return yield(p, nil), nil
		})
		if err != nil {
			yield(TopicBatch{}, fmt.Errorf("read topic %s: %w", c.log.Info.Name, err))
		}
	}
}

func (c *Cursor) readPartitions(ctx context.Context, to tidemill.Cut, most int, f func(TopicBatch) (bool, error)) error {
	for p := range c.Next {
		rng := tidemill.Range{First: c.Next[p], Next: math.MaxInt64}
		if to != nil {
			rng.Next = to[p]
		}
		for b, err := range source.Scan(ctx, c.log.Topic, p, rng, most) {
			if err != nil {
				return err
			}
			c.Next[p] = b.Range.Next
			if more, err := f(TopicBatch{Batch: b}); !more {
				return err
			}
		}
	}
	return nil
}

func (c *Cursor) readMerged(ctx context.Context, to tidemill.Cut, most int, f func(TopicBatch) (bool, error)) error {
	l, s := c.log, *c.log.spec
	if c.Prompt {
		s.Train.Linger = 0
	}
	if !l.own || s.Train.Lanes == 0 { // the job has no merged log of this topic, so choose an order here
		s.Stream.Offsets, s.Train.Backlog, s.Train.OrderBy = nil, nil, ""
		if l.route == nil && c.merged {
			var err error
			if s.Train.OrderBy, err = merged.Column(ctx, &s, l.Topic, l.Info); err != nil {
				return err
			}
		}
	}
	if to != nil {
		to = c.Next.Max(to)
	}
	cfg := merged.ConfigToReproduceOrder(&s, l.Info.Schema, c.Next.Clone(), to)
	cfg.AwaitLoads = c.AwaitLoads && to == nil
	if l.route != nil {
		cfg.Clock = l.route.EventTimeReader(s.Time, l.Info.Schema)
	}
	r, err := merged.NewReader(ctx, l.Topic, l.Info, cfg)
	if err != nil {
		return err
	}
	defer r.Close()
	for {
		b, span, err := r.Next(ctx, int64(most))
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		c.Next = r.Cut().Clone()
		more, err := f(TopicBatch{b, &span})
		b.Rows.Release()
		if !more {
			return err
		}
	}
}
