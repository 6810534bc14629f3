package zerofill

import (
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// A series takes about seriesBytes, and stepBytes for each of its last countedSteps steps. These are the peaks of a node that runs
// the pipe, the job and a replica, per further series.
const (
	seriesBytes, stepBytes, countedSteps = 1024, 48, 400
	// MaxSeriesBytes is the estimate for a series with a long history.
	MaxSeriesBytes = seriesBytes + stepBytes*countedSteps
)

// A SeriesCounter finds out whether the series of some rows fit into memory. It makes no rows of 0, so it is much faster than a Filler.
type SeriesCounter struct {
	filler    *Filler // only reads the rows
	free      int64
	spans     map[uint64]stepSpan // by series
	reached   int64               // the step of the last row
	unchecked int                 // number of rows since the last Check
}

// stepSpan holds the steps of a series' first and last rows.
type stepSpan struct{ first, last int64 }

// NewSeriesCounter returns a counter for the given bytes of free memory.
func NewSeriesCounter(d Definition, free int64) (*SeriesCounter, error) {
	f, err := New(d, nil)
	return &SeriesCounter{filler: f, free: free, spans: map[uint64]stepSpan{}}, err
}

// Add takes the next rows in time order. From time to time it calls Check.
func (c *SeriesCounter) Add(batch arrow.RecordBatch) error {
	all, err := c.filler.in.read(batch, 0)
	for i, r := range all {
		if r.step == noStep || !hasLabel(r) {
			continue
		}
		span, known := c.spans[r.id]
		if !known {
			span.first = r.step
		}
		span.last = r.step
		c.spans[r.id] = span
		c.reached = min(r.step, all[max(0, i-confirmingRows)].step) // a few stray rows do not count
	}
	c.unchecked += len(all)
	if err != nil || 2*c.unchecked < len(c.spans) {
		return err
	}
	return c.Check()
}

// Check returns an error if the series that have not ended need more than the free memory.
func (c *SeriesCounter) Check() error {
	c.unchecked = 0
	var need int64
	for id, span := range c.spans {
		if span.last+c.filler.silence < c.reached {
			delete(c.spans, id)
			continue
		}
		need += seriesBytes + stepBytes*min(max(0, c.reached-span.first), countedSteps)
	}
	if need <= c.free {
		return nil
	}
	return tidemill.Invalid("the series by %s do not fit: the first %d take about %d MiB, and %d MiB are free",
		"name a key with fewer values in learn --by or in series.by, or give the node more memory", strings.Join(c.filler.def.By, ", "), len(c.spans), need>>20, c.free>>20)
}
