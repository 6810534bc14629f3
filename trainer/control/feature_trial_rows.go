package control

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// trialBatch is the number of rows in each batch of a trialRowCollector except the last.
const trialBatch = 512

// trialRowCollector collects the rows for a trial training in batches of equal length. The batches that a reader returns depend
// on how the producer split its writes. Without rebatching, so would the trial's training steps and the point at which
// it reaches its byte limit.
type trialRowCollector struct {
	batches []arrow.RecordBatch
	size    int // bytes in batches
	err     error

	sources []arrow.RecordBatch // records that pending refers to
	pending []rows.RowRef       // rows of the next batch
}

// add appends the rows of rec, and reports whether the log has room for more. The caller still owns rec.
func (l *trialRowCollector) add(rec arrow.RecordBatch) bool {
	for row := 0; row < int(rec.NumRows()) && l.hasCapacity(); row++ {
		if row == 0 || len(l.pending) == 0 {
			rec.Retain()
			l.sources = append(l.sources, rec)
		}
		l.pending = append(l.pending, rows.RowRef{Batch: int32(len(l.sources) - 1), Row: int32(row)})
		if len(l.pending) == trialBatch {
			l.flush()
		}
	}
	return l.hasCapacity()
}

func (l *trialRowCollector) hasCapacity() bool { return l.err == nil && l.size < trialBytes }

// flush makes a batch of the pending rows.
func (l *trialRowCollector) flush() {
	if len(l.pending) == 0 {
		return
	}
	var batch arrow.RecordBatch
	if batch, l.err = rows.GatherFromBatches(l.sources, l.pending, nil); l.err == nil {
		l.batches, l.size = append(l.batches, batch), l.size+rows.Size(batch)
	}
	rows.ReleaseAll(l.sources)
	l.sources, l.pending = l.sources[:0], l.pending[:0]
}

// finishBatches returns the batches. The caller releases them, also if there is an error. readErr is the error with which reading
// ended, and takes precedence over the log's own.
func (l *trialRowCollector) finishBatches(readErr error) ([]arrow.RecordBatch, error) {
	l.flush()
	if readErr != nil {
		return l.batches, readErr
	}
	return l.batches, l.err
}

// sampleRowsForFeatureTrial returns as many rows from across the job's topic as a trial may train on.
func (j *inferredJob) sampleRowsForFeatureTrial(ctx context.Context, s *tidemill.Spec) ([]arrow.RecordBatch, error) {
	return j.readSpreadTopicRows(ctx, s, maxTrialRows(s))
}

// readSpreadTopicRows returns up to most rows from across the job's topic. If the rows are wide, it takes fewer from each place.
func (j *inferredJob) readSpreadTopicRows(ctx context.Context, s *tidemill.Spec, most int64) ([]arrow.RecordBatch, error) {
	var probe, log trialRowCollector
	collect := func(into *trialRowCollector, n int64) ([]arrow.RecordBatch, error) {
		plan, err := j.planTrialSample(ctx, s, n, true)
		if err != nil {
			return nil, err
		}
		return into.finishBatches(j.sampleTopicRows(ctx, s, plan, func(_ int, rec arrow.RecordBatch) { into.add(rec) }))
	}
	batches, err := collect(&probe, sampleRows)
	var probed int64
	for _, b := range batches {
		probed += b.NumRows()
	}
	rows.ReleaseAll(batches)
	if err != nil || probed == 0 {
		return nil, err
	}
	return collect(&log, min(most, trialBytes*probed/int64(probe.size)))
}

// readFirstTopicRows returns the first n rows of a job's merged log. For a job without a merged log, it reads the largest
// partition.
func (j *inferredJob) readFirstTopicRows(ctx context.Context, s *tidemill.Spec, n int64) ([]arrow.RecordBatch, error) {
	var log trialRowCollector
	return log.finishBatches(j.scanFirstTopicRows(ctx, s, n, log.add))
}

// scanFirstTopicRows calls f with the rows of readFirstTopicRows, until f returns false.
func (j *inferredJob) scanFirstTopicRows(ctx context.Context, s *tidemill.Spec, n int64, f func(arrow.RecordBatch) bool) error {
	plan, err := j.planTrialSample(ctx, s, n, false)
	if err != nil {
		return err
	}
	add := func(rec arrow.RecordBatch) (more bool) {
		kept := plan.keep(rec)
		defer kept.Release()
		n -= kept.NumRows()
		return f(kept) && n > 0
	}
	info := j.info
	if merged.UsesTimeOrder(s) && info.Partitions > 1 {
		return scanFirstMergedLogRows(ctx, *s, j.topic, info, plan.read, add)
	}
	most := 0
	for p := range info.Partitions {
		if info.Next[p]-info.First[p] > info.Next[most]-info.First[most] {
			most = p
		}
	}
	for b, err := range source.ScanFirstRows(ctx, j.topic, most, tidemill.Range{First: info.First[most], Next: info.Next[most]}, plan.read, 4096) {
		if err != nil || !add(b.Rows) {
			return err
		}
	}
	return nil
}

// scanNewestRows implements autospec.Job.ScanNewestRows. It reads the same share of each partition.
func (j *inferredJob) scanNewestRows(ctx context.Context, n int64, visit func(arrow.RecordBatch) error) error {
	share := min(1, float64(n)/float64(max(1, j.info.Next.Rows()-j.info.First.Rows())))
	for p, next := range j.info.Next {
		wanted := int64(share * float64(next-j.info.First[p]))
		for b, err := range source.ScanFirstRows(ctx, j.topic, p, tidemill.Range{First: next - wanted, Next: next}, wanted, 4096) {
			if err == nil {
				err = visit(b.Rows)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// scanFirstMergedLogRows calls f with the first n rows of a job's merged log, until f returns false.
func scanFirstMergedLogRows(ctx context.Context, s tidemill.Spec, topic source.Topic, info source.Info, n int64, f func(arrow.RecordBatch) bool) (err error) {
	if s.Train.OrderBy, err = merged.Column(ctx, &s, topic, info); err != nil {
		return err
	}
	return merged.Scan(ctx, topic, info, &s, info.First, info.Next, func(b tidemill.Batch, _ order.Span) (bool, error) {
		defer b.Rows.Release()
		part := b.Slice(tidemill.Range{First: b.Range.First, Next: min(b.Range.Next, n)})
		defer part.Rows.Release()
		return f(part.Rows) && b.Range.Next < n, nil
	})
}
