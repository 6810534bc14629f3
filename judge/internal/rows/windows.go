package rows

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/rows"
	"github.com/tidemill/tidemill/internal/windowed"
)

// The judge computes windowed columns as a worker does: from a job's snapshot and the rows after it. It does not use each version's own
// windows, because a younger version would then win by its fresher windows alone.

// warmUpRows is the number of rows per partition that fill the windows if no snapshot has them.
const warmUpRows = 1 << 20

// ownWindows returns the offsets at which reading must start, and the state of the windowed aggregates there, for the
// model's own job (see windowsOf). The state is nil if the job has no windowed aggregates.
func (r *Reader) ownWindows(ctx context.Context, from, first tidemill.Cut) (tidemill.Cut, []*windowed.Pages, error) {
	if r.windows == nil {
		return from, nil, nil
	}
	return r.windowsOf(ctx, r.Job, r.windows, false, from, first)
}

// windowsOf prepares to compute a job's windowed aggregates for the rows that start at the offsets in the argument
// from. It returns the offsets at which reading must start, and the window state there. The argument first is the
// beginning of the topic. If merged is true, the first element of the state covers all partitions.
func (r *Reader) windowsOf(ctx context.Context, job string, plan *windowed.Plan, merged bool, from, first tidemill.Cut) (tidemill.Cut, []*windowed.Pages, error) {
	start := from.Clone()
	past, err := model.ReadPast(ctx, r.cfg.Bucket, job, plan, merged, from)
	if err != nil {
		return nil, nil, err
	}
	pages := make([]*windowed.Pages, len(start))
	for p := range start {
		if start[p] = max(0, from[p]-warmUpRows); past != nil && p < len(past.Cut) {
			start[p] = past.Cut[p]
		}
		if past != nil && p < len(past.Pages) {
			pages[p] = past.Pages[p]
		} else if p == 0 || !merged {
			pages[p] = plan.Pages(1 << 26)
		}
		if start[p] < first[p] {
			r.cfg.Logger.Warn("retention has dropped rows that windowed aggregates need", "partition", p, "from", start[p], "to", first[p])
			start[p] = first[p]
		}
	}
	return start, pages, nil
}

// Windows computes the windowed columns of another job on the same topic. The zero value is ready to use.
type Windows struct {
	pages  []*windowed.Pages // window state, indexed by partition
	next   tidemill.Cut      // the window state includes the rows before this cut
	merged *mergedReader     // used instead of the per-partition state if the job reads the topic as one log
}

// Close stops reading the topic and resets w.
func (w *Windows) Close() {
	if w.merged != nil {
		w.merged.close()
	}
	*w = Windows{}
}

// Apply returns the rows of b with the windowed columns of the model m, in place of those of the judged model's own
// job. The argument from is a lower bound on the offsets of all later calls. The caller releases the result, and still
// owns b.
func (w *Windows) Apply(ctx context.Context, r *Reader, m *predict.Model, from tidemill.Cut, b tidemill.Batch) (tidemill.Batch, error) {
	p := b.Partition
	if r.merges(m.Spec(), m.Memory()) {
		return w.applyMerged(ctx, r, m, from, b)
	}
	if w.next == nil || w.next[p] != b.Range.First {
		if err := w.catchUp(ctx, r, m, from, p, b.Range.First); err != nil {
			return b, err
		}
	}
	w.next[p] = b.Range.Next
	var fields []arrow.Field
	var columns []arrow.Array
	for i, f := range b.Rows.Schema().Fields() {
		if m.InStream(f.Name) {
			fields, columns = append(fields, f), append(columns, b.Rows.Column(i))
		}
	}
	b.Rows = array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, b.Rows.NumRows())
	return m.Memory().Follow(m.Features(), w.pages[p], b)
}

func (w *Windows) applyMerged(ctx context.Context, r *Reader, m *predict.Model, from tidemill.Cut, b tidemill.Batch) (_ tidemill.Batch, err error) {
	if w.merged == nil || w.merged.from[b.Partition] > b.Range.First {
		w.Close()
		from = r.Pad(from)
		from[b.Partition] = min(from[b.Partition], b.Range.First)
		if w.merged, err = r.openMerged(ctx, m.Version().Job, m.Spec(), m.Features(), m.Memory(), from, false); err != nil {
			return b, err
		}
	}
	pieces, err := w.merged.take(ctx, b.Partition, b.Range)
	if err != nil {
		return b, err
	}
	defer Release(pieces)
	if b.Offsets = []int64{}; len(pieces) == 0 { // retention has dropped the rows
		b.Rows = b.Rows.NewSlice(0, 0)
		return b, nil
	}
	var (
		records []arrow.RecordBatch
		refs    []rows.Ref
	)
	for k, piece := range pieces {
		records = append(records, piece.Rows)
		for i := range int(piece.Rows.NumRows()) {
			b.Offsets, refs = append(b.Offsets, piece.Offset(i)), append(refs, rows.Ref{Batch: int32(k), Row: int32(i)})
		}
	}
	b.Rows, err = rows.Gather(records, refs, nil)
	return b, err
}

// catchUp adds the rows of partition p to the windows, up to the offset given by to. If necessary, it first restores
// the windows from a snapshot of the job.
func (w *Windows) catchUp(ctx context.Context, r *Reader, m *predict.Model, from tidemill.Cut, p int, to int64) error {
	topic, info, err := r.open(ctx)
	if err != nil {
		return err
	}
	defer topic.Close()
	if w.next == nil || w.next[p] > to {
		if w.next, w.pages, err = r.windowsOf(ctx, m.Version().Job, m.Memory(), false, r.Pad(from), r.Pad(info.First)); err != nil {
			return err
		}
	}
	for b, err := range source.Scan(ctx, topic, p, tidemill.Range{First: max(w.next[p], At(info.First, p)), Next: to}, r.cfg.Batch) {
		if err != nil {
			return err
		}
		b.Rows.Retain() // Note releases the rows
		if err := m.Memory().Note(m.Features(), w.pages[p], b); err != nil {
			return err
		}
	}
	return nil
}
