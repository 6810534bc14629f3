package produce

import (
	"cmp"
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// widenSampleRows is the number of topic rows that are checked before an integer column is widened to floats.
const widenSampleRows = 20_000

// cannotWidenError is the error for a column whose integers would lose digits as floats.
type cannotWidenError struct {
	error
	column string
}

func (e *cannotWidenError) Unwrap() error { return e.error }

// checkIntsFitInFloats returns an error if the topic's column holds integers beyond 2⁵³, such as ids, which would lose digits as
// floats.
func (r *runner) checkIntsFitInFloats(ctx context.Context, column string) error {
	if r.recent {
		return errNeedsCurrentTopic
	}
	var lost error
	err := source.SampleRows(ctx, r.topic, r.info, widenSampleRows, func(_ int, rec arrow.RecordBatch) {
		lost = cmp.Or(lost, r.checkBatchFitsInFloats(rec, column))
	})
	return cmp.Or(err, lost)
}

// checkWidenedColumns is like checkIntsFitInFloats, for all columns that a request widens, and also for the request's earlier
// rows. read is the schema of its last rows.
func (r *runner) checkWidenedColumns(ctx context.Context, d *decodedRequest, read *arrow.Schema) error {
	widens := func(earlier *arrow.Schema, f arrow.Field) bool {
		was, ok := earlier.FieldsByName(f.Name)
		return ok && rows.CanWiden(was[0].Type, f.Type)
	}
	for _, f := range read.Fields() {
		if r.topic != nil && widens(r.info.Schema, f) {
			if err := r.checkIntsFitInFloats(ctx, f.Name); err != nil {
				return err
			}
		}
		for _, c := range d.chunks {
			if !widens(c.Rows.Schema(), f) {
				break
			}
			if err := r.checkBatchFitsInFloats(c.Rows, f.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkBatchFitsInFloats is like checkIntsFitInFloats, for the rows of rec.
func (r *runner) checkBatchFitsInFloats(rec arrow.RecordBatch, column string) error {
	for _, at := range rec.Schema().FieldIndices(column) {
		if v := rows.FirstInexactInteger(rec.Column(at)); v != 0 {
			err := tidemill.Invalid("column %q of topic %q has whole numbers such as %d, which would lose digits if converted to decimals", "write whole numbers, or give the decimals a column of their own", column, r.cfg.Topic, v)
			return &cannotWidenError{err, column}
		}
	}
	return nil
}
