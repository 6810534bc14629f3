package features

import (
	"context"
	"fmt"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/zerofill"
)

// addZeroRows makes l include the rows of 0 of a job with series.missing.
func (l *partitionedRows) addZeroRows(s *tidemill.Spec) error {
	if !zerofill.Wanted(s) {
		return nil
	}
	if l.partitions > 1 {
		return tidemill.Invalid("series.missing needs the partitions of topic %s in one order", "leave out train.order", l.name)
	}
	read := l.read
	l.place = func(_ int, row int64) string { return fmt.Sprintf("row %d, counting the rows of 0", row+1) }
	l.read = func(ctx context.Context, p int, most int64, give func(int64, arrow.RecordBatch) error) error {
		var next int64
		f, err := zerofill.New(zerofill.DefinitionOf(s), func(batch arrow.RecordBatch) error {
			next += batch.NumRows()
			return give(next-batch.NumRows(), batch)
		})
		if err != nil {
			return err
		}
		defer f.Release()
		now := time.Now().UnixMilli()
		if err := read(ctx, p, most, func(_ int64, batch arrow.RecordBatch) error { return f.Add(batch, now) }); err != nil {
			return err
		}
		if err := f.End(); err != nil {
			return err
		}
		return f.CheckOrder(l.name)
	}
	return nil
}
