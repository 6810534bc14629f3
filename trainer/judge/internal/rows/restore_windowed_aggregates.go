package rows

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// The judge computes windowed columns as a worker does: from a job's snapshot and the rows after it. It does not use each version's own
// windows, because a younger version would then win by its fresher windows alone.

// knownSnapshot is a snapshot of the model's own job.
type knownSnapshot struct {
	number int64
	cut    tidemill.Cut
}

// NoteSnapshotOf records the snapshot of a version of the model's own job, so that reading from its cut restores the windows
// without a search. Such a search fails if retention has deleted a later snapshot.
func (r *Reader) NoteSnapshotOf(v *tidemill.Version) {
	r.known = knownSnapshot{number: v.Snapshot, cut: r.PaddedVersionCut(v, &r.Spec)}
}

// restoreOwnJobWindows returns the offsets at which reading must start, and the state of the windowed aggregates there, for the
// model's own job. The state has one entry per partition, and is nil if the job has no windowed aggregates.
func (r *Reader) restoreOwnJobWindows(ctx context.Context, topic source.Topic, info source.Info, from tidemill.Cut) (tidemill.Cut, []*windowed.Pages, error) {
	if r.windows == nil {
		return from, nil, nil
	}
	f, err := r.restoreWindows(ctx, follow.NewJobTopic(topic, info, &r.Spec), r.Job, r.windows, from)
	if err != nil {
		return nil, nil, err
	}
	return f.Next, f.Pages, nil
}

// restoreWindows prepares to compute a job's windowed aggregates for the rows that start at the given offsets.
func (r *Reader) restoreWindows(ctx context.Context, l *follow.JobTopic, job string, plan *windowed.Plan, from tidemill.Cut) (*follow.WindowFollower, error) {
	start := follow.Start{Store: r.cfg.Bucket, Job: job, Stream: r.cfg.Source, At: from}
	if job == r.Job && slices.Equal(from, r.known.cut) {
		start.Snapshot = r.known.number
	}
	f, err := l.RestoreFollower(ctx, plan, start)
	if err != nil {
		return nil, err
	}
	if f.Incomplete {
		r.cfg.Logger.Warn("retention has dropped rows that windowed aggregates may need", "topic", l.Info.Name)
	}
	if l.HasHistory() { // the gate needs consecutive batches, even of the rows that the job's history has
		for p := range min(len(from), len(f.Next), len(l.Info.First)) {
			f.Next[p] = min(f.Next[p], max(from[p], l.Info.First[p]))
		}
	}
	return f, nil
}

// OtherJobWindows computes the windowed columns of another job on the same topic. The zero value is ready to use.
type OtherJobWindows struct {
	follower *follow.WindowFollower // nil until the first batch
	merged   *mergedReader          // used instead of the per-partition state if the job reads the topic as one log
}

// Close stops reading the topic and resets w.
func (w *OtherJobWindows) Close() {
	if w.merged != nil {
		w.merged.close()
	}
	*w = OtherJobWindows{}
}

// Apply returns the rows of b with the windowed columns of the model m, in place of those of the judged model's own
// job. The argument from is a lower bound on the offsets of all later calls. The caller releases the result, and still
// owns b.
func (w *OtherJobWindows) Apply(ctx context.Context, r *Reader, m *predict.Model, from tidemill.Cut, b tidemill.Batch) (tidemill.Batch, error) {
	p := b.Partition
	if r.needsMergedLog(m.Spec(), m.WindowPlan()) {
		return w.applyInMergedOrder(ctx, r, m, from, b)
	}
	if w.follower == nil || w.follower.Next[p] != b.Range.First {
		if err := w.catchUp(ctx, r, m, from, p, b.Range.First); err != nil {
			return b, err
		}
	}
	w.follower.Next[p] = b.Range.Next
	var fields []arrow.Field
	var columns []arrow.Array
	for i, f := range b.Rows.Schema().Fields() {
		if m.TopicHasColumn(f.Name) {
			fields, columns = append(fields, f), append(columns, b.Rows.Column(i))
		}
	}
	b.Rows = array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, b.Rows.NumRows())
	return m.WindowPlan().Follow(w.follower.Pages[p], b)
}

func (w *OtherJobWindows) applyInMergedOrder(ctx context.Context, r *Reader, m *predict.Model, from tidemill.Cut, b tidemill.Batch) (_ tidemill.Batch, err error) {
	if w.merged == nil || w.merged.from[b.Partition] > b.Range.First {
		w.Close()
		from = r.PadCutToPartitionCount(from)
		from[b.Partition] = min(from[b.Partition], b.Range.First)
		if w.merged, err = r.openMerged(ctx, m.Version().Job, m.Spec(), m.WindowPlan(), from, false); err != nil {
			return b, err
		}
	}
	pieces, err := w.merged.readPartitionRange(b.Partition, b.Range)
	if err != nil {
		return b, err
	}
	defer Release(pieces)
	b.Offsets = []int64{}
	if len(pieces) == 0 { // retention has dropped the rows
		b.Rows = b.Rows.NewSlice(0, 0)
		return b, nil
	}
	var (
		records []arrow.RecordBatch
		refs    []rows.RowRef
	)
	for k, piece := range pieces {
		records = append(records, piece.Rows)
		for i := range int(piece.Rows.NumRows()) {
			b.Offsets, refs = append(b.Offsets, piece.Offset(i)), append(refs, rows.RowRef{Batch: int32(k), Row: int32(i)})
		}
	}
	b.Rows, err = rows.GatherFromBatches(records, refs, nil)
	return b, err
}

// catchUp adds the rows of partition p to the windows, up to the offset given by to. If necessary, it first restores
// the windows from a snapshot of the job.
func (w *OtherJobWindows) catchUp(ctx context.Context, r *Reader, m *predict.Model, from tidemill.Cut, p int, to int64) error {
	topic, info, err := r.openTopic(ctx)
	if err != nil {
		return err
	}
	defer topic.Close()
	l := follow.NewJobTopic(topic, info, m.Spec())
	if w.follower == nil || w.follower.Next[p] > to {
		w.follower, err = r.restoreWindows(ctx, l, m.Version().Job, m.WindowPlan(), r.PadCutToPartitionCount(from))
	} else {
		err = w.follower.Resume(ctx, l, follow.Start{At: r.PadCutToPartitionCount(from)})
	}
	if err != nil {
		return err
	}
	end := w.follower.Next.Clone()
	end[p] = to
	return w.follower.CatchUp(ctx, end)
}
