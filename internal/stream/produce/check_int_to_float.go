package produce

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// widenSampleRows is the number of topic rows that are checked before an integer column is widened to floats.
const widenSampleRows = 20_000

// checkIntsFitInFloats returns an error if an integer column holds values beyond 2⁵³, such as ids, which would lose digits as
// floats.
func (r *runner) checkIntsFitInFloats(ctx context.Context, column string) error {
	var lost int64
	err := source.SampleRows(ctx, r.topic, r.info, widenSampleRows, func(_ int, rec arrow.RecordBatch) {
		at := rec.Schema().FieldIndices(column)
		if len(at) == 0 {
			return
		}
		a, ok := rec.Column(at[0]).(*array.Int64)
		for i := 0; ok && i < a.Len(); i++ {
			if v := a.Value(i); a.IsValid(i) && (v > 1<<53 || v < -1<<53) {
				lost = v
			}
		}
	})
	if err == nil && lost != 0 {
		err = tidemill.Invalid("column %q of topic %q has whole numbers such as %d, which would lose digits if converted to decimals", "write whole numbers, or give the decimals a column of their own", column, r.cfg.Topic, lost)
	}
	return err
}
