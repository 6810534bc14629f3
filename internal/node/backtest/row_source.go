package backtest

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// A Source is a file or a topic. A backtest reads it once, or twice if it also holds the labels.
type Source struct {
	Name string
	// read calls f with all rows in the order in which they were written. f does not release them. Later rows may have wider types.
	read func(ctx context.Context, f func(arrow.RecordBatch) error) error
	// appended returns the number of rows that were appended before a time; nil for a file.
	appended func(ctx context.Context, t time.Time) (int64, error)
}

// File returns a Source that reads a file. warn is called for each format setting whose detection was ambiguous.
func File(name string, opts file.Options, warn func(string)) *Source {
	opts.Widen = true
	return &Source{Name: name, read: func(ctx context.Context, f func(arrow.RecordBatch) error) error {
		in, err := os.Open(name)
		if err != nil {
			return &tidemill.InputError{Place: tidemill.Place{File: name}, What: errtext.WithoutPath(err).Error(), Remedy: "check the name"}
		}
		defer in.Close()
		rows, err := file.OpenRows(name, in, opts)
		if err != nil {
			return err
		}
		defer rows.Close()
		for _, w := range file.DetectedLayoutOf(rows).Warnings {
			warn(w)
		}
		for ctx.Err() == nil {
			c, err := rows.Next(chunkRows)
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return err
			}
			err = f(c.Rows)
			c.Rows.Release()
			if err != nil {
				return err
			}
		}
		return ctx.Err()
	}}
}

// TopicSource returns the rows that a topic holds now, from all partitions. The caller closes the topic after the backtest.
func TopicSource(ctx context.Context, topic source.Topic) (*Source, error) {
	info, err := topic.Info(ctx)
	if err != nil {
		return nil, err
	}
	s := &Source{Name: info.Name}
	readTo := func(ctx context.Context, end tidemill.Cut, f func(arrow.RecordBatch) error) error {
		asWritten := &tidemill.Spec{Stream: tidemill.StreamSpec{Offsets: info.First}, Train: tidemill.TrainSpec{Backlog: end}}
		return merged.Scan(ctx, topic, info, asWritten, info.First, end, func(b tidemill.Batch, _ order.Span) (bool, error) {
			defer b.Rows.Release()
			return true, f(b.Rows)
		})
	}
	s.read = func(ctx context.Context, f func(arrow.RecordBatch) error) error { return readTo(ctx, info.Next, f) }
	s.appended = func(ctx context.Context, t time.Time) (n int64, err error) {
		end := info.First.Clone()
		for p := range end {
			at, err := topic.OffsetAt(ctx, p, t)
			if err != nil {
				return 0, err
			}
			end[p] = max(end[p], min(at, info.Next[p]))
		}
		// The rows are counted, since an offset in Kafka may hold a delete or a transaction's marker instead.
		err = readTo(ctx, end, func(rec arrow.RecordBatch) error { n += rec.NumRows(); return nil })
		return n, err
	}
	return s, nil
}

// Map returns a Source with the rows of s, as change returns them. It releases the results of change.
func (s *Source) Map(change func(context.Context, arrow.RecordBatch) (arrow.RecordBatch, error)) *Source {
	return &Source{Name: s.Name, appended: s.appended, read: func(ctx context.Context, f func(arrow.RecordBatch) error) error {
		return s.read(ctx, func(rec arrow.RecordBatch) error {
			changed, err := change(ctx, rec)
			if err != nil {
				return err
			}
			defer changed.Release()
			return f(changed)
		})
	}}
}
