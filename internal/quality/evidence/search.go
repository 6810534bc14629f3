package evidence

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/quality/rarelabel"
	"github.com/tidemill/tidemill/internal/stream/source"
)

const (
	searchBatch   = 4096 // maximum number of rows that are counted at a time
	searchAtOnce  = 8    // number of partitions that are read at a time
	maxStepGrowth = 8    // largest factor by which one step lengthens a search
)

// Heads returns the first offsets of one range per partition, n in all if each range has its equal share.
func Heads(ranges []tidemill.Range, n int64) []tidemill.Range {
	heads := make([]tidemill.Range, len(ranges))
	for p, r := range ranges {
		heads[p] = tidemill.Range{First: r.First, Next: max(r.First, min(r.Next, r.First+max(1, n/int64(len(ranges)))))}
	}
	return heads
}

// Offsets returns the number of offsets in the ranges.
func Offsets(ranges []tidemill.Range) (n int64) {
	for _, r := range ranges {
		n += max(0, r.Next-r.First)
	}
	return n
}

// Search reads the labels at the start of one range per partition, until they hold the wanted evidence. It returns an n such that
// Heads(ranges, n) holds that evidence, or ends with the ranges, or has about limit offsets. It also returns the count of these heads. n
// is at least want.Offsets. The topic must have all offsets of the ranges.
func Search(ctx context.Context, topic source.Topic, plan *feature.Plan, ranges []tidemill.Range, want Count, limit int64) (n int64, found Count, err error) {
	counters := make([]counter, len(ranges))
	for n = max(1, want.Offsets); ; {
		var g errgroup.Group
		g.SetLimit(searchAtOnce)
		for p, head := range Heads(ranges, n) {
			g.Go(func() error { return counters[p].readUpTo(ctx, topic, plan, p, head) })
		}
		if err := g.Wait(); err != nil {
			return n, found, err
		}
		found = Count{}
		for _, c := range counters {
			found = Count{found.Offsets + c.Offsets, found.Rows + c.Rows, found.Rare + c.Rare}
		}
		share := found.Share(want)
		if share >= 1 || found.Offsets >= min(limit, Offsets(ranges)) {
			return n, found, nil
		}
		// Aim a little beyond the estimate, so that the next step is likely to be the last.
		growth := min(1.1/share, maxStepGrowth, float64(limit)/float64(found.Offsets))
		n = int64(float64(n)*growth) + int64(len(ranges))
	}
}

// counter counts the evidence at the start of one partition's range.
type counter struct {
	Count
	usual rarelabel.Usual
	in    engine.Inputs
}

// readUpTo counts those rows of head that are not counted yet.
func (c *counter) readUpTo(ctx context.Context, topic source.Topic, plan *feature.Plan, p int, head tidemill.Range) error {
	for b, err := range source.Scan(ctx, topic, p, tidemill.Range{First: head.First + c.Offsets, Next: head.Next}, searchBatch) {
		if err != nil {
			return err
		}
		c.add(plan, b.Rows)
	}
	c.Offsets = head.Next - head.First
	return nil
}

func (c *counter) add(plan *feature.Plan, rows arrow.RecordBatch) {
	if bad := plan.Check(rows, true); len(bad) > 0 {
		rows = feature.DropRows(rows, bad)
		defer rows.Release()
	}
	n := rows.NumRows()
	c.Rows += n
	c.Rare += n
	if plan.Labels(&c.in, rows) != nil { // the label is computed from windowed columns, which a search does not have
		return
	}
	for _, label := range c.in.Labels[:n] {
		if c.usual.Vote(label) {
			c.Rare--
		}
	}
}
