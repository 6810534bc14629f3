package rowset

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/windowed"
)

// A partitionCheck gives each partition of a topic its own windows, and refuses keys that are spread over several partitions.
type partitionCheck struct {
	*Prepared
	spread  *windowed.Spread // nil unless each partition has its own windows
	current int
	limits  windowed.Counts // of the earlier partitions
}

func newPartitionCheck(p *Prepared) *partitionCheck {
	c := &partitionCheck{Prepared: p}
	if p.Partition != nil && p.Plan != nil {
		c.spread = p.Plan.Spread(p.Name)
		c.spread.Grown = p.Regrown
	}
	return c
}

// enter prepares w for the next batch.
func (c *partitionCheck) enter(w *Windows, batch arrow.RecordBatch) error {
	if c.spread == nil {
		return nil
	}
	if next := c.Partition(); next != c.current {
		c.limits.Add(w.Pages.Counts)
		c.current, w.Pages = next, c.Plan.Pages()
	}
	return c.spread.See(c.current, batch)
}

// finish adds the notes on the windows of all partitions.
func (c *partitionCheck) finish(w *Windows) {
	c.limits.Add(w.Pages.Counts)
	c.Report.NoteWindowLimits(c.limits)
	if c.spread != nil && c.spread.Strays() > 0 {
		c.Report.AddNote("about %d rows in a thousand are in a different partition from other rows of their key, which their windows therefore miss", c.spread.Strays())
	}
}
