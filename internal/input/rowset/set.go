package rowset

import (
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"
)

// A Visitor receives a batch of rows. It must retain the batch to keep it after the call.
type Visitor = func(arrow.RecordBatch) error

// A Set is a fixed sequence of rows that can be scanned any number of times, such as the rows of a file. It need not hold them in memory.
// Methods that derive a Set leave the original unchanged.
type Set struct {
	Name   string // name of the file or topic in messages
	Schema *arrow.Schema
	// Scan calls f with all rows in order, and stops at the first error, which it returns. Every call gives the same rows.
	// Calls must not overlap.
	Scan func(ctx context.Context, f Visitor) error
}

// OfBatch returns the rows of one batch, which the caller still owns.
func OfBatch(name string, batch arrow.RecordBatch) Set {
	return Set{name, batch.Schema(), func(_ context.Context, f Visitor) error { return f(batch) }}
}

// Map returns a Set that passes each batch of s through change. A changed batch must have the given schema, and the Set
// releases it after its visit.
func (s Set) Map(schema *arrow.Schema, change func(arrow.RecordBatch) (arrow.RecordBatch, error)) Set {
	return Set{s.Name, schema, func(ctx context.Context, f Visitor) error {
		return s.Scan(ctx, func(batch arrow.RecordBatch) error {
			changed, err := change(batch)
			if err != nil {
				return err
			}
			defer changed.Release()
			return f(changed)
		})
	}}
}

// Head returns the first n rows.
func (s Set) Head(n int64) Set {
	return Set{s.Name, s.Schema, func(ctx context.Context, f Visitor) error {
		left, complete := n, errors.New("the first rows have been read")
		err := s.Scan(ctx, func(batch arrow.RecordBatch) error {
			part := batch.NewSlice(0, min(left, batch.NumRows()))
			defer part.Release()
			left -= part.NumRows()
			if err := f(part); err != nil || left > 0 {
				return err
			}
			return complete
		})
		if errors.Is(err, complete) {
			return nil
		}
		return err
	}}
}

// InBatchesOf returns the same rows in batches of 1 to n rows.
func (s Set) InBatchesOf(n int64) Set {
	return Set{s.Name, s.Schema, func(ctx context.Context, f Visitor) error {
		return s.Scan(ctx, func(batch arrow.RecordBatch) (err error) {
			for i := int64(0); i < batch.NumRows() && err == nil; i += n {
				part := batch.NewSlice(i, min(i+n, batch.NumRows()))
				err = f(part)
				part.Release()
			}
			return err
		})
	}}
}

// counting returns the same rows. Each complete scan stores their number in n.
func (s Set) counting(n *int64) Set {
	return Set{s.Name, s.Schema, func(ctx context.Context, f Visitor) error {
		var rows int64
		err := s.Scan(ctx, func(batch arrow.RecordBatch) error {
			rows += batch.NumRows()
			return f(batch)
		})
		if err == nil {
			*n = rows
		}
		return err
	}}
}

// visitFirstRows returns a Visitor that passes on only the first n rows.
func visitFirstRows(n int64, next Visitor) Visitor {
	return func(batch arrow.RecordBatch) error {
		if n <= 0 {
			return nil
		}
		part := batch.NewSlice(0, min(n, batch.NumRows()))
		defer part.Release()
		n -= part.NumRows()
		return next(part)
	}
}

// Sampler returns a function that visits the first rows of s.
func (s Set) Sampler(ctx context.Context) func(rows int64, visit func(arrow.RecordBatch)) error {
	return func(rows int64, visit func(arrow.RecordBatch)) error {
		return s.Head(rows).Scan(ctx, func(batch arrow.RecordBatch) error {
			visit(batch)
			return nil
		})
	}
}
