package merged

import (
	"context"
	"errors"
	"io"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Scan calls f with the rows between two cuts in the job's merged order, until f returns false or an error. f releases
// the rows.
func Scan(ctx context.Context, topic source.Topic, info source.Info, s *tidemill.Spec, from, to tidemill.Cut, f func(tidemill.Batch, order.Span) (bool, error)) error {
	r, err := NewReader(ctx, topic, info, ConfigToReproduceOrder(s, info.Schema, from, to))
	if err != nil {
		return err
	}
	defer r.Close()
	for {
		b, span, err := r.Next(ctx, readRows)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if more, err := f(b, span); err != nil || !more {
			return err
		}
	}
}

// scannedRows is the largest number of rows for which SampleRows scans the whole topic.
const scannedRows = 1 << 18

// SampleRows calls f with rows from several places in the merged log, in the order of that log and as partition 0. The
// argument most is the maximum number of rows. For a small topic, SampleRows picks the same rows as source.SampleRows would if
// they were all in one partition. If most of the places lack rows, it calls source.SampleRows instead. f does not release
// the rows.
func SampleRows(ctx context.Context, topic source.Topic, info source.Info, s *tidemill.Spec, most int64, f func(partition int, rec arrow.RecordBatch)) error {
	return SampleFilteredRows(ctx, topic, info, s, most, rows.Retained, f)
}

// SampleFilteredRows is like SampleRows, with a function keep as in source.SampleFilteredRows.
func SampleFilteredRows(ctx context.Context, topic source.Topic, info source.Info, s *tidemill.Spec, most int64, keep func(arrow.RecordBatch) arrow.RecordBatch, f func(partition int, rec arrow.RecordBatch)) error {
	var sample []arrow.RecordBatch
	defer func() {
		for _, rec := range sample {
			rec.Release()
		}
	}()
	total, sampled := info.Next.Rows()-info.First.Rows(), int64(0)
	// scan takes the first n rows of each wanted range of the merged log. Positions are counted from the offsets in from.
	scan := func(from tidemill.Cut, wanted []tidemill.Range, n int64) error {
		taken, passed := make([]int64, len(wanted)), 0
		err := Scan(ctx, topic, info, s, from, info.Next, func(b tidemill.Batch, _ order.Span) (bool, error) {
			defer b.Rows.Release()
			for k, w := range wanted {
				if taken[k] < n && w.Overlaps(b.Range) {
					part := b.Slice(tidemill.Range{First: max(w.First, b.Range.First), Next: min(w.Next, b.Range.Next)})
					read := part.Rows.NewSlice(0, min(n-taken[k], part.Rows.NumRows()))
					sample, taken[k], sampled = append(sample, keep(read)), taken[k]+read.NumRows(), sampled+read.NumRows()
					read.Release()
					part.Rows.Release()
				}
			}
			last := len(wanted) - 1
			passed += len(b.Bad)
			return taken[last] < n && b.Range.Next < wanted[last].Next && passed < len(wanted)*source.MaxPassed, nil
		})
		if errors.Is(err, tidemill.ErrNotFound) { // retention has dropped the rows meanwhile
			return nil
		}
		return err
	}
	var err error
	switch {
	case total <= most:
		err = scan(info.First, []tidemill.Range{{Next: total}}, total)
	case total <= scannedRows:
		var wanted []tidemill.Range
		for k := range int64(source.SamplePlaces) {
			wanted = append(wanted, tidemill.Range{First: total * k / source.SamplePlaces, Next: total * (k + 1) / source.SamplePlaces})
		}
		err = scan(info.First, wanted, most/source.SamplePlaces)
	default:
		for k := int64(0); k < source.SamplePlaces && err == nil; k++ {
			from := info.First.Clone()
			for p := range from {
				from[p] += (info.Next[p] - from[p]) * k / source.SamplePlaces
			}
			// At these starting offsets the partitions are at slightly different times. Skip the first rows, which would
			// all come from a few partitions.
			const skip = 1 << 14
			err = scan(from, []tidemill.Range{{First: skip, Next: total / source.SamplePlaces}}, most/source.SamplePlaces)
		}
	}
	if err != nil {
		return err
	}
	if total > most && 4*sampled < 3*most {
		return source.SampleFilteredRows(ctx, topic, info, most, keep, f)
	}
	for _, rec := range sample {
		f(0, rec)
	}
	return nil
}
