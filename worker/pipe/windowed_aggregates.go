package pipe

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// windowState holds the windowed aggregates of one plan, over the merged log of a pipe's source up to the next row to read.
type windowState struct {
	plan *windowed.Plan
	// without is a filter that returns the indices of the rows to leave out of the aggregates, in ascending order.
	without func(arrow.RecordBatch) ([]int, error)
	times   *evaluator.TimeConverter // converts the times before the plan reads them; may be nil
	pages   *windowed.Pages
	looker  windowed.Looker
	recent  int   // number of rows since old state was last expired; used only to detect duplicates
	late    []int // the rows of the last batch that were too late for the exact windows
}

// addAndCompute adds the rows of b to the aggregates and returns their windowed columns, in the order of plan.Made. Excluded
// rows and the given repeats are not added, but still get the aggregates' current values. Rows without a time use their append
// time. Exact windows are null in all these rows. The caller releases the columns.
func (m *windowState) addAndCompute(b tidemill.Batch, repeats []int) ([]arrow.Array, error) {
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
	out = slices.Concat(out, repeats)
	for _, bad := range m.plan.Check(b.Rows) {
		out = append(out, bad.Row)
	}
	slices.Sort(out)
	out = slices.Compact(out)
	m.late = m.late[:0]
	if len(out) > 0 && m.plan.IsAllExact() {
		return m.computeWithout(b.Rows, out)
	}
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
		} else {
			if some, err = m.plan.Columns(m.pages, rows); err != nil {
				return err
			}
			for _, i := range m.pages.TooLate() {
				m.late = append(m.late, lo+i)
			}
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

// computeWithout implements addAndCompute for a plan whose windows are all exact. The rows in out need no look-up, so the others are added at once.
func (m *windowState) computeWithout(all arrow.RecordBatch, out []int) ([]arrow.Array, error) {
	n := int(all.NumRows())
	places, kept := slices.Repeat([]int{n - len(out)}, n), make([]int, 0, n) // the place after the kept rows holds null
	for i := range n {
		if len(out) > 0 && out[0] == i {
			out = out[1:]
		} else {
			places[i], kept = len(kept), append(kept, i)
		}
	}
	few, err := rows.TakeByIndex(all, kept, nil)
	if err != nil {
		return nil, err
	}
	defer few.Release()
	computed, err := m.plan.Columns(m.pages, few)
	if err != nil {
		return nil, err
	}
	defer releaseArrays(computed)
	for _, i := range m.pages.TooLate() {
		m.late = append(m.late, kept[i])
	}
	var columns []arrow.Array
	for _, a := range computed {
		if a, err = valuesOrNullAt(a, places); err != nil {
			releaseArrays(columns)
			return nil, err
		}
		columns = append(columns, a)
	}
	return columns, nil
}

// clearAndFindStart empties the state, and returns the offsets from which rows must be added for it to be complete at a cut. m may
// be nil.
func (m *windowState) clearAndFindStart(ctx context.Context, topic *follow.JobTopic, at tidemill.Cut) (from tidemill.Cut, err error) {
	from = at.Clone()
	if m == nil {
		return from, nil
	}
	m.pages = m.plan.Pages()
	for p := 0; p < len(at) && err == nil; p++ {
		from[p], err = topic.WindowBackfillOffset(ctx, m.plan, p, topic.Info.First[p], at[p])
	}
	return from, err
}
