package rowset

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/zerofill"
)

// WithZeroRows returns the rows of s, plus a row with the label 0 for each time step in which a series has no row. A running job with
// series.missing gets the same rows. A scan fails unless s is in time order. The first complete scan calls notef if a date is stray.
func (s Set) WithZeroRows(def zerofill.Definition, tables zerofill.Tables, notef func(format string, args ...any)) Set {
	now, noted := time.Now().UnixMilli(), false
	return Set{s.Name, def.Schema(s.Schema), func(ctx context.Context, visit Visitor) error {
		f, err := zerofill.New(def, visit)
		if err != nil {
			return err
		}
		defer f.Release()
		f.Tables = tables
		if err := s.Scan(ctx, func(batch arrow.RecordBatch) error { return f.Add(batch, now) }); err != nil {
			return err
		}
		if err := f.End(now); err != nil {
			return err
		}
		if note := f.StrayNote(); note != "" && !noted {
			noted = true
			notef("%s", note)
		}
		return f.CheckOrder(s.Name)
	}}
}
