package produce

import (
	"context"
	"math"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// checkSameValues returns an error if options that say how values are read give the input's first chunk other values than an earlier run
// has stored. A topic does not record where an input's rows lie, so they are compared only if its one partition has no others. Logs are
// not compared, because their years depend on the time of the run.
func (r *runner) checkSameValues(ctx context.Context, c file.Chunk) error {
	o := &r.cfg.Read
	isStated := o.Dates != "" || o.Decimal != 0 || o.Encoding != "" || len(o.Missing) > 0
	isOnlyInput := r.info.Partitions == 1 && r.info.First[0] == 0 && r.info.Next[0] == r.from[0].row
	if c.First > 0 || !isStated || !isOnlyInput || r.cfg.IsCompared || r.cfg.DeadLetter != nil || r.in.format.IsLog() {
		return nil
	}
	fit := rows.NewSchemaConverter(r.info.Schema, nil)
	read, err := fit.Fit(c.Rows)
	if err != nil {
		return nil //nolint:nilerr // ensureTopic extends or refuses a schema that does not fit
	}
	defer read.Release()
	for b, err := range source.Scan(ctx, r.topic, 0, tidemill.Range{Next: min(r.from[0].row, read.NumRows())}, math.MaxInt) {
		if err != nil {
			return err
		}
		part := read.NewSlice(b.Range.First, b.Range.Next)
		differs := b.Rows.NumRows() == part.NumRows() && !array.RecordApproxEqual(part, b.Rows, array.WithNaNsEqual(true), array.WithAbsTolerance(0))
		part.Release()
		if differs {
			return tidemill.Invalid("topic %q holds the rows of %s already, and they were read with other values", "produce the file into a new topic", r.cfg.Topic, r.in.name)
		}
	}
	return nil
}
