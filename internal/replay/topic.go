package replay

import (
	"context"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/order"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/merged"
	"github.com/tidemill/tidemill/internal/source/rows"
	"github.com/tidemill/tidemill/internal/windowed"
)

// batchRows is the number of rows that are processed together.
const batchRows = 4096

// A Log is an open topic, with its bounds and schema at one moment.
type Log struct {
	Topic source.Topic
	Info  source.Info
}

// OpenLog opens a topic by name: the job's own, which may be in Kafka, or another one of the stream. The caller closes Log.Topic.
func (r *Replay) OpenLog(ctx context.Context, name string) (*Log, error) {
	topic, err := source.OpenLog(ctx, r.Stream, &r.Spec.Stream, name)
	if err != nil {
		return nil, err
	}
	info, err := topic.Info(ctx)
	if err != nil {
		topic.Close()
		return nil, err
	}
	return &Log{topic, info}, nil
}

// Clamp returns the cut nearest to c that lies within the rows that the topic holds.
func (l *Log) Clamp(c tidemill.Cut) tidemill.Cut {
	out := l.Info.First.Clone()
	for p := range min(len(c), len(out)) {
		out[p] = max(out[p], min(c[p], l.Info.Next[p]))
	}
	return out
}

// Topic replays the rows of the job's own topic in the range of cuts [from, to). Their windowed aggregates start from a
// snapshot of the job. If no snapshot precedes that range, the rows in [warm, from) fill the aggregates. All three cuts
// must lie within l.
func (r *Replay) Topic(ctx context.Context, l *Log, warm, from, to tidemill.Cut, f Visitor) error {
	plan, err := r.windows(l.Info.Schema)
	if err != nil {
		return err
	}
	keep := r.newFilter("topic "+l.Info.Name, l.Info.Schema, plan)
	if plan == nil {
		return r.scan(ctx, l, from, to, keep.then(&r.Skipped, f))
	}
	pages, start := r.snapshot(ctx, l, plan, from)
	if pages == nil {
		if pages, start = r.newPages(plan), warm; l.Info.First.Rows() > 0 {
			r.note("topic %s no longer holds its first rows, so windows that reach back to them are incomplete", l.Info.Name)
		}
	}
	if err := r.scan(ctx, l, start, from, keep.then(new(Skipped), aggregate(plan, pages))); err != nil {
		return err
	}
	defer r.noteOverflow(pages)
	return r.scan(ctx, l, from, to, keep.then(&r.Skipped, func(batch arrow.RecordBatch) error {
		out, err := plan.Batch(pages, batch)
		if err != nil {
			return err
		}
		defer out.Release()
		return r.withoutRepeats(f)(out)
	}))
}

// aggregate returns a Visitor that adds rows to the windowed aggregates.
func aggregate(plan *windowed.Plan, pages *windowed.Pages) Visitor {
	return func(batch arrow.RecordBatch) error {
		columns, err := plan.Columns(pages, batch)
		rows.ReleaseAll(columns)
		return err
	}
}

// snapshot returns the windowed aggregates of the job's newest snapshot at or before a cut, and the cut at which to
// continue reading. The aggregates are nil if there is no such snapshot, or if the caller may not read it.
func (r *Replay) snapshot(ctx context.Context, l *Log, plan *windowed.Plan, until tidemill.Cut) (*windowed.Pages, tidemill.Cut) {
	if r.Store == nil {
		return nil, nil
	}
	past, err := model.ReadPast(ctx, r.Store, r.Job, plan, r.Spec.Train.Lanes > 0, until)
	if err != nil || past == nil || len(past.Pages) == 0 {
		return nil, nil
	}
	start := l.Clamp(past.Cut)
	if start.Rows() != past.Cut.Rows() { // the topic no longer holds all the rows that follow the snapshot
		return nil, nil
	}
	for p, other := range past.Pages[1:] {
		other.Export(p+1, past.Pages[0].Restore)
	}
	return past.Pages[0], start
}

// Table returns a topic other than the job's own as a table.
func (r *Replay) Table(l *Log) Table {
	return Table{Name: "topic " + l.Info.Name, Schema: l.Info.Schema, Scan: func(ctx context.Context, f Visitor) error {
		return r.scan(ctx, l, l.Info.First, l.Info.Next, f)
	}}
}

// scan calls f with the rows between two cuts. For a job with windowed aggregates it merges the partitions by time,
// because a request sees the rows of all partitions. For other jobs the order of rows does not affect any prediction.
func (r *Replay) scan(ctx context.Context, l *Log, from, to tidemill.Cut, f Visitor) (err error) {
	if !windowed.Needed(r.Spec) || len(from) == 1 || from.Rows() == to.Rows() {
		for p := range from {
			if err := l.scanPartition(ctx, p, tidemill.Range{First: from[p], Next: to[p]}, func(b tidemill.Batch) error { return f(b.Rows) }); err != nil {
				return err
			}
		}
		return nil
	}
	s := *r.Spec
	if l.Info.Name != s.Stream.Topic || s.Train.Lanes == 0 { // the job has no merged log of this topic, so choose an order here
		s.Stream.Offsets, s.Train.Backlog = nil, nil
		if s.Train.OrderBy, err = merged.Column(ctx, &s, l.Topic, l.Info); err != nil {
			return err
		}
	}
	return merged.Scan(ctx, l.Topic, l.Info, &s, from, to, func(b tidemill.Batch, _ order.Span) (bool, error) {
		defer b.Rows.Release()
		if b.Rows.NumRows() == 0 {
			return true, nil
		}
		return true, f(b.Rows)
	})
}

// scanPartition calls f with the non-empty batches in a range of offsets. f does not release them.
func (l *Log) scanPartition(ctx context.Context, p int, rng tidemill.Range, f func(tidemill.Batch) error) error {
	for b, err := range source.Scan(ctx, l.Topic, p, rng, batchRows) {
		if err != nil {
			return fmt.Errorf("read topic %s: %w", l.Info.Name, err)
		}
		if b.Rows.NumRows() == 0 {
			continue
		}
		if err := f(b); err != nil {
			return err
		}
	}
	return nil
}
