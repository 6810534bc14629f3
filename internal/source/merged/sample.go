package merged

import (
	"context"
	"errors"
	"io"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/order"
	"github.com/tidemill/tidemill/internal/source"
)

// Scan calls f with the rows between two cuts in the job's merged order, until f returns false or an error. f releases
// the rows.
func Scan(ctx context.Context, topic source.Topic, info source.Info, s *tidemill.Spec, from, to tidemill.Cut, f func(tidemill.Batch, order.Span) (bool, error)) error {
	r, err := NewReader(ctx, topic, info, Following(s, info.Schema, from, to))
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

const (
	// samplePlaces is the number of places at which Sample takes rows.
	samplePlaces = 8
	// scannedRows is the largest number of rows for which Sample scans the whole topic.
	scannedRows = 1 << 18
)

// Sample calls f with rows from several places in the merged log, in the order of that log. The argument most is the
// maximum number of rows. For a small topic, Sample picks the same rows as source.Sample would if they were all in one
// partition. f does not release the rows.
func Sample(ctx context.Context, topic source.Topic, info source.Info, s *tidemill.Spec, most int64, f func(arrow.RecordBatch)) error {
	// scan passes the rows at the wanted positions of the merged log to f. Positions are counted from the offsets in
	// from.
	scan := func(from tidemill.Cut, wanted []tidemill.Range) error {
		err := Scan(ctx, topic, info, s, from, info.Next, func(b tidemill.Batch, _ order.Span) (bool, error) {
			defer b.Rows.Release()
			for _, w := range wanted {
				if w.Overlaps(b.Range) {
					part := b.Slice(tidemill.Range{First: max(w.First, b.Range.First), Next: min(w.Next, b.Range.Next)})
					f(part.Rows)
					part.Rows.Release()
				}
			}
			return b.Range.Next < wanted[len(wanted)-1].Next, nil
		})
		if errors.Is(err, tidemill.ErrNotFound) { // retention has dropped the rows meanwhile
			return nil
		}
		return err
	}
	total := info.Next.Rows() - info.First.Rows()
	if total <= most {
		return scan(info.First, []tidemill.Range{{Next: total}})
	}
	var wanted []tidemill.Range
	for k := range int64(samplePlaces) {
		first := total * k / samplePlaces
		wanted = append(wanted, tidemill.Range{First: first, Next: first + most/samplePlaces})
	}
	if total <= scannedRows {
		return scan(info.First, wanted)
	}
	for k := range int64(samplePlaces) {
		from := info.First.Clone()
		for p := range from {
			from[p] += (info.Next[p] - from[p]) * k / samplePlaces
		}
		// At these starting offsets the partitions are at slightly different times. Skip the first rows, which would
		// all come from a few partitions.
		const skip = 1 << 14
		if err := scan(from, []tidemill.Range{{First: skip, Next: skip + most/samplePlaces}}); err != nil {
			return err
		}
	}
	return nil
}
