package pipe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// # Windows over all partitions
//
// A pipe with windows, dedup or a model with windows reads its partitions in a job's order. One goroutine holds all state. It takes the
// merged log in spans of up to 4,096 rows for each partition, adds the windowed columns, and splits each span by partition. The lanes then
// filter, score and append as in any other pipe, up to four spans behind. A pipe without such state has independent lanes.
//
// The order of a backlog follows from its rows, but that of live rows also depends on their arrival. Two processes could thus each keep
// another copy of a repeated row, or each drop another. The order is therefore stored (agreed_order.go) by compare-and-set before any lane
// gets the rows.
//
//   - Without a stored order, the merge starts at the time of the earliest unwritten row, in all partitions.
//
// Rejected:
//   - State per partition, with a check of the keys at submit. Later appends and added partitions defeat the check.
//   - Treating the written rows as the first ones after a restart. A lane may have passed a repeat whose original is not written yet.
//   - One lane for all partitions. Scoring and appending would be serial too, and the appends of running pipes would need new keys.
//
// Limits. An idle partition is not waited for, so the rows of a producer that lags are counted when they arrive. A row that waits for its
// label holds up the later rows of all partitions. The rows before the stored order are merged anew at a restart. If two copies of a row
// differ and arrived out of time order, the rebuilt windows may hold the other one.

const (
	// A span of the merged log has up to chunkRows rows for each partition, but no more than maxSpanRows. The lanes work on up to
	// maxOpenSpans at a time. The order of so many rows fits in one record.
	maxSpanRows, maxOpenSpans = 1 << 16, 4
	// partitionCheckEvery is the shortest interval at which a pipe with windows looks for new partitions while rows arrive.
	partitionCheckEvery = 100 * time.Millisecond
)

// errRebuild means that the pipe must start again from its checkpoint, because its windows no longer fit.
var errRebuild = errors.New("the windows must be rebuilt")

// A windowedTopic is the source of a pipe with windows or dedup, as its lanes read it. The method run reads all partitions in the
// merged order of a job, and adds the columns that depend on earlier rows. Each lane then reads the rows of its partition.
type windowedTopic struct {
	source.Topic              // the rows that the lanes get are read from this topic
	uncounted    source.Topic // the same rows; reading them leaves the pipe's counts of look-ups alone
	windows      *windowSet
	agreed       *agreedOrder
	end          tidemill.Cut // offsets at which the pipe ends; nil if it has no end
	spanRows     int
	// troubled is called with an error that run is about to retry, and with nil once the topic answers again.
	troubled func(error)

	// These fields belong to the goroutine that calls run.
	cut       tidemill.Cut         // the windows hold the rows before it
	nextCheck time.Time            // when to look for new partitions
	rereadAt  int64                // number of rows before which the source is not reread again (very_late_rows.go)
	lateRows  int64                // number of rows that were too late for their windows
	sorted    *windowed.OrderCheck // see checkTimeOrder; may be nil

	mu    sync.Mutex
	parts []windowedPartition
	open  []openSpan    // the spans that some lane has not finished, in order
	moved chan struct{} // gets a token when a lane has moved or ended
}

// windowedPartition holds the rows that wait for one lane.
type windowedPartition struct {
	queue  []tidemill.Batch
	done   int64 // the lane has processed the rows before this offset
	end    int64 // last known end of the partition
	ended  bool  // whether the lane has stopped reading
	filled chan struct{}
}

// openSpan is a span of the merged log, with the offsets at which it ends.
type openSpan struct {
	order.Span
	to tidemill.Cut
}

// newWindowedTopic returns a windowedTopic for lanes that have processed the rows before done, which has an offset for each lane.
func newWindowedTopic(topic, uncounted source.Topic, windows *windowSet, agreed *agreedOrder, done tidemill.Cut, troubled func(error)) *windowedTopic {
	w := &windowedTopic{
		Topic: topic, uncounted: uncounted, windows: windows, agreed: agreed, end: windows.q.rec.Reads.End, troubled: troubled,
		spanRows: min(chunkRows*len(done), maxSpanRows), cut: done.Clone(), moved: make(chan struct{}, 1),
	}
	if windows.q.table != nil {
		w.Topic = topicWithColumn{w.Topic, arrivalColumn, arrivalsAsColumn}
	}
	if windows.q.rec.Fills.Partitions > 1 {
		w.Topic = topicWithColumn{w.Topic, stampColumn, stampsAsColumn}
	}
	if windows.q.windows.HasExact() && w.end == nil { // submit has checked the rows of a pipe with an end
		w.sorted = windows.q.windows.NewOrderCheck()
	}
	for _, offset := range done {
		w.parts = append(w.parts, windowedPartition{done: offset, filled: make(chan struct{}, 1)})
	}
	return w
}

// run rebuilds the windows, and passes rows to the lanes until the pipe's end. It first repeats the order that is agreed. The lanes
// skip the rows that they have written.
func (w *windowedTopic) run(ctx context.Context) error {
	info, err := w.Info(ctx)
	if err != nil {
		return err
	}
	agreed := w.agreed.after(w.cut)
	if len(agreed.From) > len(w.cut) {
		return errPartitionAdded
	}
	known := agreed.From != nil
	agreed.From = agreed.From.Max(make(tidemill.Cut, len(w.cut)))
	if to := agreed.CutAt(agreed.End()); !known || !isAtOrBefore(info.First[:len(to)], agreed.From) || !isAtOrBefore(to, info.Next) {
		agreed = order.Span{}
	}
	w.cut = lowerCut(w.cut, agreed.From)
	written := w.cut.Clone()
	if !slices.Equal(w.cut, agreed.From) {
		if w.cut, err = w.windows.alignInTime(ctx, w.uncounted, info, w.cut.Max(info.First[:len(w.cut)])); err != nil {
			return err
		}
	}
	if w.cut, err = w.windows.restore(ctx, w.uncounted, info, w.cut, written); err != nil {
		return err
	}
	if agreed.From != nil {
		if err := w.readUpTo(ctx, agreed.From, false); err != nil {
			return err
		}
		if err := w.repeat(ctx, agreed); err != nil {
			return err
		}
	}
	return w.readUpTo(ctx, w.end, true)
}

// repeat delivers the rows of a span that begins at w.cut.
func (w *windowedTopic) repeat(ctx context.Context, span order.Span) error {
	if span.Rows == 0 {
		return nil
	}
	fetcher := merged.NewSpanFetcher(borrowedTopic{w.Topic}, len(span.From))
	defer fetcher.Close()
	all, err := fetcher.Open(ctx, nil, span, order.Share{Rows: span.Rows, Every: span.Rows})
	if err != nil {
		return err
	}
	defer all.Close()
	b, err := all.Next(span.Rank, span.Rows, nil)
	if err != nil {
		return err
	}
	defer b.Rows.Release()
	return w.deliver(ctx, follow.TopicBatch{Batch: b, Span: &span})
}

// readUpTo delivers the rows before a cut, or all rows if that is nil. With agree it stores their order first. It retries the
// errors that leave the windows intact.
func (w *windowedTopic) readUpTo(ctx context.Context, to tidemill.Cut, agree bool) error {
	for wait := (retry.Backoff{First: 20 * time.Millisecond, Most: maxBackoff}); ; wait.Wait(ctx) {
		info, err := w.Info(ctx)
		if err == nil {
			w.troubled(nil)
			var b follow.TopicBatch
			for b, err = range w.windows.cursor(w.Topic, info, w.cut).Read(ctx, to, w.spanRows) {
				if err == nil && agree {
					err = w.checkTimeOrder(b.Rows)
				}
				if err == nil && agree {
					err = w.agreeOn(ctx, w.spanOf(b))
				}
				if err != nil {
					break
				}
				if err := w.deliver(ctx, b); err != nil {
					return err
				}
				wait.Reset()
			}
		}
		if err == nil || ctx.Err() != nil || errors.Is(err, errRebuild) || stateAfterError(err) != "" {
			return err
		}
		w.troubled(err)
	}
}

// errPartitionAdded ends a run whose windows would lack the rows of a new partition.
var errPartitionAdded = fmt.Errorf("a partition was added to the topic: %w", errRebuild)

// spanOf returns the span of the batch that follows w.cut. The rows of a single partition get one too, because the topic may grow.
func (w *windowedTopic) spanOf(b follow.TopicBatch) order.Span {
	if b.Span != nil {
		return *b.Span
	}
	span := order.Span{From: w.cut.Clone(), Rows: b.Range.Next - w.cut[0]}
	if span.Rows > 0 {
		span.Picks = span.Picks.Append(0, span.Rows)
	}
	return span
}

// agreeOn stores the order of the next span, together with that of the open spans.
func (w *windowedTopic) agreeOn(ctx context.Context, span order.Span) error {
	if err := w.checkPartitions(ctx); err != nil {
		return err
	}
	var all order.Span
	w.mu.Lock()
	for _, s := range append(slices.Clip(w.open), openSpan{Span: span}) {
		if all.From == nil {
			all.From = s.From
		}
		all.Rows, all.Picks = all.Rows+s.Rows, append(all.Picks, s.Picks...)
	}
	done := make(tidemill.Cut, len(w.parts))
	for p := range done {
		done[p] = w.parts[p].done
	}
	w.mu.Unlock()
	return w.agreed.store(ctx, all, done)
}

// checkPartitions returns errPartitionAdded if the topic has grown. It takes at most a tenth of the time.
func (w *windowedTopic) checkPartitions(ctx context.Context) error {
	began := time.Now()
	if w.end != nil || began.Before(w.nextCheck) {
		return nil
	}
	info, err := w.Info(ctx)
	if err != nil {
		return err
	}
	if info.Partitions > len(w.cut) {
		return errPartitionAdded
	}
	w.nextCheck = began.Add(min(growEvery, max(partitionCheckEvery, 10*time.Since(began))))
	w.mu.Lock()
	defer w.mu.Unlock()
	for p, end := range info.Next {
		w.parts[p].end = end
	}
	return nil
}

// deliver adds the rows that follow w.cut to the windows, and queues them for their lanes. It returns when the lanes can take more.
func (w *windowedTopic) deliver(ctx context.Context, b follow.TopicBatch) error {
	if err := w.addAndQueue(ctx, b); err != nil {
		return err
	}
	for w.lanesAreBusy() {
		select {
		case <-w.moved:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// addAndQueue implements deliver, without the wait.
func (w *windowedTopic) addAndQueue(ctx context.Context, b follow.TopicBatch) (err error) {
	w.windows.stateMu.Lock()
	defer w.windows.stateMu.Unlock()
	w.windows.complete = nil
	if b.Rows, err = w.addToWindows(ctx, b.Batch); err != nil {
		return err
	}
	parts, span := []tidemill.Batch{b.Batch}, w.spanOf(b)
	if b.Span != nil {
		defer b.Rows.Release()
		if parts, err = splitWithBadRecords(b.Batch, span); err != nil {
			return err
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, part := range parts {
		w.cut[part.Partition] = part.Range.Next
		q := &w.parts[part.Partition]
		q.queue = append(q.queue, part)
		q.dropPassedRows()
		signal(q.filled)
	}
	w.open = append(w.open, openSpan{span, w.cut.Clone()})
	w.windows.complete = w.cut.Clone()
	return nil
}

// splitWithBadRecords is like merged.Split, but also gives each batch its records that are not rows.
func splitWithBadRecords(b tidemill.Batch, span order.Span) ([]tidemill.Batch, error) {
	parts, err := merged.Split(b, span)
	if err != nil {
		return nil, err
	}
	var ranks []int64
	for _, record := range b.Bad {
		ranks = append(ranks, record.Offset)
	}
	for p, offset := range span.Locate(ranks) {
		part, record := &parts[slices.IndexFunc(parts, func(part tidemill.Batch) bool { return part.Partition == p })], b.Bad[0]
		record.Offset = offset
		part.Bad, b.Bad = append(part.Bad, record), b.Bad[1:]
	}
	return parts, nil
}

// lanesAreBusy forgets the spans that all lanes have finished, and reports whether the next span has to wait.
func (w *windowedTopic) lanesAreBusy() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	rows := int64(0)
	w.open = slices.DeleteFunc(w.open, func(s openSpan) bool {
		for p, to := range s.to {
			if q := &w.parts[p]; !q.ended && q.done < to {
				rows += s.Rows
				return false
			}
		}
		return true
	})
	return len(w.open) >= maxOpenSpans || rows > int64((maxOpenSpans-1)*w.spanRows)
}

// signal puts a token into a channel of capacity 1, unless it has one.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// dropPassedRows releases the batches that the lane no longer needs.
func (q *windowedPartition) dropPassedRows() {
	for len(q.queue) > 0 && (q.ended || q.queue[0].Range.Next <= q.done) {
		q.queue[0].Rows.Release()
		q.queue = slices.Delete(q.queue, 0, 1)
	}
}

// laneEnded drops all present and future rows of a partition. w may be nil.
func (w *windowedTopic) laneEnded(p int) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.parts[p].ended = true
	w.parts[p].dropPassedRows()
	signal(w.moved)
}

// Reader implements source.Topic. Only the partition's lane may call it.
func (w *windowedTopic) Reader(_ context.Context, p int, offset int64) (source.Reader, error) {
	return &windowedReader{topic: w, part: &w.parts[p], next: offset}, nil
}
