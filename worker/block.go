package worker

import (
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/source/rows"
	"github.com/tidemill/tidemill/internal/watermark"
	"github.com/tidemill/tidemill/internal/windowed"
)

// block is rows as they were read, and where that takes no more than the rows, what the features
// make of them: then a batch is a range of the block, and however small costs no more than that.
// It is made by the goroutine that reads and belongs to the loop from then on, until it comes back
// through readAhead.free.
type block struct {
	tidemill.Batch
	// plan made in and times of all rows; nil: the rows have to be looked at batch by batch, since
	// some are bad, or not at every offset, or the transforms depend on what was learned.
	// Numbers of columns that remember are filled in by the batch.
	plan  *feature.Plan
	in    engine.Inputs
	times []int64 // event times in Unix milliseconds, feature.NoTime where there is none
	plain bool    // each field of each row has one id, so that a range of the rows is one of the ids
	refs  int     // by readAhead.have, and by parts
}

// early makes the inputs that rows have before their batch is computed.
type early struct {
	plan   *feature.Plan  // nil: none
	memory *windowed.Plan // nil: no column remembers
	late   []int          // numbers that come later; see feature.Plan.LateNumbers
}

// newEarly returns one for a model. Where more than numbers is made of columns that remember it makes nothing.
func newEarly(m *model.Model) early {
	e := early{plan: m.Plan, memory: m.Memory}
	if m.Memory != nil {
		var ok bool
		if e.late, ok = m.Plan.LateNumbers(m.Memory.Made()); !ok {
			e.plan = nil
		}
	}
	return e
}

// fill makes the inputs of rows. ws belongs to the plan of e.
func (k *block) fill(e early, ws *feature.Workspace) {
	plan := e.plan
	if k.plan = nil; plan == nil || k.Rows.NumRows() == 0 || k.Offsets != nil || len(k.Bad) > 0 || plan.Transforms() {
		return
	}
	// What is wrong is found again, and said, when a batch is made of the rows.
	if len(plan.Check(k.Rows, true)) > 0 ||
		plan.Sparse(ws, &k.in, k.Rows, nil) != nil || plan.NumericBut(ws, &k.in, k.Rows, nil, e.late) != nil || plan.Labels(&k.in, k.Rows) != nil {
		return
	}
	if e.memory != nil && len(e.memory.Check(k.Rows)) > 0 {
		return
	}
	k.times = arrived(plan.Times(k.times, k.Rows), k.Appended)
	k.plain = !slices.Contains(plan.Shape().IsMulti, true)
	k.plan = plan
}

// clockSlack is how much later than the stream's clock an event's may be.
const clockSlack = time.Minute

// arrived takes the times of events that lie after their arrival away: one clock in the future says
// nothing about how far the events have come.
func arrived(times []int64, at time.Time) []int64 {
	if at.IsZero() {
		return times
	}
	last := at.Add(clockSlack).UnixMilli()
	for i, ms := range times {
		if ms > last {
			times[i] = feature.NoTime
		}
	}
	return times
}

// part is rows [lo, hi) of a block, those of rng.
type part struct {
	*block
	rng    tidemill.Range
	lo, hi int // where the block has a plan
}

// batch returns the part's rows; the caller releases them.
func (p *part) batch() tidemill.Batch { return p.Slice(p.rng) }

// newest returns the event time that a batch with these times has reached, or 0 if it has none.
func newest(s *tidemill.Spec, times []int64) int64 {
	if s.Rules >= tidemill.RulesLanes {
		return watermark.Newest(times, s.Time.MaxOutOfOrder)
	}
	most := int64(feature.NoTime)
	for _, ms := range times {
		most = max(most, ms)
	}
	if most == feature.NoTime {
		return 0
	}
	return most
}

// view makes in the part's inputs. Its slices are the block's, but for Keys, and for Offsets of
// rows with any number of ids, which are in's own.
func (p *part) view(in *engine.Inputs, offsets *[]int32) {
	b, n := &p.in, p.hi-p.lo
	in.N, in.Fields, in.Width, in.Values = n, b.Fields, b.Width, nil
	first, last := p.lo*b.Fields, p.hi*b.Fields
	if p.plain {
		in.IDs, in.Offsets = b.IDs[first:last], b.Offsets[:n*b.Fields+1]
	} else {
		from := b.Offsets[first]
		in.IDs = b.IDs[from:b.Offsets[last]]
		*offsets = (*offsets)[:0]
		for _, off := range b.Offsets[first : last+1] {
			*offsets = append(*offsets, off-from)
		}
		in.Offsets = *offsets
	}
	in.Dense, in.Labels, in.Weights = b.Dense[p.lo*b.Width:p.hi*b.Width], b.Labels[p.lo:p.hi], nil
	if len(b.Weights) > 0 {
		in.Weights = b.Weights[p.lo:p.hi]
	}
	if in.Times = nil; len(b.Times) > 0 {
		in.Times = b.Times[p.lo:p.hi]
	}
}

// add appends the part's inputs to in.
func (p *part) add(in *engine.Inputs) {
	b := &p.in
	first, last := p.lo*b.Fields, p.hi*b.Fields
	from, at := b.Offsets[first], int32(len(in.IDs))
	in.IDs = append(in.IDs, b.IDs[from:b.Offsets[last]]...)
	if n := len(in.Offsets); p.plain && n+last-first <= len(b.Offsets) {
		in.Offsets = append(in.Offsets, b.Offsets[n:n+last-first]...) // both count from 0, one by one
	} else {
		for _, off := range b.Offsets[first+1 : last+1] {
			in.Offsets = append(in.Offsets, off-from+at)
		}
	}
	in.Dense = append(in.Dense, b.Dense[p.lo*b.Width:p.hi*b.Width]...)
	in.Labels = append(in.Labels, b.Labels[p.lo:p.hi]...)
	if len(b.Weights) > 0 {
		in.Weights = append(in.Weights, b.Weights[p.lo:p.hi]...)
	}
	if len(b.Times) > 0 {
		in.Times = append(in.Times, b.Times[p.lo:p.hi]...)
	}
	in.N += p.hi - p.lo
}

// record returns the rows of parts as one batch; the caller releases it.
func record(parts []part) (arrow.RecordBatch, error) {
	pieces := make([]tidemill.Batch, len(parts))
	for i := range parts {
		pieces[i] = parts[i].batch()
	}
	return joined(pieces)
}

// joined returns the rows of pieces as one batch, and releases those of the pieces.
func joined(pieces []tidemill.Batch) (arrow.RecordBatch, error) {
	if len(pieces) == 1 {
		return pieces[0].Rows, nil
	}
	return concat(pieces)
}

// concat joins the pieces of a batch that was read in several.
func concat(pieces []tidemill.Batch) (arrow.RecordBatch, error) {
	// Pieces read before a column was added lack it; the newest has all.
	fit := rows.NewFitter(pieces[len(pieces)-1].Rows.Schema(), nil)
	parts := make([]arrow.RecordBatch, 0, len(pieces))
	defer func() {
		for _, p := range parts {
			p.Release()
		}
		for _, p := range pieces {
			p.Rows.Release()
		}
	}()
	for _, p := range pieces {
		part, err := fit.Fit(p.Rows)
		if err != nil {
			return nil, err
		}
		parts = append(parts, part)
	}
	return rows.Concat(parts, nil)
}
