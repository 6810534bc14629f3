package rowset

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// An Order lists the indexes of all rows of a Set, in the order in which they are to be read. A nil Order keeps the rows in place.
type Order []int

// TimeOrder returns the order in which a job should read the rows. It sorts them by event time if too many are out of order. Otherwise, or
// if the job's time column is missing, order is nil and the rows stay in place. note is a message about this for the user, or "".
func (s Set) TimeOrder(ctx context.Context, job *tidemill.Spec) (order Order, note string, err error) {
	late, err := s.Lateness(ctx, job)
	if err == nil && late.NeedsSort() {
		order, err = s.SortByTime(ctx, job, nil)
	}
	return order, late.Note(s.Name), err
}

// Lateness scans the set, and counts the rows that are out of order by the job's event time.
func (s Set) Lateness(ctx context.Context, job *tidemill.Spec) (*Lateness, error) {
	late := &Lateness{Job: job}
	return late, s.scanTimes(ctx, job, late.Add)
}

// SortByTime sorts order, a list of row indexes, by the job's event time, and returns it. A nil order stands for the rows as they are in s.
// The sort is stable. A row without a time gets the time of the row before it in s. Such rows at the start of s get the first known time.
func (s Set) SortByTime(ctx context.Context, job *tidemill.Spec, order Order) (Order, error) {
	var times []int64
	if err := s.scanTimes(ctx, job, func(next []int64) { times = append(times, next...) }); err != nil || times == nil {
		return order, err
	}
	FillTimes(times, feature.NoTime)
	for i := len(order); i < len(times); i++ {
		order = append(order, i)
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(times[a], times[b]) })
	return order, nil
}

// FillTimes replaces each missing time (feature.NoTime) with the time before it, and returns how many it replaced. last is the time before
// times[0]. If last is missing too, the first known time is used.
func FillTimes(times []int64, last int64) (filled int64) {
	for i := 0; i < len(times) && last == feature.NoTime; i++ {
		last = times[i]
	}
	for i, t := range times {
		if t == feature.NoTime {
			times[i] = last
			filled++
		}
		last = times[i]
	}
	return filled
}

// HasTimeOf reports whether the rows have event times for a job: the job names a time column, and s holds it or can compute it.
func (s Set) HasTimeOf(job *tidemill.Spec) bool {
	return job.Time.Column != "" && feature.SchemaWithComputedColumns(job, s.Schema).HasField(job.Time.Column)
}

// scanTimes calls f with the event times of each batch, unless the rows lack the job's time column.
func (s Set) scanTimes(ctx context.Context, job *tidemill.Spec, f func([]int64)) error {
	if !s.HasTimeOf(job) {
		return nil
	}
	clock := feature.NewEventTimeReader(job, s.Schema)
	var times []int64
	return s.Scan(ctx, func(batch arrow.RecordBatch) error {
		times = clock.Times(times, batch)
		f(times)
		return nil
	})
}

// Reorder returns a Set with the rows of s in the given order. It may store the rows in a temporary file. If Reorder succeeds, the caller
// must call done to delete the file.
func (s Set) Reorder(ctx context.Context, order Order) (_ Set, done func(), err error) {
	if order == nil {
		return s, func() {}, nil
	}
	ranks := make([]int64, len(order))
	for rank, row := range order {
		ranks[row] = int64(rank)
	}
	sorter := NewSorter()
	err = s.InBatchesOf(batchRows).Scan(ctx, func(batch arrow.RecordBatch) error {
		first, next := sorter.Rows(), sorter.Rows()+batch.NumRows()
		if next > int64(len(ranks)) {
			return s.ChangedError()
		}
		return sorter.Add(batch, ranks[first:next])
	})
	if err == nil {
		err = sorter.Flush()
	}
	if err != nil {
		sorter.Close()
		return s, nil, err
	}
	return sorter.Set(s.Name), sorter.Close, nil
}

// ChangedError returns the error to report when the rows have changed between two scans of s.
func (s Set) ChangedError() error {
	return fmt.Errorf("%s changed while it was read: %w", s.Name, tidemill.ErrConflict)
}

// ComputeInOrder calls compute with the rows in the given order; compute returns one result for each row. It then calls emit with the
// rows and their results in the original order of s.
func ComputeInOrder[T any](ctx context.Context, s Set, order Order, compute func(arrow.RecordBatch) ([]T, error), emit func(arrow.RecordBatch, []T) error) error {
	ordered, done, err := s.Reorder(ctx, order)
	if err != nil {
		return err
	}
	defer done()
	held, next := make([]T, len(order)), 0
	err = ordered.Scan(ctx, func(batch arrow.RecordBatch) error {
		results, err := compute(batch)
		if err != nil {
			return err
		}
		if order == nil {
			return emit(batch, results)
		}
		for _, result := range results {
			held[order[next]] = result
			next++
		}
		return nil
	})
	if err != nil || order == nil {
		return err
	}
	return s.Scan(ctx, func(batch arrow.RecordBatch) error {
		results := held[:batch.NumRows()]
		held = held[len(results):]
		return emit(batch, results)
	})
}

// A rankedVisitor receives some rows of a Set, with the index of each in that Set.
type rankedVisitor = func(batch arrow.RecordBatch, ranks []int64) error

// restoreOrder undoes Reorder. It calls f with the rows that scan passes on, in the order that they had before. s is the reordered set.
func restoreOrder(ctx context.Context, s Set, order Order, f Visitor, scan func(rankedVisitor) error) error {
	sorter := NewSorter()
	defer sorter.Close()
	err := scan(func(batch arrow.RecordBatch, ranks []int64) error {
		for i, rank := range ranks {
			if rank >= int64(len(order)) {
				return s.ChangedError()
			}
			ranks[i] = int64(order[rank])
		}
		return sorter.Add(batch, ranks)
	})
	if err != nil || sorter.Rows() == 0 {
		return err
	}
	if err := sorter.Flush(); err != nil {
		return err
	}
	return sorter.Set(s.Name).Scan(ctx, f)
}
