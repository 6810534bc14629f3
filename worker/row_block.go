package worker

import (
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// # Inputs are prepared in blocks
//
// The goroutine that reads ahead in a partition also validates rows and computes their inputs, 2,048 at a time. A batch is then a slice of
// a block, and the training loop does not wait for hashing. A batch that cannot use them, for example because its ids depend on learned
// state, is built from its rows.
//
// Rejected:
//   - Building batches in the reading goroutine. It does not know where batches end; grants decide that.

// rowBlock holds rows as they were read. If the feature inputs depend only on the rows, it holds those too. A batch is
// then just a range of the block, so even a tiny batch has little overhead.
//
// The reading goroutine fills a block. The block then belongs to the partition's training loop, until the loop returns
// it through readAhead.free.
type rowBlock struct {
	tidemill.Batch
	// plan is the feature plan that computed the inputs and event times of all rows. It is nil if the inputs must be
	// computed batch by batch, because some rows are bad, the offsets have gaps, or the ids depend on learned
	// state. Standardized numbers and the values of windowed aggregates are always filled in per batch.
	plan  *feature.Plan
	in    engine.Inputs
	raw   feature.RawNumbers // numbers that each batch standardizes with the learned state of its round
	times []int64            // event times in Unix milliseconds, feature.NoTime where there is none
	plain bool               // every field of every row has exactly one id, so a range of rows maps directly to a range of ids
	refs  int                // number of references to the block, from the read-ahead buffer and from the parts of batches
}

// precomputePlan describes the inputs that can be precomputed for a block, before its batches are formed.
type precomputePlan struct {
	plan   *feature.Plan  // feature plan; nil if no inputs can be precomputed
	memory *windowed.Plan // plan of the windowed aggregates; nil if the job has none
	late   []int          // numeric inputs that are filled in later; see feature.Plan.LateNumbers
	// blank is a state that has learned nothing, for computing the ids. It is set only if batches standardize the raw
	// numbers of their blocks.
	blank *feature.State
	// samples is true if the job drops most rows. Nothing is precomputed then, and blocks are not joined to the size of a batch.
	samples bool
}

// standardizesLater reports whether the precomputed inputs lack the standardized numbers.
func (e *precomputePlan) standardizesLater() bool { return e.blank != nil }

// newPrecomputePlan determines which inputs of a model can be precomputed. None can if windowed aggregates feed anything other
// than numeric inputs.
func newPrecomputePlan(m *model.Model) precomputePlan {
	if samples := m.Spec.Train.SamplesNegatives(); samples || m.Plan.PassesRows() {
		return precomputePlan{memory: m.Memory, samples: samples}
	}
	e := precomputePlan{plan: m.Plan, memory: m.Memory}
	if m.Memory != nil {
		var ok bool
		if e.late, ok = m.Plan.LateNumbers(m.Memory.Made()); !ok {
			e.plan = nil
		}
	} else if m.Plan.OnlyStandardizes() {
		e.blank = m.Plan.NewState()
	}
	return e
}

// precomputeInputs precomputes the inputs of the block's rows, if possible. ws must be a workspace of e.plan.
func (k *rowBlock) precomputeInputs(e precomputePlan, ws *feature.Workspace) {
	plan := e.plan
	k.plan = nil
	if plan == nil || k.Rows.NumRows() == 0 || k.Offsets != nil || len(k.Bad) > 0 || (plan.Transforms() && !e.standardizesLater()) {
		return
	}
	// Errors are ignored here. They occur again, and are reported, when a batch is built from the rows.
	if len(plan.CheckAnyLabel(k.Rows)) > 0 ||
		plan.Sparse(ws, &k.in, k.Rows, e.blank) != nil || k.precomputeNumbers(e, ws) != nil || plan.Labels(&k.in, k.Rows) != nil {
		return
	}
	if e.memory != nil && len(e.memory.Check(k.Rows))+len(e.memory.RowsInHistory(k.Rows)) > 0 {
		return
	}
	k.times = clearFutureTimes(plan.Times(k.times, k.Rows), k.Appended)
	k.plain = !slices.Contains(plan.Shape().IsMulti, true)
	k.plan = plan
}

// precomputeNumbers computes the numeric inputs of the block's rows as far as they depend only on the rows.
func (k *rowBlock) precomputeNumbers(e precomputePlan, ws *feature.Workspace) error {
	if e.standardizesLater() {
		return e.plan.NumericBeforeStandardizing(ws, &k.in, &k.raw, k.Rows)
	}
	return e.plan.NumericBut(ws, &k.in, k.Rows, nil, e.late)
}

// clockSlack is the amount by which an event time may be ahead of the stream's clock.
const clockSlack = time.Minute

// clearFutureTimes replaces event times that are later than the given arrival time with feature.NoTime. A single wrong
// clock must not advance the job's event time.
func clearFutureTimes(times []int64, at time.Time) []int64 {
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

// rowBlockSlice is the range [lo, hi) of a block's rows. The field rng holds their offsets in the log.
type rowBlockSlice struct {
	*rowBlock
	rng    tidemill.Range
	lo, hi int // row indexes; valid only if the block has a plan
}

// rowsAsBatch returns the part's rows; the caller releases them.
func (p *rowBlockSlice) rowsAsBatch() tidemill.Batch { return p.Slice(p.rng) }

// viewInputs fills its first argument with the inputs of the part. The slices alias those of the block, with two exceptions:
// Keys, and Offsets if the rows have varying numbers of ids. Offsets then uses the given buffer.
func (p *rowBlockSlice) viewInputs(in *engine.Inputs, offsets *[]int32) {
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
	in.MoreLabels = p.moreLabels()
	if len(b.Weights) > 0 {
		in.Weights = b.Weights[p.lo:p.hi]
	}
	in.Times = nil
	if len(b.Times) > 0 {
		in.Times = b.Times[p.lo:p.hi]
	}
}

// moreLabels returns the further labels of the part's rows.
func (p *rowBlockSlice) moreLabels() []float32 {
	perRow := len(p.in.MoreLabels) / p.in.N
	return p.in.MoreLabels[p.lo*perRow : p.hi*perRow]
}

// appendInputs appends the part's inputs to the given inputs.
func (p *rowBlockSlice) appendInputs(in *engine.Inputs) {
	b := &p.in
	first, last := p.lo*b.Fields, p.hi*b.Fields
	from, at := b.Offsets[first], int32(len(in.IDs))
	in.IDs = append(in.IDs, b.IDs[from:b.Offsets[last]]...)
	if n := len(in.Offsets); p.plain && n+last-first <= len(b.Offsets) {
		// with one id per field, the offsets of both the block and the batch are 0, 1, 2, …
		in.Offsets = append(in.Offsets, b.Offsets[n:n+last-first]...)
	} else {
		for _, off := range b.Offsets[first+1 : last+1] {
			in.Offsets = append(in.Offsets, off-from+at)
		}
	}
	in.Dense = append(in.Dense, b.Dense[p.lo*b.Width:p.hi*b.Width]...)
	in.Labels = append(in.Labels, b.Labels[p.lo:p.hi]...)
	in.MoreLabels = append(in.MoreLabels, p.moreLabels()...)
	if len(b.Weights) > 0 {
		in.Weights = append(in.Weights, b.Weights[p.lo:p.hi]...)
	}
	if len(b.Times) > 0 {
		in.Times = append(in.Times, b.Times[p.lo:p.hi]...)
	}
	in.N += p.hi - p.lo
}

// batchFromBlockSlices returns the rows of parts as one batch; the caller releases it.
func batchFromBlockSlices(parts []rowBlockSlice) (arrow.RecordBatch, error) {
	pieces := make([]tidemill.Batch, len(parts))
	for i := range parts {
		pieces[i] = parts[i].rowsAsBatch()
	}
	return joinBatches(pieces)
}

// joinBatches returns the rows of pieces as one batch, and takes over the pieces' references.
func joinBatches(pieces []tidemill.Batch) (arrow.RecordBatch, error) {
	if len(pieces) == 1 {
		return pieces[0].Rows, nil
	}
	return concatBatchPieces(pieces)
}

// concatBatchPieces joins the pieces in which a batch was read, and releases them.
func concatBatchPieces(pieces []tidemill.Batch) (arrow.RecordBatch, error) {
	// Pieces that were read before a column was added lack that column. The newest piece has all columns.
	fit := rows.NewSchemaConverter(pieces[len(pieces)-1].Rows.Schema(), nil)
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
