package pipe

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// windowState holds the windowed aggregates of one partition, up to the next row to read. Each partition has one for
// the statement's own windows and one for each scoring model. The pipe computes a model's aggregates itself, because
// those of the model's job may include rows after the pipe's position.
type windowState struct {
	plan *windowed.Plan
	// without is a filter that returns the indices of the rows to leave out of the aggregates, in ascending order.
	without func(arrow.RecordBatch) ([]int, error)
	times   *evaluator.TimeConverter // converts the times before the plan reads them; may be nil
	pages   *windowed.Pages
	next    int64 // offset of the next row to read
	looker  windowed.Looker

	ids     *windowState // detects repeats, which are excluded from the aggregates; nil if the pipe keeps repeats
	repeats []int        // indices of the repeats in the last batch
	recent  int          // number of rows since old state was last expired; used only to detect duplicates
}

// addAndCompute adds the rows of b to the aggregates and returns their windowed columns, in the order of plan.Made. Excluded
// rows are not added, but still get the aggregates' current values. Rows without a time use their append time. The
// caller releases the columns.
func (m *windowState) addAndCompute(b tidemill.Batch) ([]arrow.Array, error) {
	if b.Range.First != m.next {
		return nil, fmt.Errorf("read rows %v, but expected rows from offset %d: %w", b.Range, m.next, tidemill.ErrCorrupt)
	}
	converted, err := m.times.Convert(b.Rows)
	if err != nil {
		return nil, err
	}
	defer converted.Release()
	b.Rows = converted
	out, err := m.without(b.Rows)
	if err != nil {
		return nil, err
	}
	if m.ids != nil {
		if m.repeats, err = m.ids.findDuplicates(b); err != nil {
			return nil, err
		}
	}
	out = slices.Concat(out, m.repeats)
	for _, bad := range m.plan.Check(b.Rows) {
		out = append(out, bad.Row)
	}
	slices.Sort(out)
	out = slices.Compact(out)
	names := m.plan.Made()
	parts := make([][]arrow.Array, len(names))
	defer func() {
		for _, p := range parts {
			for _, a := range p {
				a.Release()
			}
		}
	}()
	add := func(lo, hi int, looks bool) error {
		rows := b.Rows.NewSlice(int64(lo), int64(hi))
		defer rows.Release()
		var some []arrow.Array
		if looks {
			seen, err := m.plan.Look(&m.looker, []*windowed.Pages{m.pages}, rows, b.Appended.UnixMilli())
			if err != nil {
				return err
			}
			defer seen.Release()
			for _, n := range names {
				a := seen.Column(seen.Schema().FieldIndices(n)[0])
				a.Retain()
				some = append(some, a)
			}
		} else if some, err = m.plan.Columns(m.pages, rows); err != nil {
			return err
		}
		for i, a := range some {
			parts[i] = append(parts[i], a)
		}
		return nil
	}
	// Process the rows in order, because a row's aggregates include the rows before it.
	n := int(b.Rows.NumRows())
	for lo := 0; lo < n; {
		hi, looks := n, len(out) > 0 && out[0] == lo
		if looks {
			for hi = lo; len(out) > 0 && out[0] == hi; hi++ {
				out = out[1:]
			}
		} else if len(out) > 0 {
			hi = out[0]
		}
		if err := add(lo, hi, looks); err != nil {
			return nil, err
		}
		lo = hi
	}
	m.next = b.Range.Next
	all := make([]arrow.Array, len(names))
	for i, p := range parts {
		if len(p) == 1 {
			p[0].Retain()
			all[i] = p[0]
		} else if all[i], err = array.Concatenate(p, memory.DefaultAllocator); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// skipEmptyRange advances past a range of offsets that has no rows. m may be nil.
func (m *windowState) skipEmptyRange(r tidemill.Range) {
	if m != nil {
		m.next = r.Next
		m.ids.skipEmptyRange(r)
	}
}

// addRowsUpToOffset reads partition p up to the given offset, and adds the rows to the aggregates.
func (m *windowState) addRowsUpToOffset(ctx context.Context, topic source.Topic, p int, to int64) error {
	for b, err := range source.Scan(ctx, topic, p, tidemill.Range{First: m.next, Next: to}, chunkRows) {
		if err != nil {
			return err
		}
		if b.Rows.NumRows() == 0 {
			m.skipEmptyRange(b.Range)
			continue
		}
		made, err := m.addAndCompute(b)
		releaseArrays(made)
		if err != nil {
			return err
		}
	}
	return nil
}

// snapshotWindowCache caches the windowed aggregates that were read from a snapshot for all partitions at once, until each
// partition's goroutine has taken its part.
type snapshotWindowCache struct {
	store      *blob.Bucket
	mu         sync.Mutex
	windowsKey string
	past       *follow.WindowSnapshot
}

// aggregatesBefore returns a job's windowed aggregates for partition p from a snapshot at or before offset, and that snapshot's
// offset. It returns nil if there is no such snapshot.
func (s *snapshotWindowCache) aggregatesBefore(ctx context.Context, of, job string, plan *windowed.Plan, p, partitions int, offset int64) (*windowed.Pages, int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fits := func() bool {
		return s.past != nil && s.windowsKey == of && p < len(s.past.Pages) && s.past.Pages[p] != nil && s.past.Cut[p] <= offset
	}
	if !fits() {
		until := slices.Repeat(tidemill.Cut{math.MaxInt64}, max(partitions, p+1))
		until[p] = offset
		var err error
		if s.past, err = follow.ReadWindowsFromSnapshot(ctx, s.store, job, plan, false, until); err != nil {
			return nil, 0, err
		}
		s.windowsKey = of
		if !fits() {
			return nil, 0, nil
		}
	}
	pages := s.past.Pages[p]
	s.past.Pages[p] = nil
	return pages, s.past.Cut[p], nil
}
