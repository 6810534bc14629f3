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
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/windowed"
)

// past is what columns remember of one partition, up to the row that comes next. Those of the statement have one, and those of each
// model that scores: it follows the log at the lane's own place, since what the model's job remembers may hold later rows.
type past struct {
	plan *windowed.Plan
	// without returns the rows that are not remembered, rising, since a condition is not true for them.
	without func(arrow.RecordBatch) ([]int, error)
	pages   *windowed.Pages
	next    int64 // offset of the row that comes next
	looker  windowed.Looker

	ids     *past   // finds repeats, which are not remembered; nil: they are
	repeats []int   // in the last batch
	recent  []int64 // the times of rows since pages last expired, if this past finds repeats
}

// mostPages is how many pages of a length are kept of a partition where nothing says how many.
const mostPages = 1 << 26

// columns remembers the rows of b and returns their columns, by plan.Made. Rows that are not remembered get what is known when they
// come; without a time they are of when they were appended. The caller releases the columns.
func (m *past) columns(b tidemill.Batch) ([]arrow.Array, error) {
	if b.Range.First != m.next {
		return nil, fmt.Errorf("rows %v follow on offset %d: %w", b.Range, m.next, tidemill.ErrCorrupt)
	}
	out, err := m.without(b.Rows)
	if err != nil {
		return nil, err
	}
	if m.ids != nil {
		if m.repeats, err = m.ids.repeated(b); err != nil {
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
	// In order, since a row sees those before it.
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

// pass goes past offsets without a row. m may be nil.
func (m *past) pass(r tidemill.Range) {
	if m != nil {
		m.next = r.Next
		m.ids.pass(r)
	}
}

// read remembers the rows of a partition up to an offset.
func (m *past) read(ctx context.Context, topic source.Topic, p int, to int64) error {
	return scan(ctx, topic, p, m.next, to, func(b tidemill.Batch) error {
		if b.Rows.NumRows() == 0 {
			m.pass(b.Range)
			return nil
		}
		made, err := m.columns(b)
		release(made)
		return err
	})
}

// pasts remembers what was read from a snapshot for all partitions at once, until each has taken its own.
type pasts struct {
	store *blob.Bucket
	mu    sync.Mutex
	of    string
	past  *model.Past
}

// take returns what a job remembered of a partition of its topic at or before an offset, and where that was; nil where no snapshot says.
func (s *pasts) take(ctx context.Context, of, job string, plan *windowed.Plan, p, partitions int, offset int64) (*windowed.Pages, int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fits := func() bool {
		return s.past != nil && s.of == of && p < len(s.past.Pages) && s.past.Pages[p] != nil && s.past.Cut[p] <= offset
	}
	if !fits() {
		until := slices.Repeat(tidemill.Cut{math.MaxInt64}, max(partitions, p+1))
		until[p] = offset
		var err error
		if s.past, err = model.ReadPast(ctx, s.store, job, plan, false, until); err != nil {
			return nil, 0, err
		}
		if s.of = of; !fits() {
			return nil, 0, nil
		}
	}
	pages := s.past.Pages[p]
	s.past.Pages[p] = nil
	return pages, s.past.Cut[p], nil
}
